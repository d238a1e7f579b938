/**
 * A queue for each key. It acts as a fair readers-writer lock for each key: a write waits for earlier entries on its
 * key, and a read waits for the earlier writes and additions. Different keys never wait for each other.
 *
 * It is used to order a client's calls, the commands of a Redis connection (`net/redis/ordering/key_locks.ts`), and
 * the requests that a node coalesces (`actors/kv/coalescer.ts`).
 */

import { equalBytes } from "./bytes.ts";
import { murmur3 } from "./murmur3.ts";
import { NumberMap } from "./number_map.ts";

/** Reads of a key may run at the same time, and so may additions, because they commute. A write runs alone. */
export type AccessKind = "read" | "add" | "write";

/** A place in the queue of one key. */
export interface QueueEntry<T> {
  readonly value: T;
  readonly state: "waiting" | "running" | "left";
  /** The entry in front of this one; null for the first entry of the key. */
  readonly before: QueueEntry<T> | null;
}

interface LinkedEntry<T> extends QueueEntry<T> {
  readonly kind: AccessKind;
  readonly line: Line<T>;
  state: QueueEntry<T>["state"];
  before: LinkedEntry<T> | null;
  after: LinkedEntry<T> | null;
}

/** The entries of one key. The running entries stand in front of the waiting ones. */
interface Line<T> {
  readonly key: Uint8Array;
  readonly hash: number;
  last: LinkedEntry<T> | null;
  /** The queue of the next key with the same hash (a collision chain). */
  other: Line<T> | null;
}

/**
 * Keeps the entries on each key in order. Each entry carries a value of the type `T`.
 *
 * @example
 * ```ts
 * import { KeyQueue } from "./key_queue.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const begun: string[] = [];
 * const queue = new KeyQueue<string>((entry) => begun.push(entry.value));
 * const first = queue.join(Uint8Array.of(1), "write", "first");
 * const second = queue.join(Uint8Array.of(1), "read", "second");
 * assertEquals([first.state, second.state], ["running", "waiting"]);
 * queue.leave(first);
 * assertEquals(begun, ["second"]);
 * ```
 */
export class KeyQueue<T> {
  readonly #lines = new NumberMap<Line<T>>();

  /** @param onBegin is called from `leave`, for each entry that has waited and now runs */
  constructor(readonly onBegin: (entry: QueueEntry<T>) => void) {}

  get isEmpty(): boolean {
    return this.#lines.size === 0;
  }

  /** The value of the key's last entry; undefined if it has none. */
  last(key: Uint8Array): T | undefined {
    return findLine(this.#lines.get(murmur3(key) | 0) ?? null, key)?.last?.value;
  }

  /** Adds an entry behind the others of the key. If it need not wait, it runs at once, and `onBegin` is not called. */
  join(key: Uint8Array, kind: AccessKind, value: T): QueueEntry<T> {
    const hash = murmur3(key) | 0;
    const first = this.#lines.get(hash) ?? null;
    let line = findLine(first, key);
    if (line === null) {
      line = { key, hash, last: null, other: first };
      this.#lines.set(hash, line);
    }
    const before = line.last;
    const state = mayRun(kind, before) ? "running" : "waiting";
    const entry: LinkedEntry<T> = { value, state, kind, line, before, after: null };
    if (before !== null) before.after = entry;
    line.last = entry;
    return entry;
  }

  /** Ends a running entry, or withdraws a waiting one. Does nothing if the entry has left already. */
  leave(entry: QueueEntry<T>): void {
    const own = entry as LinkedEntry<T>;
    if (own.state === "left") return;
    const { line, before, after } = own;
    own.state = "left";
    own.before = null;
    own.after = null;
    if (before !== null) before.after = after;
    if (after !== null) after.before = before;
    else line.last = before;
    if (line.last === null) this.#forget(line);
    for (let next = after; next?.state === "waiting" && mayRun(next.kind, next.before); next = next.after) {
      next.state = "running";
      this.onBegin(next);
    }
  }

  #forget(line: Line<T>): void {
    const { hash, other } = line;
    let earlier = this.#lines.get(hash)!;
    if (earlier !== line) {
      while (earlier.other !== line) earlier = earlier.other!;
      earlier.other = other;
    } else if (other === null) this.#lines.delete(hash);
    else this.#lines.set(hash, other);
  }
}

function findLine<T>(first: Line<T> | null, key: Uint8Array): Line<T> | null {
  let line = first;
  while (line !== null && !equalBytes(line.key, key)) line = line.other;
  return line;
}

function mayRun<T>(kind: AccessKind, before: LinkedEntry<T> | null): boolean {
  if (before === null) return true;
  return kind !== "write" && before.kind === kind && before.state === "running";
}
