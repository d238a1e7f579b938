/**
 * The four Redis collection types: hash, set, sorted set and list. Each collection is stored as one value, and its
 * content type says which collection it is. `storage/FORMAT.md`, "Collections", has the layout of their entries.
 */

import { compareBytes, decodeLatin1, putBytes, putVarint, varintAt, varintBytes } from "../util/bytes.ts";
import { type Entries, type EntryReader, VIEW_UNITS } from "./entries.ts";

/** The cost of encoding one entry, in the units of `WorkMeter`. */
const ENCODE_UNITS = 48;

/** A Redis hash: field-value pairs, sorted bytewise by field. */
export class RedisHash {
  static readonly minBytes = 1;

  constructor(readonly entries: Entries) {}

  at(index: number): readonly [field: Uint8Array, value: Uint8Array] {
    const entry = this.entries.at(index);
    return [fieldOf(entry), valueOf(entry)];
  }

  get(field: Uint8Array): Uint8Array | null {
    const [index, isFound] = locate(this.entries, compareField, field);
    return isFound ? valueOf(this.entries.at(index)) : null;
  }

  /** Returns whether the field is new. */
  set(field: Uint8Array, value: Uint8Array): boolean {
    const [index, isFound] = locate(this.entries, compareField, field);
    this.entries.meter.spend(ENCODE_UNITS);
    this.entries.splice(index, Number(isFound), [encodeField(field, value)]);
    return !isFound;
  }

  /** Returns whether the field existed. */
  delete(field: Uint8Array): boolean {
    const [index, isFound] = locate(this.entries, compareField, field);
    this.entries.splice(index, Number(isFound));
    return isFound;
  }
}

/** Encodes a field and its value as one entry of a hash. */
export function encodeField(field: Uint8Array, value: Uint8Array): Uint8Array {
  const entry = new Uint8Array(varintBytes(field.length) + field.length + value.length);
  putBytes(entry, putBytes(entry, putVarint(entry, 0, field.length), field), value);
  return entry;
}

/** Returns the offset of the field name within the hash entry that starts at `from`. */
export function fieldAt(bytes: Uint8Array, from: number): number {
  return from + varintBytes(varintAt(bytes, from));
}

/** Like {@link fieldAt}, but returns the offset of the value, which is also where the field name ends. */
export function valueAt(bytes: Uint8Array, from: number): number {
  return fieldAt(bytes, from) + varintAt(bytes, from);
}

function fieldOf(entry: Uint8Array): Uint8Array {
  return entry.subarray(fieldAt(entry, 0), valueAt(entry, 0));
}

function valueOf(entry: Uint8Array): Uint8Array {
  return entry.subarray(valueAt(entry, 0));
}

/** A Redis set, with its members sorted bytewise. */
export class RedisSet {
  static readonly minBytes = 0;

  constructor(readonly entries: Entries) {}

  has(member: Uint8Array): boolean {
    return locate(this.entries, comparePart, member)[1];
  }

  /** Returns whether the member is new. */
  add(member: Uint8Array): boolean {
    const [index, isFound] = locate(this.entries, comparePart, member);
    if (!isFound) this.entries.splice(index, 0, [member]);
    return !isFound;
  }

  /** Returns whether the member existed. */
  delete(member: Uint8Array): boolean {
    const [index, isFound] = locate(this.entries, comparePart, member);
    this.entries.splice(index, Number(isFound));
    return isFound;
  }
}

/** Like `compareBytes`, for the range `[from, to)` of `entry`. It avoids `subarray`, which would slow down searches. */
function comparePart(entry: Uint8Array, from: number, to: number, name: Uint8Array): number {
  const sizeBytes = to - from;
  const shorter = Math.min(sizeBytes, name.length);
  for (let at = 0; at < shorter; at++) {
    if (entry[from + at] !== name[at]) return entry[from + at]! - name[at]!;
  }
  return sizeBytes - name.length;
}

function compareField(bytes: Uint8Array, from: number, _to: number, field: Uint8Array): number {
  return comparePart(bytes, fieldAt(bytes, from), valueAt(bytes, from), field);
}

/** Charges the work meter for the worst case of a binary search, in which every comparison reads the whole name. */
function payForSearch({ meter, length }: Entries, name: Uint8Array): void {
  meter.spend(12 + (32 - Math.clz32(length)) * name.length / 16);
}

