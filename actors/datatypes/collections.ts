/**
 * The four collections of Redis. Each is one value, and its content type says which collection it is.
 * `storage/FORMAT.md`, "Collections", has the layout of their entries.
 */

import {
  compareBytes,
  decodeLatin1,
  putBytes,
  putVarint,
  varintAt,
  varintBytes,
} from "../../storage/util/bytes.ts";
import type { Entries } from "./entries.ts";

/** Fields with values, in the order of the fields' bytes. */
export class RedisHash {
  static readonly minBytes = 1;

  constructor(readonly entries: Entries) {}

  at(index: number): readonly [field: Uint8Array, value: Uint8Array] {
    const entry = this.entries.at(index);
    return [fieldOf(entry), valueOf(entry)];
  }

  all(): (readonly [field: Uint8Array, value: Uint8Array])[] {
    this.entries.meter.spend(8 * this.entries.length);
    return this.entries.slice().map((entry) => [fieldOf(entry), valueOf(entry)]);
  }

  get(field: Uint8Array): Uint8Array | null {
    const [index, isFound] = locate(this.entries, compareField, field);
    return isFound ? valueOf(this.entries.at(index)) : null;
  }

  /** Returns whether the field is new. */
  set(field: Uint8Array, value: Uint8Array): boolean {
    const [index, isFound] = locate(this.entries, compareField, field);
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

function fieldOf(entry: Uint8Array): Uint8Array {
  const sizeBytes = varintAt(entry, 0);
  return entry.subarray(varintBytes(sizeBytes), varintBytes(sizeBytes) + sizeBytes);
}

function valueOf(entry: Uint8Array): Uint8Array {
  const sizeBytes = varintAt(entry, 0);
  return entry.subarray(varintBytes(sizeBytes) + sizeBytes);
}

/** Members in the order of their bytes. */
export class RedisSet {
  static readonly minBytes = 0;

  constructor(readonly entries: Entries) {}

  has(member: Uint8Array): boolean {
    return locate(this.entries, compareBytes, member)[1];
  }

  /** Returns whether the member is new. */
  add(member: Uint8Array): boolean {
    const [index, isFound] = locate(this.entries, compareBytes, member);
    if (!isFound) this.entries.splice(index, 0, [member]);
    return !isFound;
  }

  /** Returns whether the member existed. */
  delete(member: Uint8Array): boolean {
    const [index, isFound] = locate(this.entries, compareBytes, member);
    this.entries.splice(index, Number(isFound));
    return isFound;
  }
}

/** Like `compareBytes`, for a part of an entry. A search makes no views of entries, because that is slow. */
function comparePart(entry: Uint8Array, from: number, sizeBytes: number, name: Uint8Array): number {
  const shorter = Math.min(sizeBytes, name.length);
  for (let at = 0; at < shorter; at++) {
    if (entry[from + at] !== name[at]) return entry[from + at]! - name[at]!;
  }
  return sizeBytes - name.length;
}

function compareField(entry: Uint8Array, field: Uint8Array): number {
  const sizeBytes = varintAt(entry, 0);
  return comparePart(entry, varintBytes(sizeBytes), sizeBytes, field);
}

/** Returns where a name is, or would be inserted, in entries that are sorted by `compare`. */
function locate(
  entries: Entries,
  compare: (entry: Uint8Array, name: Uint8Array) => number,
  name: Uint8Array,
): readonly [index: number, isFound: boolean] {
  entries.meter.spend(name.length >> 2); // a long name may be compared to its end, at each step of the search
  const index = entries.search((entry) => compare(entry, name) < 0);
  return [index, index < entries.length && compare(entries.at(index), name) === 0];
}

export interface ScoredMember {
  readonly member: Uint8Array;
  readonly score: number;
}

const SCORE_BYTES = 8;
/** After so many searches for a member, a map of all members is cheaper than further scans. */
const SCANS = 32;

/**
 * Members in the order of their scores, and then of their bytes.
 *
 * Redis keeps a second index, from members to scores. Here it would double the size of the value, and every command
 * pays for that size. A scan of the members costs less than the checksum of the value.
 */
export class RedisSortedSet {
  static readonly minBytes = SCORE_BYTES;
  #scans = 0;
  #scores: Map<string, number> | null = null;

  constructor(readonly entries: Entries) {}

  at(rank: number): ScoredMember {
    return decodeScored(this.entries.at(rank));
  }

  /** Returns the members from the rank `from` on, and before `to`. */
  slice(from?: number, to?: number): ScoredMember[] {
    return this.entries.slice(from, to).map(decodeScored);
  }

  /** Returns the number of members for which `isBefore` holds. They must come before all others. */
  search(isBefore: (scored: ScoredMember) => boolean): number {
    return this.entries.search((entry) => isBefore(decodeScored(entry)));
  }

  /** Returns -1 if the member does not exist. */
  rankOf(member: Uint8Array): number {
    if (++this.#scans <= SCANS) return this.entries.indexOf(member, SCORE_BYTES);
    this.#scores ??= new Map(this.slice().map((one) => [decodeLatin1(one.member), one.score]));
    const score = this.#scores.get(decodeLatin1(member));
    return score === undefined ? -1 : this.#placeOf({ member, score });
  }

  scoreOf(member: Uint8Array): number | null {
    const rank = this.rankOf(member);
    return rank < 0 ? null : this.at(rank).score;
  }

  /** Adds a member that the set does not have. The score must not be NaN. */
  insert(scored: ScoredMember): void {
    this.entries.splice(this.#placeOf(scored), 0, [encodeScored(scored)]);
    this.#scores?.set(decodeLatin1(scored.member), scored.score);
  }

  /** Gives an empty set its members, which must be in order. */
  fill(members: readonly ScoredMember[]): void {
    for (const { member } of members) this.entries.meter.spend(8 + (member.length >> 6));
    this.entries.splice(0, 0, members.map(encodeScored));
    this.#scores = null;
  }

  /** Removes the members from the rank `from` on, and before `to`. */
  remove(from: number, to: number = from + 1): void {
    const scores = this.#scores;
    if (scores !== null) {
      for (const { member } of this.slice(from, to)) {
        scores.delete(decodeLatin1(member));
      }
    }
    this.entries.splice(from, to - from);
  }

  #placeOf({ member, score }: ScoredMember): number {
    this.entries.meter.spend(member.length >> 2);
    return this.entries.search((entry) => {
      const other = scoreIn(entry);
      return other === score
        ? comparePart(entry, SCORE_BYTES, entry.length - SCORE_BYTES, member) < 0
        : other < score;
    });
  }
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

function scoreIn(entry: Uint8Array): number {
  for (let at = 0; at < SCORE_BYTES; at++) SCRATCH_BYTES[at] = entry[at]!;
  return SCRATCH.getFloat64(0);
}

function decodeScored(entry: Uint8Array): ScoredMember {
  return { member: entry.subarray(SCORE_BYTES), score: scoreIn(entry) };
}

/** The order of a sorted set. It does not subtract scores, because the difference of two infinities is NaN. */
export function compareScored(a: ScoredMember, b: ScoredMember): number {
  return a.score < b.score ? -1 : a.score > b.score ? 1 : compareBytes(a.member, b.member);
}

/** Elements from the head to the tail. */
export class RedisList {
  static readonly minBytes = 0;

  constructor(readonly entries: Entries) {}
}

/** The collections, by the names that Redis's command TYPE gives them. */
export const COLLECTIONS = { hash: RedisHash, set: RedisSet, zset: RedisSortedSet, list: RedisList } as const;

export type CollectionOf<T extends keyof typeof COLLECTIONS> = InstanceType<typeof COLLECTIONS[T]>;
