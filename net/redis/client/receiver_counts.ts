/**
 * Tells a script how many subscribers its messages will reach. The messages are sent only after the commit, so the
 * subscribers of all nodes are counted beforehand, between two runs of the script.
 */

import { MAX_PUBLICATIONS, type Publication } from "../../../actors/messages/redis_port_protocol.ts";
import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import type { CommandServices } from "./command_client.ts";

type Destination = Pick<Publication, "channel" | "isSharded">;

export class ReceiverCounts {
  readonly #counts = new Map<string, number>();
  /** The channels that {@link guess} was asked for, and that have not been counted yet. */
  readonly #guessed = new Map<string, Destination>();

  constructor(readonly server: Pick<CommandServices, "relay" | "subscriptions">) {}

  /** Whether {@link guess} has returned a number that has not been counted. */
  get hasGuessed(): boolean {
    return this.#guessed.size > 0;
  }

  /** Returns the number of a message's receivers, or 0 if they have not been counted yet. */
  guess({ channel, isSharded }: Destination): number {
    const id = idOf(channel, isSharded);
    const count = this.#counts.get(id);
    if (count === undefined) this.#guessed.set(id, { channel, isSharded });
    return count ?? 0;
  }

  /** Counts the receivers of all channels that were guessed. */
  async count(): Promise<void> {
    const guessed = [...this.#guessed.values()];
    for (const id of this.#guessed.keys()) this.#counts.set(id, 0);
    this.#guessed.clear();
    for (const [isSharded, group] of Map.groupBy(guessed, ({ isSharded }) => isSharded)) {
      const channels = group.map(({ channel }) => channel);
      while (channels.length > 0) await this.#countBatch(channels.splice(0, MAX_PUBLICATIONS), isSharded);
    }
  }

  async #countBatch(names: Uint8Array[], isSharded: boolean): Promise<void> {
    const { relay, subscriptions } = this.server;
    const kind = isSharded ? "shard" : "channel";
    const query = { kind, names, pattern: null, prefixes: [], countsReceivers: true } as const;
    const [own, others] = await Promise.all([subscriptions.report(query), relay.scanTopics(query)]);
    for (const { name, count } of [own, ...others].flatMap(({ found }) => found ?? [])) {
      const id = idOf(name, isSharded);
      this.#counts.set(id, count + (this.#counts.get(id) ?? 0));
    }
  }
}

function idOf(channel: Uint8Array, isSharded: boolean): string {
  return `${isSharded} ${decodeLatin1(channel)}`;
}
