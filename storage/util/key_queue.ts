/**
 * The queue per key. It is a fair readers-writer lock for each key: a write waits for all earlier turns on its key, and
 * a read waits for the earlier writes and additions. Different keys never wait for each other.
 *
 * The client orders its calls with it, the Redis port the commands of a connection (`net/redis/task_order.ts`), and a
 * node the requests that it combines (`actors/kv/coalescer.ts`).
 */

import { equalBytes } from "./bytes.ts";
import { murmur3 } from "./murmur3.ts";
import { NumberMap } from "./number_map.ts";

/** Reads of a key may run at the same time, and so may additions, because they commute. A write runs alone. */
export type TurnKind = "read" | "add" | "write";

/** A place in the queue of one key. */
export interface Turn<T> {
  readonly value: T;
  readonly state: "waiting" | "running" | "left";
  /** The turn in front of this one; null for the first turn of the key. */
  readonly before: Turn<T> | null;
}

interface LinkedTurn<T> extends Turn<T> {
  readonly kind: TurnKind;
  readonly line: Line<T>;
  state: Turn<T>["state"];
  before: LinkedTurn<T> | null;
  after: LinkedTurn<T> | null;
}

/** The turns of one key. The running turns stand in front of the waiting ones. */
interface Line<T> {
  readonly key: Uint8Array;
  readonly hash: number;
  last: LinkedTurn<T> | null;
  /** The line of another key with the same hash. */
  other: Line<T> | null;
}

/**
 * Keeps the turns on each key in order. Each turn carries a value of the type `T`.
 *
 * @example
 * ```ts
 * import { KeyQueue } from "./key_queue.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const begun: string[] = [];
 * const queue = new KeyQueue<string>((turn) => begun.push(turn.value));
 * const first = queue.join(Uint8Array.of(1), "write", "first");
 * const second = queue.join(Uint8Array.of(1), "read", "second");
 * assertEquals([first.state, second.state], ["running", "waiting"]);
 * queue.leave(first);
 * assertEquals(begun, ["second"]);
 * ```
 */
export class KeyQueue<T> {
  readonly #lines = new NumberMap<Line<T>>();

  /** @param onBegin is called from `leave`, for each turn that has waited and now runs */
  constructor(readonly onBegin: (turn: Turn<T>) => void) {}

  get isEmpty(): boolean {
    return this.#lines.size === 0;
  }

  /** Adds a turn behind the others of the key. If it need not wait, it runs at once, and `onBegin` is not called. */
  join(key: Uint8Array, kind: TurnKind, value: T): Turn<T> {
    const hash = murmur3(key) | 0;
    const first = this.#lines.get(hash) ?? null;
    let line = first;
    while (line !== null && !equalBytes(line.key, key)) line = line.other;
    if (line === null) this.#lines.set(hash, line = { key, hash, last: null, other: first });
    const before = line.last;
    const state = mayRun(kind, before) ? "running" : "waiting";
    const turn: LinkedTurn<T> = { value, state, kind, line, before, after: null };
    if (before !== null) before.after = turn;
    return line.last = turn;
  }

  /** Ends a running turn, or withdraws a waiting one. Does nothing if the turn has left already. */
  leave(turn: Turn<T>): void {
    const own = turn as LinkedTurn<T>;
    if (own.state === "left") return;
    const { line, before, after } = own;
    own.state = "left";
    own.before = own.after = null;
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

function mayRun<T>(kind: TurnKind, before: LinkedTurn<T> | null): boolean {
  return before === null || kind !== "write" && before.kind === kind && before.state === "running";
}
