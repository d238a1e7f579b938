/**
 * The operations of a history: what can be done to a store and to its machine.
 *
 * @module
 */

import * as fc from "fast-check";

/** A change of one key, in small numbers. */
export interface SmallChange {
  /** The partition. */
  readonly p: number;
  /** The number of the key; see {@link keyOf}. */
  readonly k: number;
  /** Size of the record without the four bytes of its serial number; null removes the key. */
  readonly size: number | null;
}

/** Faults of a disk that come at random: a call fails, or does only a part of its work. */
export type Affliction =
  | "readErrorRate"
  | "writeErrorRate"
  | "shortWriteRate"
  | "syncErrorRate"
  | "exhaustedRate";

/** An operation on the store. */
export type StoreOperation =
  | { readonly kind: "write"; readonly changes: readonly SmallChange[] }
  | { readonly kind: "drop"; readonly p: number }
  /**
   * Ask for the next page of a scan. Make the changes of `during` while waiting for it. A scan whose first page has an
   * even `limit` runs in reverse.
   */
  | {
    readonly kind: "scan";
    readonly p: number;
    readonly limit: number;
    readonly during: readonly SmallChange[];
  }
  /** Compare everything with the model. */
  | { readonly kind: "compare" }
  | { readonly kind: "verify" }
  /** Wait for everything that was begun. */
  | { readonly kind: "pause" }
  | { readonly kind: "sync" }
  /** Begin to compact. The next pause waits for the end. */
  | { readonly kind: "compact" }
  /** Begin to make a copy, and check it when it is finished. */
  | { readonly kind: "copy" }
  | { readonly kind: "reopen" };

/** An operation on the machine. */
export type MachineOperation =
  /** End the process. The disk keeps everything that was written. */
  | { readonly kind: "kill" }
  /** Cut the power: now (0), or instead of the `change`-th change of the disk from now on (1: the next one). */
  | { readonly kind: "power"; readonly change: number }
  | { readonly kind: "afflict"; readonly affliction: Affliction; readonly rate: number }
  /** Leave room for only this many more bytes on the disk. */
  | { readonly kind: "fill"; readonly room: number }
  /** Remove all faults of the disk, and let some time pass. */
  | { readonly kind: "heal" };

/** An operation of a history. */
export type HistoryOperation = StoreOperation | MachineOperation;

/** Maps each kind of operation to its weight. An operation with a higher weight is chosen more often. */
type Weights = Readonly<Record<HistoryOperation["kind"], number>>;

const partition = fc.constantFrom(0, 1, 16383);
const size = fc.oneof(
  { weight: 10, arbitrary: fc.nat(300) },
  { weight: 6, arbitrary: fc.constant(null) },
  { weight: 1, arbitrary: fc.integer({ min: 1500, max: 5000 }) },
);
const change: fc.Arbitrary<SmallChange> = fc.record({ p: partition, k: fc.nat(12), size });
const changes = fc.array(change, { minLength: 1, maxLength: 4 });
const rate = fc.constantFrom(1, 0.3, 0.05);

function just<const T>(value: T): fc.Arbitrary<T> {
  return fc.constant(value);
}

const ARBITRARIES: {
  readonly [K in HistoryOperation["kind"]]: fc.Arbitrary<HistoryOperation & { kind: K }>;
} = {
  write: fc.record({ kind: just("write"), changes }),
  drop: fc.record({ kind: just("drop"), p: partition }),
  scan: fc.record({
    kind: just("scan"),
    p: partition,
    limit: fc.integer({ min: 1, max: 5 }),
    during: fc.array(change, { maxLength: 2 }),
  }),
  compare: just({ kind: "compare" }),
  verify: just({ kind: "verify" }),
  pause: just({ kind: "pause" }),
  sync: just({ kind: "sync" }),
  compact: just({ kind: "compact" }),
  copy: just({ kind: "copy" }),
  reopen: just({ kind: "reopen" }),
  kill: just({ kind: "kill" }),
  power: fc.record({ kind: just("power"), change: fc.integer({ min: 0, max: 60 }) }),
  afflict: fc.record({
    kind: just("afflict"),
    affliction: fc.constantFrom<Affliction>(
      "readErrorRate",
      "writeErrorRate",
      "shortWriteRate",
      "syncErrorRate",
      "exhaustedRate",
    ),
    rate,
  }),
  fill: fc.record({ kind: just("fill"), room: fc.nat(2000) }),
  heal: just({ kind: "heal" }),
};

const CALM: Weights = {
  write: 24,
  drop: 1,
  scan: 6,
  compare: 4,
  verify: 1,
  pause: 6,
  sync: 1,
  compact: 2,
  copy: 1,
  reopen: 2,
  kill: 0,
  power: 0,
  afflict: 0,
  fill: 0,
  heal: 0,
};

function anyOf(weights: Weights): fc.Arbitrary<HistoryOperation> {
  const kinds = Object.entries(weights) as [HistoryOperation["kind"], number][];
  return fc.oneof(
    ...kinds.filter(([, weight]) => weight > 0).map(([kind, weight]) => {
      return { weight, arbitrary: ARBITRARIES[kind] as fc.Arbitrary<HistoryOperation> };
    }),
  );
}

/** An operation on a machine that works. */
export const calmOperation: fc.Arbitrary<HistoryOperation> = anyOf(CALM);
/** Like {@link calmOperation}, but the process may also end, and the power may fail. */
export const mortalOperation: fc.Arbitrary<HistoryOperation> = anyOf({ ...CALM, kill: 2, power: 3 });
/** Any operation, including all faults of the disk. */
export const anyOperation: fc.Arbitrary<HistoryOperation> = anyOf({
  ...CALM,
  kill: 2,
  power: 3,
  afflict: 3,
  fill: 2,
  heal: 4,
});

/** Key number `k`. The keys have several lengths. Some keys are prefixes of others, and some have bytes above 127. */
export function keyOf(k: number): Uint8Array {
  return new Uint8Array(1 + k % 4).fill(60 * (k % 5)).with(0, 17 * k);
}

/** A record that begins with a serial number. Each write has another number. */
export function recordOf(serial: number, size: number): Uint8Array {
  const record = new Uint8Array(size + 4).fill(serial);
  new DataView(record.buffer).setUint32(0, serial);
  return record;
}
