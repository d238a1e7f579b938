/**
 * The list of missed keys: for each other owner, the keys whose writes it has missed.
 *
 * The problem: a write can meet its quorum while an owner is absent or refuses it, and no fallback keeps a hint for
 * that owner. Anti-entropy finds such a write, but only by reading a whole leaf of the hash tree on two nodes.
 *
 * The naive attempt: the coordinator keeps a hint itself. It then writes each value twice, just when the cluster is
 * short of a node, and the hints are full within minutes.
 *
 * The idea: a coordinating owner has the value in its store already, so it only notes the key, as Ceph's placement
 * group log does. When the member is back and has room, it gets the key's current object
 * (`actors/repair/missed_key_sender.ts`).
 *
 * The list is only a shortcut, and nothing depends on it being complete. It lives in memory, and ignores new keys while
 * it is full. Anti-entropy finds whatever the list lacks.
 */

import { KeyIndex } from "../../../storage/keys/key_index.ts";
import { hashKey } from "../../../storage/keys/key_table.ts";
import type { NodeId } from "../object/ids.ts";
import { isGone } from "../ring/moves.ts";
import { ownersOf, type Ring } from "../ring/ring.ts";

/** The memory that a listed key needs in a {@link KeyIndex}, in addition to its own bytes. */
const OVERHEAD_BYTES = 64;
const NO_RECORD = new Uint8Array(0);
/**
 * The state of a listed key, which the index keeps as the key's segment number. A key is `PEEKED` if the member has
 * missed no further write of it since `peek` returned it.
 */
const ADDED = 0;
const PEEKED = 1;

export class MissedKeys {
  /** The keys of each member. A member without keys has no entry, so that its memory is freed. */
  readonly #lists = new Map<NodeId, KeyIndex>();

  /** @param maxBytes limits the memory for the keys of all members together */
  constructor(readonly maxBytes: number) {}

  /** Notes that `member` has missed a write of `key`, unless the list is full. The key is copied. */
  add(member: NodeId, partition: number, key: Uint8Array): void {
    if (this.#mark(member, partition, key, ADDED)) return;
    let usedBytes = key.length + OVERHEAD_BYTES;
    for (const { arena, keys } of this.#lists.values()) usedBytes += arena.liveBytes + keys * OVERHEAD_BYTES;
    if (usedBytes > this.maxBytes) return;
    const list = this.#lists.get(member) ?? new KeyIndex();
    this.#lists.set(member, list);
    list.apply({ partition, key, record: NO_RECORD }, ADDED);
  }

  /** Sets the state of a key. Returns false if the key is not listed. */
  #mark(member: NodeId, partition: number, key: Uint8Array, state: number): boolean {
    const list = this.#lists.get(member);
    const entry = list?.find(partition, hashKey(key), key) ?? -1;
    if (entry >= 0) list?.arena.setSegment(entry, state);
    return entry >= 0;
  }

  /** The number of keys that wait for each member. */
  counts(): { readonly node: NodeId; readonly count: number }[] {
    return Array.from(this.#lists, ([node, { keys }]) => ({ node, count: keys }));
  }

  /** The partitions in which keys wait for a member. */
  partitionsOf(member: NodeId): number[] {
    return this.#lists.get(member)?.partitions() ?? [];
  }

  /**
   * Sorts the keys of a partition for `peek`, which would otherwise sort a million keys without a break. Awaits `pause`
   * after each slice. Gives up and returns false if keys are added or dropped meanwhile.
   */
  async sort(member: NodeId, partition: number, pause: () => Promise<void>): Promise<boolean> {
    const list = this.#lists.get(member);
    const count = list?.count(partition);
    for (const _ of list?.ordering(partition) ?? []) {
      await pause();
      if (list?.count(partition) !== count) return false;
    }
    return true;
  }

  /** Returns the last `limit` keys of a partition, in ascending order. An index removes its last keys most cheaply. */
  peek(member: NodeId, partition: number, limit: number): Uint8Array[] {
    const page = this.#lists.get(member)?.scan({ partition, limit, limitBytes: Infinity, reverse: true });
    const keys = page?.entries.map(({ key }) => key).reverse() ?? [];
    for (const key of keys) this.#mark(member, partition, key, PEEKED);
    return keys;
  }

  /** Removes delivered keys. A key stays if it was added again after `peek`, because an older object was delivered. */
  remove(member: NodeId, partition: number, keys: readonly Uint8Array[]): void {
    const list = this.#lists.get(member);
    if (list === undefined) return;
    for (const key of keys.toReversed()) {
      const entry = list.find(partition, hashKey(key), key);
      if (entry >= 0 && list.arena.segment(entry) === PEEKED) list.remove(entry);
    }
    if (list.keys === 0) this.#lists.delete(member);
  }

  /** Forgets the keys of each partition that `node`, which holds this list, no longer shares with their member. */
  prune(ring: Ring, node: NodeId): void {
    for (const [member, list] of this.#lists) {
      const partitions = list.partitions();
      const unshared = partitions.filter((partition) =>
        !isRecipient(ring, partition, node) || !isRecipient(ring, partition, member)
      );
      // Dropping a partition visits each of its keys. For a whole list, that would block the event loop.
      if (unshared.length === partitions.length) this.#lists.delete(member);
      else for (const partition of unshared) list.drop(partition);
    }
  }
}

/** Whether a node gets the writes of a partition: it is an owner, or an old or new owner while the partition moves. */
export function isRecipient(ring: Ring, partition: number, node: NodeId): boolean {
  const { owners, others } = ownersOf(ring, partition);
  const isNode = ({ id }: { readonly id: NodeId }) => id === node;
  return (owners.some(isNode) || others.some(isNode)) && !isGone(ring, node);
}
