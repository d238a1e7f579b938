import { KeyQueue, type Turn } from "../../storage/util/key_queue.ts";

interface Task {
  /** For how many of its turns the task still waits. */
  waitsFor: number;
  /** Begins the task. Null if the task never had to wait. */
  begin: (() => void) | null;
}

/** The only key in the queue of the tasks that use all keys. */
const ALL = new Uint8Array(0);

function onBegin({ value: task }: Turn<Task>): void {
  if (--task.waitsFor === 0) task.begin!();
}

/** Runs tasks with the same key one after the other, and tasks with different keys side by side. */
export class TaskOrder {
  readonly #keys = new KeyQueue(onBegin);
  /** A task that uses all keys is a write in this queue. The tasks that arrive behind it are reads. */
  readonly #all = new KeyQueue(onBegin);

  /** Run a task after all earlier tasks that use the same keys. If `keys` is null, the task uses all keys. */
  run<T>(keys: readonly Uint8Array[] | null, work: () => T | Promise<T>): T | Promise<T> {
    const task: Task = { waitsFor: 0, begin: null };
    const turns = (keys ?? this.#keys.keys()).map((key) => this.#keys.join(key, "write", task));
    for (const turn of turns) {
      // A task that names a key twice must not wait for itself.
      if (turn.before?.value === task) this.#keys.leave(turn);
      else if (turn.state === "waiting") task.waitsFor++;
    }
    const isFree = keys !== null && this.#all.isEmpty;
    const barrier = isFree ? null : this.#all.join(ALL, keys === null ? "write" : "read", task);
    if (barrier?.state === "waiting") task.waitsFor++;
    const leave = () => {
      for (const turn of turns) this.#keys.leave(turn);
      if (barrier !== null) this.#all.leave(barrier);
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
