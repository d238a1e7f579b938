import { equalBytes } from "../../storage/util/bytes.ts";
import { KeyQueue, type QueueEntry } from "../../storage/util/key_queue.ts";
import { hashTagOf } from "../../actors/dynamo/ring/slots.ts";

interface Task<I> {
  /** How the task uses its tags. */
  readonly kind: "read" | "write";
  /** For how many of its queue entries the task still waits. */
  waitsFor: number;
  /** Begins the task. Null if the task never had to wait. */
  begin: (() => void) | null;
  /** The items of a shared task. Later items join while the task waits. */
  readonly shared: { readonly key: Uint8Array; readonly items: I[] } | null;
}

/**
 * Runs tasks with the same key or `{tag}` one after the other, and other tasks side by side. A shared task has items
 * of the type `I`.
 *
 * Reads of different keys of a tag also run side by side: they share the tag, and each has its key to itself. Reads of
 * one key stay in order, so that the later one never finds an older value. `Pipeline.holdOf` counts on that too.
 */
export class TaskOrder<I> {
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
   * Like {@link run}, for one item, which joins the last task of its tag if it can. `work` gets the items in their
   * order, and must not reject.
   */
  share(key: Uint8Array, item: I, work: (items: readonly I[]) => Promise<void>, isRead = false): void {
    const joined = this.findJoinable(key, isRead);
    if (joined !== null) {
      joined.push(item);
      return;
    }
    const kind = isRead && hasTag(key) ? "read" : "write";
    const items = [item];
    const task: Task<I> = { kind, waitsFor: 0, begin: null, shared: { key, items } };
    const entries = [this.#keys.join(hashTagOf(key), kind, task)];
    if (kind === "read") entries.push(this.#keys.join(key, "write", task));
    void this.#begin(task, entries, () => work(items));
  }

  /** Returns the items of the tag's last task, if it is shared, has this key and still waits. No write joins reads. */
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

/** A key without a tag is its own tag, so one queue entry serves for both. */
function hasTag(key: Uint8Array): boolean {
  return hashTagOf(key).length < key.length;
}