/** Returns where a name is, or would be inserted, in entries that are sorted by `compare`. */
function locate(
  entries: Entries,
  compare: typeof comparePart,
  name: Uint8Array,
): readonly [index: number, isFound: boolean] {
  payForSearch(entries, name);
  const order: EntryReader<number> = (bytes, from, to) => compare(bytes, from, to, name);
  const index = entries.search((bytes, from, to) => order(bytes, from, to) < 0);
  return [index, index < entries.length && entries.read(index, order) === 0];
}

export interface ScoredMember {
  readonly member: Uint8Array;
  readonly score: number;
}

export const SCORE_BYTES = 8;
/**
 * The first `SCANS` member look-ups scan the sorted set linearly. Later look-ups use an index, which is
 * cheaper than further scans.
 */
const SCANS = 4;

/**
 * A Redis sorted set, with its members ordered by score, and bytewise for equal scores.
 *
 * Redis keeps a second index, from members to scores. Here that index would double the size of the value, and the cost
 * of every command grows with that size. Scanning the members is cheaper than computing the value's checksum.
 */
export class RedisSortedSet {
  static readonly minBytes = SCORE_BYTES;
  #scans = 0;
  #scores: ScoreIndex | null = null;

  constructor(readonly entries: Entries) {}

  at(rank: number): ScoredMember {
    return this.entries.read(rank, decodeScored);
  }

  /** Returns the members with ranks from `from` (inclusive) to `to` (exclusive). */
  slice(from = 0, to: number = this.entries.length): ScoredMember[] {
    const length = Math.max(0, to - from);
    this.entries.meter.spend(2 * VIEW_UNITS * length);
    return Array.from({ length }, (_, index) => this.at(from + index));
  }

  /** Binary search: counts the members for which `isBefore` holds. Those members must precede all others. */
  search(isBefore: (scored: ScoredMember) => boolean): number {
    return this.entries.search((bytes, from, to) => {
      this.entries.meter.spend(4 + (to - from >> 4));
      return isBefore(decodeScored(bytes, from, to));
    });
  }

  /** Returns a member's rank, or -1 if the member does not exist. */
  rankOf(member: Uint8Array): number {
    if (++this.#scans <= SCANS) return this.entries.indexOf(member, SCORE_BYTES);
    const isMember = this.entries.equalTo(member, SCORE_BYTES);
    this.#scores ??= new ScoreIndex(this.entries);
    for (const score of this.#scores.candidates(member)) {
      const rank = this.#placeOf({ member, score });
      if (rank < this.entries.length && this.entries.read(rank, isMember)) return rank;
    }
    return -1;
  }

  scoreOf(member: Uint8Array): number | null {
    const rank = this.rankOf(member);
    return rank < 0 ? null : this.at(rank).score;
  }

  /** Adds a member that the set does not have. The score must not be NaN. */
  insert(scored: ScoredMember): void {
    this.entries.meter.spend(ENCODE_UNITS);
    this.entries.splice(this.#placeOf(scored), 0, [encodeScored(scored)]);
    this.#scores?.add(scored);
  }

  /** Fills an empty sorted set with `members`, which must already be sorted. */
  fill(members: readonly ScoredMember[]): void {
    for (const { member } of members) this.entries.meter.spend(2 * VIEW_UNITS + (member.length >> 4));
    this.entries.splice(0, 0, members.map(encodeScored));
    this.#scores = null;
  }

  /** Removes the members with ranks from `from` (inclusive) to `to` (exclusive). */
  remove(from: number, to: number = from + 1): void {
    this.entries.splice(from, to - from);
  }

  #placeOf({ member, score }: ScoredMember): number {
    payForSearch(this.entries, member);
    return this.entries.search((bytes, from, to) => {
      const other = scoreIn(bytes, from);
      return other === score ? comparePart(bytes, from + SCORE_BYTES, to, member) < 0 : other < score;
    });
  }
}

/**
 * A temporary index from a member to its possible scores, which lives for one atomic step on the sorted set. It is a
 * hash table with linear probing that stores hashes instead of members, because building a `Map` for the largest sorted
 * set would use up the step's whole work limit.
 */
class ScoreIndex {
  /** The hash of the member in each slot. Zero marks an empty slot. */
  readonly #hashes: Int32Array;
  readonly #scores: Float64Array;
  readonly #added = new Map<string, number>();

