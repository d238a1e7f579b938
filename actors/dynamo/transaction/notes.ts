/**
 * Notes: how a listing or an export shows each transaction wholly or not at all, although no store keeps old versions.
 *
 * The problem: such a reader visits its keys at different times. It reads `a`, a transfer from `a` to `b` commits, and
 * it reads `b`. It has now seen the money twice.
 *
 * The naive attempt: read everything again, and compare. That doubles every export, and one hot counter in the range
 * would keep the reader from ever finishing. Locking the range would stop the writers for as long as an export takes.
 *
 * The idea: a transaction stores an intent on a majority of each key's owners before it commits, and every read
 * resolves the intents that it meets. So each store notes the keys on which it stores an intent, in memory, and a
 * *mark* names a position in those notes. The reader takes marks, reads, and then asks what has been noted since:
 *
 *     reader                          transfer                    an owner of `a`
 *     takes a mark, 7
 *     reads a = 100                   stores both intents         notes `a`, as number 8
 *     reads b = 110                   has committed
 *     asks what follows mark 7                                    answers `a`, and the mark 8
 *     reads a = 90
 *     asks what follows mark 8                                    answers that nothing does
 *
 * Once a majority of the owners has nothing to report, each key was read after its last intent had been stored. So the
 * result has all of each transaction that had committed by then, and nothing of any other. `actors/kv/rereader.ts`
 * has this loop. If transactions keep it from ending, the reader pauses them (`pauses.ts`), which proves nothing.
 *
 * An intent may have been noted by its leader, but still be on its way to the other owners when the reader reads the
 * key. So a leader reports a mark or a note only after the prepares that it has in flight have ended. With up to
 * four owners, that suffices. With five or more, an export or `KEYS` can still miss an intent if its leader does not
 * answer their questions, and a read of its key misses both the leader and the witness that has noted it.
 *
 * The notes are bounded, and a restart loses them. A mark that a store does not know is a *gap*, which never counts as
 * "nothing has changed".
 *
 * Most pages need no question. Whatever a transaction leaves has a ballot, so the stores also note the keys that they
 * write with a ballot. If no owner has noted one in the page's range since before the page began, and no entry has an
 * intent, the page shows no part of any transaction that it could have missed.
 */

import { beginsWith, compareBytes, putU16, u16At } from "../../../storage/util/bytes.ts";
import { majorityOf } from "../atomic/reading.ts";
import type { NodeId } from "../object/ids.ts";
import type { TransactionAttempt } from "../object/intent.ts";
import type { Sibling, StoredObject } from "../object/object.ts";
import { readStoredKey } from "../object/stored_key.ts";

/** The keys about which a reader asks, in the form that clients use. */
export type NoteScope = {
  /** A key must begin with one of these. They lie within the prefixes that the reader's user may read. */
  readonly prefixes: readonly Uint8Array[];
  /** Default: all databases. */
  readonly database?: number;
  /** The lowest and the highest key. Default: no bound. */
  readonly low?: Uint8Array;
  readonly high?: Uint8Array;
};

export function isInScope({ prefixes, database, low, high }: NoteScope, storedKey: Uint8Array): boolean {
  const read = readStoredKey(storedKey);
  if (read === null) return false;
  if (database !== undefined && database !== (read.database ?? 0)) return false;
  if (low !== undefined && compareBytes(read.key, low) < 0) return false;
  if (high !== undefined && compareBytes(read.key, high) > 0) return false;
  return prefixes.some((prefix) => beginsWith(read.key, prefix));
}

/**
 * Marks an attempt that no reader can show in part: it writes only one key, or is a group of pipelined commands on one
 * key each. Such an attempt has an odd age, and all others have even ones. The age is stored in the intent, so the mark
 * also holds when the intent arrives by repair.
 */
export function asUnnoted(attempt: TransactionAttempt): TransactionAttempt {
  return { ...attempt, beganUs: attempt.beganUs - 1 };
}

/** Whether an object may show a part of a transaction. */
export function hasBallot({ siblings }: StoredObject): boolean {
  return siblings.some(({ ballot }) => ballot !== undefined);
}

/** Whether readers must learn that a store has written this object. */
export function hasNotedIntent({ siblings }: StoredObject): boolean {
  return siblings.some(isNotedIntent);
}

function isNotedIntent({ intent }: Sibling): boolean {
  return intent !== undefined && intent.attempt.beganUs % 2 === 0;
}

/** Whether the notes of `witnesses` include every intent that a majority of any of these lists has stored. */
export function areEnough(witnesses: ReadonlySet<NodeId>, ownerLists: Iterable<readonly NodeId[]>): boolean {
  return Iterator.from(ownerLists).every((owners) =>
    owners.filter((owner) => witnesses.has(owner)).length >= majorityOf(owners.length)
  );
}

/** No store keeps this many notes, and the marks of two starts are almost never this close. */
const MAX_MARK_DISTANCE = 2 ** 24;

/** Returns the earlier of two marks of one owner, or null, which stands for a gap, if it has restarted between them. */
export function earlierMark(a: number | null, b: number | null): number | null {
  return a === null || b === null || Math.abs(a - b) >= MAX_MARK_DISTANCE ? null : Math.min(a, b);
}

/** The notes that follow a mark. */
export type NotesSince = {
  /** Null if there is a gap. */
  readonly keys: readonly Uint8Array[] | null;
  /** The mark for the next question. */
  readonly mark: number;
};

/** The notes are kept and dropped in chunks of this size, which holds several of the longest keys. */
const CHUNK_BYTES = 16 * 1024;

/** Keys, each after its length in two bytes. `mark` is the position before the first of them. */
interface Chunk {
  readonly mark: number;
  readonly bytes: Uint8Array;
  sizeBytes: number;
}

/** The most recent notes of one kind. */
export class NoteLog {
  readonly #chunks: Chunk[] = [];

  /** @param mark the position after the last note. It begins at random, so that marks of other starts are unknown. */
  constructor(public mark: number, readonly maxBytes: number) {}

  add(key: Uint8Array): void {
    let chunk = this.#chunks.at(-1);
    if (chunk === undefined || chunk.sizeBytes + 2 + key.length > CHUNK_BYTES) {
      const isFull = this.#chunks.length * CHUNK_BYTES >= this.maxBytes;
      const bytes = isFull ? this.#chunks.shift()!.bytes : new Uint8Array(CHUNK_BYTES);
      chunk = { mark: this.mark, bytes, sizeBytes: 0 };
      this.#chunks.push(chunk);
    }
    chunk.bytes.set(key, putU16(chunk.bytes, chunk.sizeBytes, key.length));
    chunk.sizeBytes += 2 + key.length;
    this.mark++;
  }

  /** Returns the first `limit` wanted keys that were noted after the mark `since`. */
  read(since: number, isWanted: (key: Uint8Array) => boolean, limit: number): NotesSince {
    if (since === this.mark) return { keys: [], mark: since };
    const first = this.#chunks.findLastIndex(({ mark }) => mark <= since);
    if (first < 0 || since > this.mark) return { keys: null, mark: this.mark };
    const keys: Uint8Array[] = [];
    let mark = this.#chunks[first]!.mark;
    for (const { bytes, sizeBytes } of this.#chunks.slice(first)) {
      for (let at = 0; at < sizeBytes && keys.length < limit; mark++) {
        const start = at + 2;
        at = start + u16At(bytes, at);
        if (mark >= since && isWanted(bytes.subarray(start, at))) keys.push(bytes.slice(start, at));
      }
    }
    return { keys, mark };
  }
}
