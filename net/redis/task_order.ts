import { equalBytes } from "../../storage/util/bytes.ts";
import { KeyQueue, type QueueEntry } from "../../storage/util/key_queue.ts";
import { hashTagOf } from "../../actors/dynamo/ring/slots.ts";

interface Task<I, R> {
  /** How the task uses its tags. */
  readonly kind: "read" | "write";
  /** For how many of its queue entries the task still waits. */
  waitsFor: number;
  /** Begins the task. Null if the task never had to wait. */
  begin: (() => void) | null;
  /** The items of a shared task, and their results. Later items join while the task waits. */
  shared: { readonly key: Uint8Array; readonly items: I[]; readonly results: Promise<readonly R[]> } | null;
}

/**
 * Runs tasks with the same key or `{tag}` one after the other, and other tasks side by side. A shared task has items
 * of the type `I`, and a result of the type `R` for each.
 *
 * Reads of different keys of a tag also run side by side: they share the tag, and each has its key to itself. Reads of
 * one key stay in order, so that the later one never finds an older value. `Pipeline.holdOf` counts on that too.
 */
export class TaskOrder<I, R> {
  readonly #keys = new KeyQueue<Task<I, R>>(({ value: task }) => {
    if (--task.waitsFor === 0) task.begin!();
  });

  /** Run a task after the earlier tasks with which it conflicts. */
  run<T>(keys: readonly Uint8Array[], work: () => T | Promise<T>, isRead = false): T | Promise<T> {
    const kind = isRead && keys.every(hasTag) ? "read" : "write";
    const task: Task<I, R> = { kind, waitsFor: 0, begin: null, shared: null };
    const entries = keys.map((key) => this.#keys.join(hashTagOf(key), kind, task));
    if (kind === "read") entries.push(...keys.map((key) => this.#keys.join(key, "write", task)));
    // A task that names a tag twice must not wait for itself.
    for (const entry of entries) if (entry.before?.value === task) this.#keys.leave(entry);
    return this.#begin(task, entries, work);
  }

  /**
   * Like {@link run}, for one item. If the last task of the tag is shared, has the same key and still waits, the item
   * joins it, but a write never joins reads. `work` gets the items in their order, and returns a result for each.
   */
  share(
    key: Uint8Array,
    item: I,
    work: (items: readonly I[]) => Promise<readonly R[]>,
    isRead = false,
  ): Promise<R> {
    const kind = isRead && hasTag(key) ? "read" : "write";
    const task: Task<I, R> = { kind, waitsFor: 0, begin: null, shared: null };
    const entry = this.#keys.join(hashTagOf(key), kind, task);
    const last = entry.before?.value;
    const mayJoin = last !== undefined && last.waitsFor > 0 && (kind === "read" || last.kind === "write");
    let shared = mayJoin ? last.shared : null;
    if (shared !== null && equalBytes(shared.key, key)) {
      this.#keys.leave(entry);
      shared.items.push(item);
    } else {
      const items = [item];
      const entries = kind === "read" ? [entry, this.#keys.join(key, "write", task)] : [entry];
      const results = Promise.resolve(this.#begin(task, entries, () => work(items)));
      shared = { key, items, results };
      task.shared = shared;
    }
    const index = shared.items.length - 1;
    return shared.results.then((results) => results[index]!);
  }

  #begin<T>(
    task: Task<I, R>,
    entries: readonly QueueEntry<Task<I, R>>[],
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