  constructor(readonly entries: Entries) {
    entries.meter.spend(4 * entries.length + entries.sizeBytes / 16);
    this.#hashes = new Int32Array(2 * entries.length + 1);
    this.#scores = new Float64Array(this.#hashes.length);
    const enter: EntryReader<void> = (bytes, from, to) => {
      const hash = hashOf(bytes, from + SCORE_BYTES, to);
      let place = hash % this.#hashes.length;
      while (this.#hashes[place] !== 0) place = this.#after(place);
      this.#hashes[place] = hash;
      this.#scores[place] = scoreIn(bytes, from);
    };
    for (let rank = 0; rank < entries.length; rank++) entries.read(rank, enter);
  }

  add({ member, score }: ScoredMember): void {
    this.#added.set(decodeLatin1(member), score);
  }

  /** Returns candidate scores for a member. If the set contains the member, its score is among them. */
  candidates(member: Uint8Array): number[] {
    this.entries.meter.spend(16 + Math.min(member.length, 64) + member.length / 8);
    const added = this.#added.get(decodeLatin1(member));
    if (added !== undefined) return [added];
    const found: number[] = [];
    const hash = hashOf(member, 0, member.length);
    for (let place = hash % this.#hashes.length; this.#hashes[place] !== 0; place = this.#after(place)) {
      if (this.#hashes[place] === hash) found.push(this.#scores[place]!);
    }
    return found;
  }

  #after(place: number): number {
    this.entries.meter.spend(1);
    return (place + 1) % this.#hashes.length;
  }
}

/** Returns a positive FNV-1a hash, with an extra mixing step so that similar names do not land in adjacent slots. */
export function hashOf(bytes: Uint8Array, from: number, to: number): number {
  let hash = 0x811c_9dc5 | 0;
  while (from < to) hash = Math.imul(hash ^ bytes[from++]!, 0x0100_0193);
  return Math.imul(hash ^ hash >>> 16, 0x85eb_ca6b) >>> 1 || 1;
}

const SCRATCH_BYTES = new Uint8Array(SCORE_BYTES);
const SCRATCH = new DataView(SCRATCH_BYTES.buffer);

/** Encodes a member and its score as one entry of a sorted set. */
export function encodeScored({ member, score }: ScoredMember): Uint8Array {
  const entry = new Uint8Array(SCORE_BYTES + member.length);
  SCRATCH.setFloat64(0, score);
  putBytes(entry, putBytes(entry, 0, SCRATCH_BYTES), member);
  return entry;
}

/** Returns the score of the sorted-set entry that starts at `from`. */
export function scoreIn(bytes: Uint8Array, from: number): number {
  for (let at = 0; at < SCORE_BYTES; at++) SCRATCH_BYTES[at] = bytes[from + at]!;
  return SCRATCH.getFloat64(0);
}

function decodeScored(bytes: Uint8Array, from: number, to: number): ScoredMember {
  return { member: bytes.subarray(from + SCORE_BYTES, to), score: scoreIn(bytes, from) };
}

/** Compares two members by score, then bytewise. It avoids subtracting scores, because Infinity - Infinity is NaN. */
export function compareScored(a: ScoredMember, b: ScoredMember): number {
  if (a.score < b.score) return -1;
  if (a.score > b.score) return 1;
  return compareBytes(a.member, b.member);
}

/** Returns the worst-case cost of sorting the entries, in work units: each comparison may read both entries in full. */
export function sortingUnits({ length, sizeBytes }: Entries): number {
  return (2 * length + sizeBytes / 16) * Math.log2(2 + length);
}

/** A Redis list, with its elements ordered from head to tail. */
export class RedisList {
  static readonly minBytes = 0;

  constructor(readonly entries: Entries) {}
}

/** The collection classes, keyed by the type names that the Redis TYPE command returns. */
export const COLLECTIONS = { hash: RedisHash, set: RedisSet, zset: RedisSortedSet, list: RedisList } as const;

export type CollectionOf<T extends keyof typeof COLLECTIONS> = InstanceType<typeof COLLECTIONS[T]>;
