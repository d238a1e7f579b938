/**
 * Merges the objects that another owner sends in an exchange (`actors/repair/exchange.ts`). The store accepts more
 * objects only when the previous ones are durable. So the data of at most one message waits for a slow disk.
 */

import { NOT_PREFETCHED } from "../../storage/engine/prefetch.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import type { CommitGroup, Waiter } from "./commit_groups.ts";
import type { ObjectStore } from "./object_store.ts";
import type { PartitionEntry } from "../messages/store_protocol.ts";
import type { ReplicaWrite } from "../messages/key_requests.ts";
import type { Records } from "./records.ts";
import type { MergeAnswer } from "../messages/tree_protocol.ts";

export type Incoming = Waiter & Pick<ReplicaWrite, "partition" | "key" | "object">;

/** Merges an object into the stored object. Returns false if the store refused it. */
export type MergeIntoStore = (
  body: Incoming,
  local: EncodedObject | null,
  incoming: StoredObject,
) => boolean | Promise<boolean>;

export class Merger {
  /** The batch of disk writes that contains the last merged object. `merge` answers "busy" until this batch ends. */
  #group: CommitGroup | null = null;

  constructor(
    readonly records: Records & Pick<ObjectStore, "groups" | "renewIfAhead">,
    readonly one: MergeIntoStore,
  ) {}

  /** Merges objects one by one. Stops as soon as `isWanted` returns false, or an object is refused. */
  merge(
    partition: number,
    entries: readonly PartitionEntry[],
    isWanted: () => boolean,
  ): Promise<MergeAnswer> {
    if (this.#isBusy) return Promise.resolve("busy");
    this.#require([[partition, entries]]);
    return this.#merge(partition, entries, isWanted);
  }

  /** Merges the objects of several partitions, which share one sync. A refusal ends only the merge of its partition. */
  async mergeAll(
    parts: ReadonlyMap<number, readonly PartitionEntry[]>,
    isWanted: (partition: number) => boolean,
  ): Promise<MergeAnswer> {
    if (this.#isBusy) return "busy";
    this.#require(parts);
    let answer: MergeAnswer = "taken";
    for (const [partition, entries] of parts) {
      if (await this.#merge(partition, entries, () => isWanted(partition)) === "refused") answer = "refused";
    }
    return answer;
  }

  /** Waits for the disk before the first object is merged. @throws `NOT_PREFETCHED` */
  #require(parts: Iterable<readonly [number, readonly PartitionEntry[]]>): void {
    const { records, records: { prefetch } } = this;
    if (prefetch === undefined) return;
    for (const [partition, entries] of parts) {
      records.wantTerm(prefetch, partition);
      for (const { key } of entries) if (!prefetch.isSpent) records.wantRead(prefetch, partition, key);
    }
    if (prefetch.wantedBytes > 0) throw NOT_PREFETCHED;
  }

  get #isBusy(): boolean {
    return this.#group?.isSettled === false;
  }

  async #merge(
    partition: number,
    entries: readonly PartitionEntry[],
    isWanted: () => boolean,
  ): Promise<MergeAnswer> {
    const { records } = this;
    for (const { key, object } of entries) {
      if (!isWanted()) return "refused";
      const incoming = records.decode(object);
      if (incoming === null || records.renewIfAhead(incoming.vector)) return "refused";
      const body = { partition, key, object, correlationId: 0, from: "" };
      const local = records.read(partition, key);
      const stored = typeof local !== "string" && this.one(body, local, incoming);
      if (!(stored instanceof Promise ? await stored : stored)) return "refused";
      this.#group = records.groups.newest;
    }
    return isWanted() ? "taken" : "refused";
  }
}
