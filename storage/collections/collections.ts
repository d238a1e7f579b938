/**
 * The four collections of Redis. Each is one value, and its content type says which collection it is.
 * `storage/FORMAT.md`, "Collections", has the layout of their entries.
 */

import { compareBytes, decodeLatin1, putBytes, putVarint, varintAt, varintBytes } from "../util/bytes.ts";
import { type Entries, type EntryReader, VIEW_UNITS } from "./entries.ts";

/** The work of making an entry. */
const ENCODE_UNITS = 48;

/** Fields with values, in the order of the fields' bytes. */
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

/** Returns an entry of a hash. */
export function encodeField(field: Uint8Array, value: Uint8Array): Uint8Array {
  const entry = new Uint8Array(varintBytes(field.length) + field.length + value.length);
  putBytes(entry, putBytes(entry, putVarint(entry, 0, field.length), field), value);
  return entry;
}

/** Returns where the field begins in the entry of a hash that begins at `from`. */
export function fieldAt(bytes: Uint8Array, from: number): number {
  return from + varintBytes(varintAt(bytes, from));
}

/** Like {@link fieldAt}, for the value. The field ends there. */
export function valueAt(bytes: Uint8Array, from: number): number {
  return fieldAt(bytes, from) + varintAt(bytes, from);
}

function fieldOf(entry: Uint8Array): Uint8Array {
  return entry.subarray(fieldAt(entry, 0), valueAt(entry, 0));
}

function valueOf(entry: Uint8Array): Uint8Array {
  return entry.subarray(valueAt(entry, 0));
}

/** Members in the order of their bytes. */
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

/** Like `compareBytes`, for a part of an entry. A search makes no views of entries, because that is slow. */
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

/** Pays for a binary search that may compare a name to its end at each step. */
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
/** After so many searches for a member, an index of all members is cheaper than further scans. */
const SCANS = 4;

/**
 * Members in the order of their scores, and then of their bytes.
 *
 * Redis keeps a second index, from members to scores. Here it would double the size of the value, and every command
 * pays for that size. A scan of the members costs less than the checksum of the value.
 */
export class RedisSortedSet {
  static readonly minBytes = SCORE_BYTES;
  #scans = 0;
  #scores: ScoreIndex | null = null;

  constructor(readonly entries: Entries) {}

  at(rank: number): ScoredMember {
    return this.entries.read(rank, decodeScored);
  }

  /** Returns the members from the rank `from` on, and before `to`. */
  slice(from = 0, to: number = this.entries.length): ScoredMember[] {
    const length = Math.max(0, to - from);
    this.entries.meter.spend(2 * VIEW_UNITS * length);
    return Array.from({ length }, (_, index) => this.at(from + index));
  }

  /** Returns the number of members for which `isBefore` holds. They must come before all others. */
  search(isBefore: (scored: ScoredMember) => boolean): number {
    return this.entries.search((bytes, from, to) => {
      this.entries.meter.spend(4 + (to - from >> 4));
      return isBefore(decodeScored(bytes, from, to));
    });
  }

  /** Returns -1 if the member does not exist. */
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

  /** Gives an empty set its members, which must be in order. */
  fill(members: readonly ScoredMember[]): void {
    for (const { member } of members) this.entries.meter.spend(2 * VIEW_UNITS + (member.length >> 4));
    this.entries.splice(0, 0, members.map(encodeScored));
    this.#scores = null;
  }

  /** Removes the members from the rank `from` on, and before `to`. */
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
 * Finds the scores that a member may have, during one step. It is a hash table with linear probing that keeps no
 * members, because a `Map` of the largest sorted set would take the whole work of a step.
 */
class ScoreIndex {
  /** Zero marks a free place. */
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

  /** If the set has the member, its score is one of these. */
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

/** FNV-1a, mixed once more because similar names would be neighbours. It is a positive integer. */
export function hashOf(bytes: Uint8Array, from: number, to: number): number {
  let hash = 0x811c_9dc5 | 0;
  while (from < to) hash = Math.imul(hash ^ bytes[from++]!, 0x0100_0193);
  return Math.imul(hash ^ hash >>> 16, 0x85eb_ca6b) >>> 1 || 1;
}

const SCRATCH_BYTES = new Uint8Array(SCORE_BYTES);
const SCRATCH = new DataView(SCRATCH_BYTES.buffer);

/** Returns an entry of a sorted set. */
export function encodeScored({ member, score }: ScoredMember): Uint8Array {
  const entry = new Uint8Array(SCORE_BYTES + member.length);
  SCRATCH.setFloat64(0, score);
  putBytes(entry, putBytes(entry, 0, SCRATCH_BYTES), member);
  return entry;
}

/** Returns the score in the entry of a sorted set that begins at `from`. */
export function scoreIn(bytes: Uint8Array, from: number): number {
  for (let at = 0; at < SCORE_BYTES; at++) SCRATCH_BYTES[at] = bytes[from + at]!;
  return SCRATCH.getFloat64(0);
}

function decodeScored(bytes: Uint8Array, from: number, to: number): ScoredMember {
  return { member: bytes.subarray(from + SCORE_BYTES, to), score: scoreIn(bytes, from) };
}

/** The order of a sorted set. It does not subtract scores, because the difference of two infinities is NaN. */
export function compareScored(a: ScoredMember, b: ScoredMember): number {
  if (a.score < b.score) return -1;
  if (a.score > b.score) return 1;
  return compareBytes(a.member, b.member);
}

/** The work of sorting entries. Each comparison may read two entries to their ends. */
export function sortingUnits({ length, sizeBytes }: Entries): number {
  return (2 * length + sizeBytes / 16) * Math.log2(2 + length);
}

/** Elements from the head to the tail. */
export class RedisList {
  static readonly minBytes = 0;

  constructor(readonly entries: Entries) {}
}

/** The collections, by the names that Redis's command TYPE gives them. */
export const COLLECTIONS = { hash: RedisHash, set: RedisSet, zset: RedisSortedSet, list: RedisList } as const;

export type CollectionOf<T extends keyof typeof COLLECTIONS> = InstanceType<typeof COLLECTIONS[T]>;
