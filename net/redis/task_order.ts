import { equalBytes } from "../../storage/util/bytes.ts";
import { KeyQueue, type QueueEntry } from "../../storage/util/key_queue.ts";
import { hashTagOf } from "../../actors/dynamo/ring/slots.ts";

interface Task<I, R> {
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
 */
export class TaskOrder<I, R> {
  readonly #keys = new KeyQueue<Task<I, R>>(({ value: task }) => {
    if (--task.waitsFor === 0) task.begin!();
  });

  /** Run a task after all earlier tasks that use the same tags. */
  run<T>(keys: readonly Uint8Array[], work: () => T | Promise<T>): T | Promise<T> {
    const task: Task<I, R> = { waitsFor: 0, begin: null, shared: null };
    const entries = keys.map((key) => this.#keys.join(hashTagOf(key), "write", task));
    // A task that names a tag twice must not wait for itself.
    for (const entry of entries) if (entry.before?.value === task) this.#keys.leave(entry);
    return this.#begin(task, entries, work);
  }

  /**
   * Like {@link run}, for one item. If the last task of the tag is shared, has the same key and still waits, the item
   * joins it. `work` gets the items in their order, and returns a result for each.
   */
  share(key: Uint8Array, item: I, work: (items: readonly I[]) => Promise<readonly R[]>): Promise<R> {
    const task: Task<I, R> = { waitsFor: 0, begin: null, shared: null };
    const entry = this.#keys.join(hashTagOf(key), "write", task);
    let shared = entry.before?.state === "waiting" ? entry.before.value.shared : null;
    if (shared !== null && equalBytes(shared.key, key)) {
      this.#keys.leave(entry);
      shared.items.push(item);
    } else {
      const items = [item];
      shared = task.shared = {
        key,
        items,
        results: Promise.resolve(this.#begin(task, [entry], () => work(items))),
      };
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
      return done = task.waitsFor === 0 ? work() : new Promise<void>((go) => task.begin = go).then(work);
    } finally {
      if (done instanceof Promise) done.then(leave, leave);
      else leave();
    }
  }
}
