/**
 * Measures the mean cost of each kind of call in messages, syncs and bytes written, summed over all machines of a
 * simulated cluster.
 *
 * `net/test_cluster/costs_test.ts` uses the median instead, which would hide a cost that arises only in the partitions
 * of one member.
 */

import { LINGER_MS } from "../../../actors/calls/timeouts.ts";
import { Budget } from "../../../actors/runtime/budget.ts";
import type { Client } from "../../../net/client/client.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { type Spoken, Tap } from "../../../net/test_cluster/instruments/tap.ts";
import { SimulatedFile } from "../../../storage/env/simulated/file.ts";
import type { CapturedPacket } from "../../../storage/env/simulated/links.ts";
import type { Stage } from "./stage.ts";

const VALUE = "v".repeat(100);
/** The pause after each call, so that it shares no sync and no message with the next one. */
const PAUSE_MS = 5;

/** The calls on the two keys of a hash tag. Those that change least come first, and so spare the later ones no work. */
export const CALLS = {
  "listing": (client: Client, tag: string) => Array.fromAsync(client.list({ prefix: tag })),
  "plain read": (client: Client, tag: string) => client.get(`${tag} plain`),
  "atomic read": (client: Client, tag: string) => client.get(`${tag} atomic`, { linearizable: true }),
  "plain write": (client: Client, tag: string) => client.set(`${tag} plain`, VALUE),
  "atomic write": (client: Client, tag: string) => client.increment(`${tag} atomic`),
};
export type MeteredCall = keyof typeof CALLS;

/** `bytes` are those written to disks. */
export const UNITS = ["messages", "syncs", "bytes"] as const;
export type CallCost = Record<typeof UNITS[number], number>;
export type CostsByCall = Record<MeteredCall, CallCost>;

/** Whether timers send this message. Its share in a call would depend only on the pauses between the calls. */
function isPeriodic({ message, text, sizeBytes }: Spoken): boolean {
  const isConnectionEvent = sizeBytes === 0;
  return isConnectionEvent || /^(ping|pong|probed?)$/.test(message) ||
    /^(gossiper\.|replica_store\.(progress|treeRoots))/.test(text);
}

export class CostMeter {
  readonly #tap = new Tap();
  #total: CallCost = { messages: 0, syncs: 0, bytes: 0 };

  /** Pass this to the cluster. */
  readonly onMessage = (packet: CapturedPacket): void => {
    for (const spoken of this.#tap.read(packet)) {
      if (!isPeriodic(spoken)) this.#total.messages++;
    }
  };

  /** Makes each call once for each tag. The clients take turns. Background work must be paused. */
  async measure({ sleep }: Stage, clients: readonly Client[], tags: readonly string[]): Promise<CostsByCall> {
    using _scope = replacementScope();
    this.#countDiskWork();
    // The pause would also stop read repair, which is a cost of the read.
    replaceMethod(Budget.prototype, "trySpend", () => () => true);
    const costs = {} as CostsByCall;
    for (const name of Object.keys(CALLS) as MeteredCall[]) {
      this.#total = { messages: 0, syncs: 0, bytes: 0 };
      for (const [index, tag] of tags.entries()) {
        await CALLS[name](clients[index % clients.length]!, tag);
        await sleep(PAUSE_MS);
      }
      await sleep(LINGER_MS); // work that follows the answers counts, too
      costs[name] = { ...this.#total };
      for (const unit of UNITS) costs[name][unit] /= tags.length;
    }
    return costs;
  }

  #countDiskWork(): void {
    const total = () => this.#total;
    replaceMethod(
      SimulatedFile.prototype,
      "write",
      (original) =>
        function (this: SimulatedFile, position, bytes) {
          total().bytes += bytes.length;
          original.call(this, position, bytes);
        },
    );
    replaceMethod(SimulatedFile.prototype, "synced", (original) =>
      function (this: SimulatedFile, syncPoint) {
        total().syncs++;
        original.call(this, syncPoint);
      });
  }
}
