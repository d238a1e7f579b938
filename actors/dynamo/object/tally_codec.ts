/** Encodes tallies, the increments behind a counter (`tally.ts`). `storage/FORMAT.md`, "Tally", has the layout. */

import { ByteReader, LayoutError, readWhole } from "../../../storage/util/byte_reader.ts";
import { encodeUtf8, putU16, putU64 } from "../../../storage/util/bytes.ts";
import { isCounter } from "./version_vector.ts";
import { isDecimal } from "./decimal.ts";
import type { WriterId } from "./ids.ts";
import { ID_BYTES, putId, TIME_BYTES } from "./layout.ts";

/** The increments that one writer (a store between two restarts) has made to a counter. The sums are decimal text. */
export interface TallyEntry {
  readonly writerId: WriterId;
  /** The number (`Dot.counter`) of the version that this store's last increment created. */
  readonly counter: number;
  /** The sum of this store's increments up to the version number `counter`. */
  readonly total: string;
  /** This store's increments up to this version number no longer count, because a client overwrote the counter. */
  readonly seenCounter: number;
  /** The sum of this store's increments that no longer count: those up to the version number `seenCounter`. */
  readonly seenTotal: string;
}

/** The increments that are added to the value of a counter. */
export interface Tally {
  /**
   * When a client last set the counter's base value or expiry time. Increments leave this time unchanged. If siblings
   * disagree on the base value or the expiry time, this time helps to decide which sibling is up to date.
   */
  readonly changedMs: number;
  /** One entry for each store that has incremented the counter, sorted by the field `writerId`. Never empty. */
  readonly entries: readonly TallyEntry[];
}

/** The encoded size of a {@link TallyEntry} in bytes, without the digits of `total` and `seenTotal`. */
const ENTRY_BYTES = ID_BYTES + 2 * (8 + 2);

export function encodeTally({ changedMs, entries }: Tally): Uint8Array {
  const digits = entries.reduce((sum, { total, seenTotal }) => sum + total.length + seenTotal.length, 0);
  const bytes = new Uint8Array(TIME_BYTES + ENTRY_BYTES * entries.length + digits);
  let at = putU64(bytes, 0, changedMs);
  for (const { writerId, counter, total, seenCounter, seenTotal } of entries) {
    at = putSum(bytes, putU64(bytes, putId(bytes, at, writerId), counter), total);
    at = putSum(bytes, putU64(bytes, at, seenCounter), seenTotal);
  }
  return bytes;
}

function putSum(bytes: Uint8Array, at: number, sum: string): number {
  const digits = encodeUtf8(sum);
  bytes.set(digits, putU16(bytes, at, digits.length));
  return at + 2 + digits.length;
}

/** Decodes a sibling's list of counter increments. The bytes must be valid: see {@link isTally}. */
export function decodeTally(bytes: Uint8Array): Tally {
  return readTally(new ByteReader(bytes));
}

/** Whether these bytes are a valid list of counter increments. */
export function isTally(bytes: Uint8Array): boolean {
  return readWhole(bytes, readTally) !== null;
}

function readTally(reader: ByteReader): Tally {
  const changedMs = reader.u64();
  const entries: TallyEntry[] = [];
  let last = "";
  do {
    const writerId = reader.hex(ID_BYTES);
    const [counter, total] = [reader.u64(), readSum(reader)];
    const [seenCounter, seenTotal] = [reader.u64(), readSum(reader)];
    if (writerId <= last || !isCounter(counter) || seenCounter > counter) {
      throw new LayoutError("the encoded increments of a counter are not valid");
    }
    entries.push({ writerId, counter, total, seenCounter, seenTotal });
    last = writerId;
  } while (reader.left > 0);
  return { changedMs, entries };
}

function readSum(reader: ByteReader): string {
  const sum = reader.name();
  if (!isDecimal(sum)) throw new LayoutError("a counter has increments whose sum is not a number");
  return sum;
}
