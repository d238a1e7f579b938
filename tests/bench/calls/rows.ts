/** What a row of `bench calls` is, the data that all rows share, and how a row runs. */

/** How much data there is. The larger size has ten times as much of everything, but the values stay the same. */
export interface Sizes {
  /** The keys that {@link userKey} names. */
  readonly keys: number;
  /** The keys of one batch, and the watches of one client. */
  readonly batch: number;
  /** The members of a Redis collection, the keys of the hash tag, and the operations of an HTTP batch. */
  readonly members: number;
}

export const SIZES: readonly Sizes[] = [
  { keys: 3_000, batch: 1_000, members: 100 },
  { keys: 30_000, batch: 10_000, members: 1_000 },
];

export const VALUE = "x".repeat(200);
/** The prefix of the keys that share a hash tag. */
export const TAG = "task:{ann}:";
/** Idle watches are measured for this long, in which each of them is checked once. */
const IDLE_MS = 5_000;
/** How long idle watches exist before they are measured, so that the garbage of their start does not count. */
const SETTLE_MS = 2_000;
const STARTED_AT_ONCE = 250;

/** What a call of a row gets, besides the client of its port. */
export interface RowScene extends Sizes {
  /** Disposed of after the row. */
  readonly stack: AsyncDisposableStack;
  /** Counts the calls, so that each can take another key. */
  readonly n: number;
}

type Step<C> = (client: C, scene: RowScene) => Promise<unknown>;

export interface Row<C> {
  /** The measured call. It must throw if it fails. */
  readonly measure: Step<C>;
  /** Runs once before the row, and is not measured. */
  readonly begin?: Step<C>;
  /** Runs before each call, and is not measured. A turn then makes only one call. */
  readonly reset?: Step<C>;
  /** Whether the call only waits, so that all systems can take their turns at once. */
  readonly isIdle?: boolean;
}

/** The rows of one port, by name. A function is short for a row that has only `measure`. */
export type Rows<C> = Readonly<Record<string, Row<C> | Step<C>>>;

export function rowOf<C>(rows: Rows<C>, name: string): Row<C> {
  const row = rows[name]!;
  return typeof row === "function" ? { measure: row } : row;
}

export function times<T>(length: number, make: (index: number) => T): T[] {
  return Array.from({ length }, (_, index) => make(index));
}

export function chunksOf<T>(items: readonly T[], size: number): T[][] {
  return times(Math.ceil(items.length / size), (index) => items.slice(index * size, (index + 1) * size));
}

export function userKey(index: number): string {
  return `user:${String(index).padStart(5, "0")}`;
}

/** One of the existing keys. Consecutive calls get keys that are far apart. */
export function someKey({ n, keys }: RowScene): string {
  return userKey(n * 7_919 % keys);
}

/** A prefix without a hash tag that exactly ten keys have. */
export function somePrefix(scene: RowScene): string {
  return someKey(scene).slice(0, -1);
}

/** The keys that exist before the first row. Each has {@link VALUE}. */
export function filledKeys({ keys, members }: Sizes): string[] {
  return [...times(keys, userKey), ...times(members, (index) => TAG + index)];
}

export function batchKeys({ batch }: Sizes): string[] {
  return times(batch, (index) => `batch:${index}`);
}

/** Returns the items. @throws {Error} unless there are `count`, because a short result would seem cheap */
export function expectCount<T>(count: number, items: readonly T[]): readonly T[] {
  if (items.length !== count) throw new Error(`expected ${count} results, but got ${items.length}`);
  return items;
}

function wait(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Makes the row of idle watches. `start` resolves when a watch has its first state, and `stack` must end it. */
export function idleWatches<C>(
  count: (sizes: Sizes) => number,
  start: (client: C, key: string, stack: AsyncDisposableStack) => Promise<unknown>,
): Row<C> {
  return {
    async begin(client, scene) {
      for (const keys of chunksOf(times(count(scene), userKey), STARTED_AT_ONCE)) {
        await Promise.all(keys.map((key) => start(client, key, scene.stack)));
      }
      await wait(SETTLE_MS);
    },
    measure: () => wait(IDLE_MS),
    isIdle: true,
  };
}

/** Runs the rows of one port of one system. It may be in another process. */
export interface RowDriver {
  begin(name: string, sizes: Sizes): Promise<unknown>;
  reset(): Promise<unknown>;
  /** Repeats the call, one at a time, for at least `durationMs`. Returns the number of calls. */
  run(durationMs: number): Promise<number>;
  end(): Promise<unknown>;
}

/** Runs rows in this process. */
export class LocalDriver<C> implements RowDriver {
  #row!: Row<C>;
  #scene!: Sizes & { readonly stack: AsyncDisposableStack; n: number };

  constructor(readonly rows: Rows<C>, readonly client: C) {}

  async begin(name: string, sizes: Sizes): Promise<void> {
    this.#row = rowOf(this.rows, name);
    this.#scene = { ...sizes, stack: new AsyncDisposableStack(), n: 0 };
    await this.#row.begin?.(this.client, this.#scene);
  }

  async reset(): Promise<void> {
    await this.#row.reset?.(this.client, this.#scene);
  }

  async run(durationMs: number): Promise<number> {
    const endsAt = this.#row.reset ? 0 : performance.now() + durationMs;
    const first = this.#scene.n;
    do {
      await this.#row.measure(this.client, this.#scene);
      this.#scene.n++;
    } while (performance.now() < endsAt);
    return this.#scene.n - first;
  }

  end(): Promise<void> {
    return this.#scene.stack.disposeAsync();
  }
}
