/**
 * A sequence of byte strings in one value. Every collection is such a sequence. `storage/FORMAT.md`, "Collections", has
 * the layout.
 *
 * The problem: a command gets the whole value, but usually needs one member. Decoding 10,000 members would take longer
 * than reading the value from the disk. So the value begins with a table of offsets, and an entry is found without
 * looking at the others.
 *
 * The second problem: one `MULTI` may add 100,000 members, and must not copy the value each time. So the first change
 * cuts the sequence into chunks, and a change decodes only the chunks that it touches. {@link Entries.encode} copies
 * each of the other chunks in one piece.
 *
 * The third problem: a `Uint8Array` view of an entry takes 100 bytes of memory, and a value may have two million
 * entries. So searches, changes and replies read the entries in place. The `slice` methods do make many views, and
 * charge the work meter for them first.
 */

import { equalBytes, putBytes, putU32, u32At } from "../util/bytes.ts";
import { Slab } from "../util/slab.ts";

/**
 * Counts the work of one atomic step (the commands run on a key), so that an overly expensive step can be aborted. One
 * unit stands for about 25 ns, enough to examine one entry, or for 4 bytes of memory that the step retains. Callers
 * charge the meter before they do the work.
 */
export interface WorkMeter {
  spend(units: number): void;
}

/** A range of unchanged entries, identified by their indexes in the encoded value. */
interface Run {
  readonly first: number;
  readonly length: number;
}

/** An added entry, or the index of an entry in the encoded value. */
type Slot = Uint8Array | number;
type Chunk = Run | Slot[];

/** A callback that receives an entry as the range `[from, to)` of `bytes`. It must not modify the bytes. */
export type EntryReader<T> = (bytes: Uint8Array, from: number, to: number) => T;

/** The cost, in work units, of creating and retaining a `Uint8Array` view of an entry. */
export const VIEW_UNITS = 24;
const viewOf: EntryReader<Uint8Array> = (bytes, from, to) => bytes.subarray(from, to);
const sizeOf: EntryReader<number> = (_, from, to) => to - from;

const FORMAT = 1;
/** The size of the header, which holds the format version and the number of entries. */
const HEADER_BYTES = 5;
const OFFSET_BYTES = 4;
/** The number of entries in a new chunk. A chunk is split when it grows to twice this size. */
const CHUNK = 512;
const SPLICE_UNITS = 64;
const NO_ENTRIES = Uint8Array.of(FORMAT, 0, 0, 0, 0);
const slab = new Slab(64 * 1024, 4 * 1024);
const UNMETERED: WorkMeter = { spend() {} };

/**
 * An editable sequence of byte strings, backed by one encoded value.
 *
 * @example
 * ```ts
 * import { encodeEntries, Entries } from "./entries.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const entries = Entries.decode(encodeEntries([Uint8Array.of(1), Uint8Array.of(3)]))!;
 * entries.splice(1, 0, [Uint8Array.of(2, 2)]);
 * assertEquals(entries.encode().toHex(), "01" + "00000003" + "00000001" + "00000003" + "00000004" + "01020203");
 * ```
 */
export class Entries {
  readonly #bytes: Uint8Array;
  /** Where the first entry begins in `#bytes`. */
  readonly #dataAt: number;
  /** The entries, split into chunks for editing. Null until the first change. */
  #chunks: Chunk[] | null = null;
  /** The index of the first entry of each chunk. */
  readonly #starts: number[] = [];
  #length: number;
  #sizeBytes: number;

  private constructor(bytes: Uint8Array, readonly meter: WorkMeter) {
    this.#bytes = bytes;
    this.#length = u32At(bytes, 1);
    this.#dataAt = HEADER_BYTES + OFFSET_BYTES * this.#length;
    this.#sizeBytes = bytes.length;
  }

  static empty(meter: WorkMeter = UNMETERED): Entries {
    return new Entries(NO_ENTRIES, meter);
  }

  /** Returns null if the bytes are not a valid encoding, or if an entry is shorter than `minBytes`. */
  static decode(bytes: Uint8Array, meter: WorkMeter = UNMETERED, minBytes = 0): Entries | null {
    if (bytes.length < HEADER_BYTES || bytes[0] !== FORMAT) return null;
    const dataAt = HEADER_BYTES + OFFSET_BYTES * u32At(bytes, 1);
    if (dataAt > bytes.length) return null;
    meter.spend(u32At(bytes, 1) >> 3);
    let end = 0;
    for (let at = HEADER_BYTES; at < dataAt; at += OFFSET_BYTES) {
      const next = u32At(bytes, at);
      if (next - end < minBytes) return null;
      end = next;
    }
    return dataAt + end === bytes.length ? new Entries(bytes, meter) : null;
  }

  get length(): number {
    return this.#length;
  }

  /** The size of the encoding. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get isChanged(): boolean {
    return this.#chunks !== null;
  }

  /** Returns the entry at an index from 0 to `length - 1`. The caller must not change its bytes. */
  at(index: number): Uint8Array {
    this.meter.spend(2);
    return this.read(index, viewOf);
  }

