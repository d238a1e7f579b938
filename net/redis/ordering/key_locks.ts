import { equalBytes } from "../../../storage/util/bytes.ts";
import { KeyQueue, type QueueEntry } from "../../../storage/util/key_queue.ts";
import { hashTagOf } from "../../../actors/dynamo/ring/slots.ts";

interface Task<I> {
  /** Whether the task locks its keys' hash tags in shared (`read`) or exclusive (`write`) mode. */
  readonly kind: "read" | "write";
  /** The number of key or tag queues in which the task is still waiting for its turn. */
  waitsFor: number;
  /** Begins the task. Null if the task never had to wait. */
  begin: (() => void) | null;
  /** The items of a batched task; null for other tasks. More items can join while the task is waiting. */
  readonly shared: { readonly key: Uint8Array; readonly items: I[] } | null;
}

/**
 * Runs tasks with the same key or hash tag (`{tag}`) in order, and other tasks concurrently. A shared task is a batch
 * of items of type `I`.
 *
 * Reads of different keys with the same tag also run concurrently: each locks the tag in shared mode and its key
 * exclusively. Reads of one key stay in order, so that a later read never returns an older value.
 * `Replies.reservationOf` relies on that order too.
 */
export class KeyLocks<I> {
  readonly #keys = new KeyQueue<Task<I>>(({ value: task }) => {
    if (--task.waitsFor === 0) task.begin!();
  });

  /** Run a task after the earlier tasks with which it conflicts. */
  run<T>(keys: readonly Uint8Array[], work: () => T | Promise<T>, isRead = false): T | Promise<T> {
    const kind = isRead && keys.every(hasTag) ? "read" : "write";
    const task: Task<I> = { kind, waitsFor: 0, begin: null, shared: null };
    const entries = keys.map((key) => this.#keys.join(hashTagOf(key), kind, task));
    if (kind === "read") entries.push(...keys.map((key) => this.#keys.join(key, "write", task)));
    // A task that names a tag twice must not wait for itself.
    for (const entry of entries) if (entry.before?.value === task) this.#keys.leave(entry);
    return this.#begin(task, entries, work);
  }

  /**
   * Like {@link run}, but adds `added` to the last waiting batch for its key if possible, and otherwise starts a new
   * batch. `work` gets the batch's items in order, and must not reject.
   */
  share(
    key: Uint8Array,
    added: readonly I[],
    work: (items: readonly I[]) => Promise<void>,
    isRead = false,
  ): void {
    const joined = this.findJoinable(key, isRead);
    if (joined !== null) {
      joined.push(...added);
      return;
    }
    const kind = isRead && hasTag(key) ? "read" : "write";
    const items = [...added];
    const task: Task<I> = { kind, waitsFor: 0, begin: null, shared: { key, items } };
    const entries = [this.#keys.join(hashTagOf(key), kind, task)];
    if (kind === "read") entries.push(this.#keys.join(key, "write", task));
    void this.#begin(task, entries, () => work(items));
  }

  /**
   * Returns the batch that a new item for `key` can join, or null. That is the last task queued for the key's hash tag,
   * if it is a batch for the same key and is still waiting. A write cannot join a batch that holds only a read lock.
   */
  findJoinable(key: Uint8Array, isRead: boolean): I[] | null {
    const last = this.#keys.last(hashTagOf(key));
    if (!last?.shared || last.waitsFor === 0) return null;
    if (last.kind === "read" && !isRead) return null;
    return equalBytes(last.shared.key, key) ? last.shared.items : null;
  }

  #begin<T>(
    task: Task<I>,
    entries: readonly QueueEntry<Task<I>>[],
    work: () => T | Promise<T>,
  ): T | Promise<T> {
    for (const entry of entries) if (entry.state === "waiting") task.waitsFor++;
    const leave = () => {
      for (const entry of entries) this.#keys.leave(entry);
    };
    let done: T | Promise<T> | undefined;
    try {
      if (task.waitsFor === 0) done = work();
      else done = new Promise<void>((go) => task.begin = go).then(work);
      return done;
    } finally {
      if (done instanceof Promise) done.then(leave, leave);
      else leave();
    }
  }
}

/** Whether a key contains a hash tag, such as `{user1}`. A key without one is treated as its own tag. */
function hasTag(key: Uint8Array): boolean {
  return hashTagOf(key).length < key.length;
}
