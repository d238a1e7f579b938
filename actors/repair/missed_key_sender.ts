/**
 * Sends a member that responds the current objects of the keys that it has missed
 * (`actors/dynamo/recovery/missed_keys.ts`), with the messages of an exchange. A key stays listed until the member has
 * merged its object, so an interrupted delivery continues later. A key that is gone or unreadable is dropped.
 */

import { throwIfBug } from "../../storage/util/expected.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { MissedKeys } from "../dynamo/recovery/missed_keys.ts";
import type { NodeContext } from "../messages/directory.ts";
import { chunkKeys, KEY_COST_BYTES } from "../messages/store_protocol.ts";
import type { Throttle } from "../runtime/budget.ts";
import { between, mergeInto, shuffled } from "./exchange.ts";
import type { HintWaitOptions } from "./hint_wait.ts";

export interface MissedKeyOptions extends HintWaitOptions {
  readonly peers: HintWaitOptions["peers"] & {
    /** Whether a store's throttle has recently held up a client's write at this node. */
    isThrottled(): boolean;
  };
  readonly missedKeys: MissedKeys;
  readonly budget: Throttle;
}

/** A member gets this many partitions at once, so that its disk and the network do not wait for each other. */
const PARTITIONS_IN_FLIGHT = 4;

export class MissedKeySender {
  /** The members to which a delivery is running. */
  readonly #receivers = new Set<NodeId>();

  constructor(
    readonly options: MissedKeyOptions,
    readonly context: Pick<NodeContext, "ref" | "environment" | "crash">,
  ) {}

  /** Forgets the keys that no longer matter, and starts a delivery to each listed member that responds. */
  start(): void {
    const { node, ring, peers, missedKeys } = this.options;
    missedKeys.prune(ring(), node);
    for (const { node: member } of missedKeys.counts()) {
      if (this.#receivers.has(member) || !peers.answers(member)) continue;
      this.#receivers.add(member);
      this.#deliver(member).catch(this.context.crash).finally(() => this.#receivers.delete(member));
    }
  }

  /**
   * Delivers a member's keys until a batch fails, so that a member that refuses everything causes little work. The
   * order is random, so that a partition that always fails does not block the others.
   */
  async #deliver(member: NodeId): Promise<void> {
    const partitions = shuffled(
      this.options.missedKeys.partitionsOf(member),
      this.context.environment.random,
    );
    const work = async () => {
      while (partitions.length > 0) {
        if (!await this.#sendPartition(member, partitions.pop()!)) partitions.length = 0;
      }
    };
    await Promise.all(Array.from({ length: PARTITIONS_IN_FLIGHT }, work));
  }

  /** Returns false if the member has refused a batch, a store has not answered, or the disks have no room. */
  async #sendPartition(member: NodeId, partition: number): Promise<boolean> {
    const { ring, peers, missedKeys, budget } = this.options;
    const { mine, theirs, pause } = between(this.context, member, budget);
    try {
      while (await missedKeys.sort(member, partition, () => pause(0))) {
        // While clients wait at the throttle, a delivery would take their room, and make their writes sloppy.
        if (peers.isThrottled()) return false;
        const keys = missedKeys.peek(member, partition, chunkKeys(budget.chunkBytes));
        if (keys.length === 0) break;
        await budget.spend(keys.length * KEY_COST_BYTES);
        const placement = { partition, epoch: ring().epoch };
        const { entries, done, gcRound } = await mine.ask("treeObjects", { ...placement, keys });
        if (done === 0) break; // this node may not send the partition at the moment
        const isMerged = entries.length === 0 ||
          await mergeInto(theirs, { ...placement, entries, gcRound }, pause);
        if (isMerged) missedKeys.remove(member, partition, keys.slice(0, done));
        // Pay afterwards. The budget may pause for long, and the keys could be written again in the meantime.
        await budget.spend(entries.reduce((sum, { object }) => sum + object.length, 0));
        if (!isMerged) return false;
      }
      return true;
    } catch (error) {
      throwIfBug(error);
      return false;
    }
  }
}