  /** Like {@link at}, but passes the entry's byte range to `reader` instead of allocating a view. */
  read<T>(index: number, reader: EntryReader<T>): T {
    this.meter.spend(this.#chunks === null ? 1 : 2);
    if (this.#chunks === null) return this.#readSlot(index, reader);
    const place = this.#chunkOf(index);
    return this.#readSlot(slotOf(this.#chunks[place]!, index - this.#starts[place]!), reader);
  }

  /** Returns the entries with indexes from `from` (inclusive) to `to` (exclusive). */
  slice(from = 0, to: number = this.#length): Uint8Array[] {
    this.meter.spend(VIEW_UNITS * Math.max(0, to - from));
    const found: Uint8Array[] = [];
    for (let index = from; index < to; index++) found.push(this.read(index, viewOf));
    return found;
  }

  /** Binary search: counts the entries for which `isBefore` holds. Those entries must precede all others. */
  search(isBefore: EntryReader<boolean>): number {
    let [low, high] = [0, this.#length];
    while (low < high) {
      const middle = low + high >>> 1;
      if (this.read(middle, isBefore)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Returns a reader that tests whether an entry, ignoring its first `skip` bytes, equals `wanted`. */
  equalTo(wanted: Uint8Array, skip = 0): EntryReader<boolean> {
    return (bytes, from, to) => to - from === skip + wanted.length && this.#endsWith(bytes, to, wanted);
  }

  /**
   * Linear search: returns the index of the first entry that equals `wanted`, ignoring its first `skip` bytes; or -1.
   */
  indexOf(wanted: Uint8Array, skip = 0): number {
    this.meter.spend(this.#length >> 1);
    const [sizeBytes, isWanted] = [skip + wanted.length, this.equalTo(wanted, skip)];
    let start = 0;
    for (const chunk of this.#chunks ?? [{ first: 0, length: this.#length }]) {
      const inner = Array.isArray(chunk)
        ? chunk.findIndex((slot) => this.#readSlot(slot, isWanted))
        : this.#indexInRun(chunk, wanted, sizeBytes);
      if (inner >= 0) return start + inner;
      start += chunk.length;
    }
    return -1;
  }

  /** Replaces `count` entries, starting at `index`, with `added`. */
  splice(index: number, count: number, added: readonly Uint8Array[] = []): void {
    if (count === 0 && added.length === 0) return;
    this.meter.spend(SPLICE_UNITS + 4 * added.length);
    for (let at = index; at < index + count; at++) this.#sizeBytes -= OFFSET_BYTES + this.read(at, sizeOf);
    for (const entry of added) this.#sizeBytes += OFFSET_BYTES + entry.length;
    const chunks = this.#chunks ?? this.#cutIntoChunks();
    const first = this.#chunkOf(index);
    const last = count === 0 ? first : this.#chunkOf(index + count - 1);
    const head = this.#decodeChunk(first);
    const [from, to] = [index - this.#starts[first]!, index + count - this.#starts[last]!];
    const length = head.length - count + added.length;
    if (first === last && length > 0 && length < 2 * CHUNK) head.splice(from, count, ...added);
    else {
      const replacements = cut(head.slice(0, from).concat(added, this.#decodeChunk(last).slice(to)));
      chunks.splice(first, last - first + 1, ...replacements);
      if (chunks.length === 0) chunks.push([]);
    }
    this.#length += added.length - count;
    this.#countStarts(chunks, first);
  }

  /**
   * Removes up to `max` entries for which `isRemoved` holds, scanning from the start, or from the end if `isFromEnd` is
   * set. Returns the number removed.
   */
  removeIf(isRemoved: EntryReader<boolean>, max: number, isFromEnd: boolean): number {
    const { isChanged } = this;
    const chunks = this.#chunks ?? this.#cutIntoChunks();
    let count = 0;
    const isKept = (slot: Slot) => {
      if (count === max || !this.#readSlot(slot, isRemoved)) return true;
      count++;
      this.#sizeBytes -= OFFSET_BYTES + this.#readSlot(slot, sizeOf);
      return false;
    };
    for (let step = 0; step < chunks.length && count < max; step++) {
      const place = isFromEnd ? chunks.length - 1 - step : step;
      const slots = this.#decodeChunk(place);
      this.meter.spend(2 * slots.length);
      chunks[place] = isFromEnd ? slots.reverse().filter(isKept).reverse() : slots.filter(isKept);
    }
    this.#length -= count;
    this.#countStarts(chunks, 0);
    if (count === 0 && !isChanged) this.#chunks = null;
    return count;
  }

  encode(): Uint8Array {
    if (this.#chunks === null) return this.#bytes;
    const bytes = new Uint8Array(this.#sizeBytes);
    bytes[0] = FORMAT;
    let offsetAt = putU32(bytes, 1, this.#length);
    const dataAt = offsetAt + OFFSET_BYTES * this.#length;
    let at = dataAt;
    const append: EntryReader<number> = (source, from, to) => at = putPart(bytes, at, source, from, to);
    for (const chunk of this.#chunks) {
      if (Array.isArray(chunk)) {
        for (const slot of chunk) offsetAt = putU32(bytes, offsetAt, this.#readSlot(slot, append) - dataAt);
        continue;
      }
      const [from, end] = [this.#startOf(chunk.first), chunk.first + chunk.length];
      const shift = at - dataAt - from;
      for (let index = chunk.first + 1; index <= end; index++) {
        offsetAt = putU32(bytes, offsetAt, this.#startOf(index) + shift);
      }
      at = putBytes(bytes, at, this.#bytes.subarray(from, this.#startOf(end)));
    }
    return bytes;
  }

  /** Returns the offset in `#bytes` at which an entry begins, which is also where the previous entry ends. */
  #startOf(index: number): number {
    return this.#dataAt + (index === 0 ? 0 : u32At(this.#bytes, HEADER_BYTES + OFFSET_BYTES * (index - 1)));
  }

  #readSlot<T>(slot: Slot, reader: EntryReader<T>): T {
    return typeof slot === "number"
      ? reader(this.#bytes, this.#startOf(slot), this.#startOf(slot + 1))
      : reader(slot, 0, slot.length);
  }

  #indexInRun({ first, length }: Run, wanted: Uint8Array, sizeBytes: number): number {
    for (let inner = 0, start = this.#startOf(first); inner < length; inner++) {
      const end = this.#startOf(first + inner + 1);
      if (end - start === sizeBytes && this.#endsWith(this.#bytes, end, wanted)) return inner;
      start = end;
    }
    return -1;
  }

  /** Whether the bytes just before `end` equal `wanted`. Compares from the end, because names often share a prefix. */
  #endsWith(bytes: Uint8Array, end: number, wanted: Uint8Array): boolean {
    const { length } = wanted;
    const quick = Math.min(length, 8);
    for (let back = 1; back <= quick; back++) if (bytes[end - back] !== wanted[length - back]) return false;
    if (quick === length) return true;
    this.meter.spend(6 + (length >> 7));
    return equalBytes(bytes.subarray(end - length, end), wanted);
  }

  #cutIntoChunks(): Chunk[] {
    const chunks: Chunk[] = this.#length === 0 ? [[]] : [];
    for (let first = 0; first < this.#length; first += CHUNK) {
      chunks.push({ first, length: Math.min(CHUNK, this.#length - first) });
    }
    this.#countStarts(chunks, 0);
    this.#chunks = chunks;
    return chunks;
  }

  #countStarts(chunks: readonly Chunk[], from: number): void {
    const starts = this.#starts;
    this.meter.spend(chunks.length - from >> 3);
    for (let place = from; place < chunks.length; place++) {
      starts[place] = place === 0 ? 0 : starts[place - 1]! + chunks[place - 1]!.length;
    }
    if (starts.length > chunks.length) starts.length = chunks.length;
  }

  /** Returns the index of the chunk that holds an entry. The position just past the end belongs to the last chunk. */
  #chunkOf(index: number): number {
    let [low, high] = [0, this.#starts.length - 1];
    while (low < high) {
      const middle = low + high + 1 >>> 1;
      if (this.#starts[middle]! <= index) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  #decodeChunk(place: number): Slot[] {
    const chunk = this.#chunks![place]!;
    if (Array.isArray(chunk)) return chunk;
    this.meter.spend(2 * chunk.length);
    const slots: Slot[] = [];
    for (let inner = 0; inner < chunk.length; inner++) slots.push(chunk.first + inner);
    this.#chunks![place] = slots;
    return slots;
  }
}

function slotOf(chunk: Chunk, inner: number): Slot {
  return Array.isArray(chunk) ? chunk[inner]! : chunk.first + inner;
}

/** Like `putBytes`, for the range `[from, to)` of `source`. For short ranges, a loop is faster than `subarray`. */
export function putPart(bytes: Uint8Array, at: number, source: Uint8Array, from: number, to: number): number {
  if (to - from > 64) return putBytes(bytes, at, source.subarray(from, to));
  while (from < to) bytes[at++] = source[from++]!;
  return at;
}

/**
 * Encodes a list of byte strings as one value, for {@link Entries.decode}. Small results share a buffer (`slab.ts`).
 */
export function encodeEntries(entries: readonly Uint8Array[]): Uint8Array {
  const dataAt = HEADER_BYTES + OFFSET_BYTES * entries.length;
  const bytes = slab.take(entries.reduce((sum, { length }) => sum + length, dataAt));
  bytes[0] = FORMAT;
  let [offsetAt, at] = [putU32(bytes, 1, entries.length), dataAt];
  for (const entry of entries) {
    at = putBytes(bytes, at, entry);
    offsetAt = putU32(bytes, offsetAt, at - dataAt);
  }
  return bytes;
}

function cut(entries: readonly Slot[]): Slot[][] {
  const chunks: Slot[][] = [];
  for (let at = 0; at < entries.length; at += CHUNK) chunks.push(entries.slice(at, at + CHUNK));
  return chunks;
}
