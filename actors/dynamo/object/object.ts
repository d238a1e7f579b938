/**
 * An object holds the current versions of one key. This module decides which of them are replaced by a new version.
 *
 * The problem: any node may accept a write, so two clients may write the same key without having seen each other's
 * write. Then both values must be kept, as siblings, until a client reads both and writes the key again. But if a
 * client has seen a value before it writes the key, the new value must replace the old one. Every replica must tell the
 * two cases apart from the versions alone, in whatever order they arrive. Wall clocks cannot do that: they would keep
 * only the last of two concurrent writes.
 *
 * A naive attempt: give each value a version vector. This is the vector that the writer had read, but with a new number
 * for the server that accepts the write (Dynamo, section 4.4). Clients A and B have read nothing, and both write at
 * server s. A's value gets {s: 1}. If B's value gets {s: 2}, it replaces A's value, which B never saw. If both values
 * are kept under {s: 2}, a client that has seen only one of them cannot say which one. So no write may replace them,
 * and siblings pile up (Riak's sibling explosion). One number per server cannot express "2, but not 1".
 *
 * The idea: dotted version vectors (Preguiça, Baquero, Almeida, Fonte, Gonçalves 2010, "Dotted Version Vectors:
 * Efficient Causality Tracking for Distributed Key-Value Stores"; Almeida et al. 2014, "Scalable and Accurate Causality
 * Tracking for Eventually Consistent Stores", section 5). Each value is named by a dot of its own: (s, 2) is the second
 * version that server s created. The object has one version vector, its vector, which covers all dots that the object
 * knows about. If the vector covers a dot, but no sibling has that dot, the value with that dot was replaced. So
 *  - a write with a context replaces exactly the siblings whose dots the context covers ({@link createVersion});
 *  - a merge keeps a sibling if the other side has it too, or if the other side's vector does not cover it
 *    (`merge.ts`).
 * The siblings are then exactly the concurrent writes, and the vector has one entry per server.
 *
 * The gap rule: a vector entry (s, 2) also says that the replica knows what became of version (s, 1). So a replica that
 * holds dot (s, n) of a key must also hold every earlier version of s for that key, or know that it was replaced.
 * Therefore a coordinator merges a write into its own object first, and sends the whole merged object. For the same
 * reason a server that may have forgotten which dots it issued must take a new writer id (`dots.ts`). Otherwise the
 * vectors of other replicas would already cover its new dots, and its writes would vanish at the first merge.
 * `object_history_test.ts` breaks each of these rules on purpose, and shows that siblings go missing.
 *
 * Deletes: a delete creates a tombstone, which is a version like any other. Without it, replicas could not tell that
 * the old value was replaced.
 *
 * Overwrites: among concurrent `set`s and `delete`s, the latest hides the others (`winner.ts`). The hidden ones must
 * not reappear when the latest is removed. So a write that replaces the latest one also removes those that it hides. An
 * older overwrite may also still be in flight, for example as a hint. So a delete with a context takes the place of the
 * overwrite that it deletes: its tombstone gets the overwrite flag, and a time just before that of the overwrite. It
 * then hides the earlier overwrites, but no later write, and no atomic change that has inherited the overwrite's time.
 *
 * Re-sent writes: if a coordinator does not answer, the sender cannot know whether it has created a version. So the
 * sender makes another attempt with the same request id, and one write could become two siblings. To prevent that, only
 * the first attempt gets a dot of the store. A re-sent attempt gets the dot (request id, number of the attempt). This
 * entry of the vector is the retry marker. It replaces all earlier attempts:
 *  - earlier re-sent attempts, because their dots have the same writer and a lower number;
 *  - the first attempt, because a sibling is dropped if its request id has a marker ({@link isAbandoned}).
 * A marker is forgotten like every other vector entry (`pruning.ts`). The marker alone does not keep a `set` from
 * losing writes: `actors/dynamo/quorum/attempts.ts` explains why each attempt also has a lease.
 *
 * Rewrites: a linearizable read may make a leader write an atomic change again, under a new dot
 * (`actors/dynamo/atomic/draft.ts`). A plain write that replaces the change at the same time does not cover that dot,
 * so the old value would come back. Therefore a plain write on a key with changes repeats its context in the vector,
 * under separate writer ids. These entries are rewrite markers: a merge drops each rewrite whose original they cover.
 * They are forgotten like retry markers. An atomic write that finds nothing to do also rewrites the value of a plain
 * write, so a delete with a context always leaves markers. A `put` does not, because they would double the vector of
 * every key, and readers see the old value beside the new one as a conflict.
 */

import { assert } from "../../../storage/util/assert.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import {
  compareDots,
  counterOf,
  covers,
  descends,
  type Dot,
  EMPTY_VECTOR,
  join,
  type VersionVector,
  withDot,
} from "./version_vector.ts";
import type { CausalContext } from "./context.ts";
import { type RequestId, REWRITE_MARKER_PREFIX, STORE_PREFIX } from "./ids.ts";
import type { Intent } from "./intent.ts";
import {
  BALLOT_BYTES,
  INTENT_BYTES,
  OBJECT_BYTES,
  SIBLING_BYTES,
  TIME_BYTES,
  VECTOR_ENTRY_BYTES,
  WRITE_TIME_BYTES,
} from "./layout.ts";
import {
  type ChangeBallot,
  chooseWinner,
  findLastOverwrite,
  hasLostTo,
  isPlainOverwrite,
  type WriteTime,
  writeTimeOf,
} from "./winner.ts";

/** One version of a key. Its unique id is `dot`: on all replicas, versions with the same id have the same value. */
export interface Sibling {
  /** The id of the version. */
  readonly dot: Dot;
  /** The id of the client write that created the version. */
  readonly requestId: RequestId;
  /** Whether the version is a delete. */
  readonly tombstone: boolean;
  /** The value; empty for a tombstone. */
  readonly value: Uint8Array;
  /** CRC-32C of `value`, as the writer calculated it; 0 for a tombstone. */
  readonly crc32c: number;
  /**
   * When the version was created, in milliseconds since the Unix epoch, by the cluster's clock. The time is raised if
   * necessary, so that it is later than every version of the key that the coordinator knew, except that very frequent
   * `set`s may share a time (see `chooseWriteMs`). It helps to decide the winner (`winner.ts`). If a delete with a
   * context removes an overwrite, its tombstone takes a time just before the overwrite's (see
   * `findDeletedOverwrite`). A rewrite keeps the time of its original.
   */
  readonly wallMs: number;
  /** When the value expires, if ever: milliseconds since the Unix epoch, by the time that the members agree on. */
  readonly expiresMs?: number;
  /** The media type of the value, as its writer gave it. */
  readonly contentType?: string;
  /**
   * Set if the write was meant to replace all values of the key, as `set` and `delete` are. An atomic change that
   * inherits the write time of a version also inherits this flag.
   */
  readonly isOverwrite?: true;
  /** Set on an atomic change if the leader kept the key's other values as siblings (`winner.ts`). */
  readonly keepsSiblings?: true;
  /**
   * The write time of an atomic change that depends on what it read (`winner.ts`). Absent if the version has a write
   * time of its own.
   */
  readonly inherited?: WriteTime;
  /** Orders an atomic change among all changes of its partition. Plain (non-atomic) writes have no ballot. */
  readonly ballot?: ChangeBallot;
  /**
   * Set if this atomic change only writes an earlier version again, with no effect that clients can see. Holds the id
   * of that earlier version.
   */
  readonly rewriteOf?: Dot;
  /** Set if the sibling is not a version yet, but the intent of a transaction (`intent.ts`). It then has a ballot. */
  readonly intent?: Intent;
}

/** A sibling that is being built. Assigning its optional fields is much faster than spreading them. */
export type NewSibling = { -readonly [Field in keyof Sibling]: Sibling[Field] };

/** Everything that a replica knows about one key. */
export interface StoredObject {
  /** The version vector of the object. It includes all siblings, and all versions that are known to be replaced. */
  readonly vector: VersionVector;
  /** The current versions of the key, sorted by {@link Sibling.dot}. If the list is empty, the key is deleted. */
  readonly siblings: readonly Sibling[];
}

/** A client write, as input to {@link createVersion}. `dot` is the store's next id, and must be unused. */
export interface Write extends Pick<Sibling, "dot" | "requestId" | "crc32c" | "wallMs"> {
  /** The attempt number of the write. 0 or absent means that no earlier attempt can have created a version. */
  readonly attempt?: number | undefined;
  /** The versions that the writer had seen, as a version vector. The write replaces these versions. */
  readonly context: VersionVector;
  /** The writer's own last write to the key. The writer has seen it, although `context` may not include it. */
  readonly own?: Dot | undefined;
  /**
   * Set only for an overwrite ({@link Sibling.isOverwrite}): the latest creation time found by the read that preceded
   * the write, or 0. The new version normally gets a later time (see `chooseWriteMs`).
   */
  readonly afterMs?: number | undefined;
  /** The value, or null to delete the key. The value is not copied. */
  readonly value: Uint8Array | null;
  /** See {@link Sibling.expiresMs}. */
  readonly expiresMs?: number | undefined;
  /** See {@link Sibling.contentType}. */
  readonly contentType?: string | undefined;
  /**
   * Whether the write imports a sibling. Imports have higher limits, so that an object that grew through merges can be
   * imported.
   */
  readonly isImport?: boolean | undefined;
}

/** The result of {@link createVersion}: the key's new object, and the id of the new version in it. */
export type VersionOutcome =
  | { readonly ok: true; readonly object: StoredObject; readonly dot: Dot }
  | {
    readonly ok: false;
    readonly code: "too-many-siblings" | "too-large" | "future-dot" | "superseded" | "internal";
    readonly message: string;
  };

/**
 * While a key's newest write time is ahead of the clock by an amount in this range, further `set`s reuse that time
 * instead of raising it (see `chooseWriteMs`). The width of the range allows for clock skew.
 */
const FLOOD_LEAD = { minMs: 100, maxMs: 250 };

const NO_BYTES = new Uint8Array(0);
/** The object of a key that does not exist. */
export const NOTHING: StoredObject = { vector: EMPTY_VECTOR, siblings: [] };

/**
 * Creates a version from a client write and adds it to `local`, the object that the replica holds (null if it holds
 * none). The new version replaces the siblings that the client had seen, according to the context of the write.
 *
 * The limits are enforced when a version is created, never in a merge. They refuse a write only if it
 * increases the number of siblings, the number of vector entries or the size of the object, and the result
 * exceeds the limit. So clients can still make a large object smaller.
 *
 * The error `future-dot` means that the object or the context already includes the new dot. The store has
 * then forgotten which dots it has used (`tests/FAULTS.md`, item 26, Riak's kv679), and must take a new writer id. The
 * error `superseded` means that this attempt or a later one has already created a version.
 *
 * @example
 * ```ts
 * import { createVersion } from "./object.ts";
 * import { crc32c } from "../../../storage/util/crc32c.ts";
 * import { assert } from "@std/assert";
 *
 * const write = (n: number) => {
 *   const value = Uint8Array.of(n);
 *   const dot = { writerId: "a", counter: n };
 *   return { context: [], value, crc32c: crc32c(value), requestId: `${n}`.padStart(32, "0"), wallMs: 0, dot };
 * };
 * const first = createVersion(null, write(1));
 * if (!first.ok) throw new Error(first.message);
 * const second = createVersion(first.object, write(2)); // no context: concurrent
 * if (!second.ok) throw new Error(second.message);
 * assert(second.object.siblings.length === 2);
 * const third = createVersion(second.object, { ...write(3), context: second.object.vector });
 * assert(third.ok && third.object.siblings.length === 1);
 * ```
 */
export function createVersion(local: StoredObject | null, write: Write): VersionOutcome {
  const held = local ?? NOTHING;
  const { siblings } = held;
  const known = join(held.vector, write.context);
  if (covers(known, write.dot)) {
    const { counter, writerId } = write.dot;
    const message = `the store has used the version number ${counter} of writer ${writerId} before`;
    return { ok: false, code: "future-dot", message };
  }
  if (isSuperseded(write, known, siblings)) {
    const message = "this attempt of the write, or a later one, has already created a version";
    return { ok: false, code: "superseded", message };
  }
  const named = nameAttempt(write, known);
  const wallMs = chooseWriteMs(held, named);
  const { dot } = named;
  const vector = withRewriteMarkers(withDot(known, dot), write, siblings);
  assert(!covers(held.vector, dot), "a new version has a dot that the object already knows");
  assert(descends(vector, held.vector), "a write makes the object forget versions");
  const seen: CausalContext = write.own === undefined
    ? { vector: write.context }
    : { vector: write.context, own: write.own };
  const isOverwrite = write.afterMs !== undefined;
  // An overwrite is newer than all versions on this replica, so it drops the earlier overwrites instead of hiding them.
  const replaced = siblings.filter((sibling) =>
    hasSeen(seen, sibling) || sibling.dot.writerId === write.requestId || isAbandoned(vector, sibling) ||
    (isOverwrite && isPlainOverwrite(sibling))
  );
  const gone = withLosers(replaced, siblings);
  const deleted = findDeletedOverwrite(write, replaced, siblings);
  const version = deleted === undefined
    ? buildVersion(named, wallMs, isOverwrite)
    : buildVersion(named, lastMsBefore(writeTimeOf(deleted), dot), true);
  const object: StoredObject = {
    vector,
    siblings: gone.length === siblings.length
      ? [version]
      : [...siblings.filter((sibling) => !gone.includes(sibling)), version].sort((a, b) =>
        compareDots(a.dot, b.dot)
      ),
  };
  return checkLimits(held, object, write.value === null, write.isImport) ?? { ok: true, object, dot };
}

/**
 * Returns the write time of a new version. Even if the clock is slow, the time is later than the versions that this
 * replica holds and the versions that the writer has read.
 *
 * Times are whole milliseconds, so a key with over 1,000 `set`s per second would run ahead of the clock and beat sloppy
 * writes that are made much later. Therefore, once a key is slightly ahead, a `set` reuses the time of the `set`s that
 * it replaces, and the key's time advances only with the clock. A key can be far ahead only because of a wrong clock,
 * and in that case the times must keep increasing.
 */
function chooseWriteMs({ siblings }: StoredObject, { wallMs, afterMs }: Write): number {
  const newestMs = Math.max(newestWriteMs(siblings), afterMs ?? -1);
  const aheadMs = newestMs - wallMs;
  const isFlooded = aheadMs >= FLOOD_LEAD.minMs && aheadMs < FLOOD_LEAD.maxMs && afterMs !== undefined &&
    siblings.length > 0 && siblings.every(isPlainOverwrite);
  if (isFlooded) return newestMs;
  return Math.min(Number.MAX_SAFE_INTEGER, Math.max(0, Math.trunc(wallMs), newestMs + 1));
}

/** Returns the latest time at which a version with this dot is older than `time`. */
function lastMsBefore(time: WriteTime, dot: Dot): number {
  return compareDots(dot, time.dot) < 0 ? time.wallMs : Math.max(0, time.wallMs - 1);
}

/**
 * Returns `replaced`, the siblings that a write replaces, plus the siblings that an overwrite in `replaced` hides.
 * These would otherwise become visible again.
 */
export function withLosers(replaced: readonly Sibling[], siblings: readonly Sibling[]): readonly Sibling[] {
  if (replaced.length === siblings.length) return replaced;
  const overwrite = findLastOverwrite(siblings);
  if (overwrite === undefined || !replaced.includes(overwrite)) return replaced;
  return siblings.filter((sibling) => replaced.includes(sibling) || hasLostTo(sibling, overwrite));
}

/**
 * For a delete with a context, returns the overwrite that it deletes; the tombstone takes that overwrite's place.
 * Returns undefined if the deleted value came from an atomic change: the tombstone then keeps its own time,
 * because it must beat further changes of that value.
 */
export function findDeletedOverwrite(
  write: Write,
  replaced: readonly Sibling[],
  siblings: readonly Sibling[],
): Sibling | undefined {
  if (!isDeleteWithContext(write)) return undefined;
  const overwrite = findLastOverwrite(siblings);
  if (overwrite === undefined || replaced.some(isChangedValue)) return undefined;
  return overwrite === chooseWinner(replaced) ? overwrite : undefined;
}

/**
 * Whether a sibling must be dropped because of a marker in the version vector. A retry marker drops the first attempt
 * of a re-sent write. A rewrite marker drops the rewrite of a value that a plain write has replaced.
 */
export function isAbandoned(
  vector: VersionVector,
  { dot, requestId, rewriteOf, tombstone }: Sibling,
): boolean {
  if (rewriteOf !== undefined) return !tombstone && covers(vector, rewriteMarkerOf(rewriteOf));
  return requestId !== dot.writerId && counterOf(vector, requestId) > 0;
}

function rewriteMarkerOf({ writerId, counter }: Dot): Dot {
  return { writerId: REWRITE_MARKER_PREFIX + writerId.slice(STORE_PREFIX.length), counter };
}

/**
 * Adds the rewrite markers (see the module comment) for a plain write, if one of the key's `siblings` is a value
 * written by an atomic change, or if the write deletes a value with a context. Adds none if the vector would become too
 * long. The old value may then remain as a sibling, but no data is lost.
 */
export function withRewriteMarkers(
  vector: VersionVector,
  write: Write,
  siblings: readonly Sibling[],
): VersionVector {
  const { context } = write;
  const deletesValue = isDeleteWithContext(write) && siblings.some(({ tombstone }) => !tombstone);
  if (!deletesValue && !siblings.some(isChangedValue)) return vector;
  if (vector.length + context.length > LIMITS.markedVectorEntries) return vector;
  // Mark the originals of rewrites explicitly, because garbage collection may have removed their writers from the
  // vector, and therefore from the context.
  const originals = siblings.filter((sibling) => isChangedValue(sibling) && covers(context, sibling.dot)).map(
    originOf,
  );
  return [...context, ...originals].filter(({ writerId }) => writerId.startsWith(STORE_PREFIX))
    .reduce((marked, dot) => join(marked, [rewriteMarkerOf(dot)]), vector);
}

function isDeleteWithContext({ value, afterMs }: Write): boolean {
  return value === null && afterMs === undefined;
}

function isChangedValue({ ballot, tombstone }: Sibling): boolean {
  return ballot !== undefined && !tombstone;
}

/** Whether this attempt of a write, or a later one, has already created a version. */
function isSuperseded(
  { requestId, attempt = 0 }: Write,
  known: VersionVector,
  siblings: readonly Sibling[],
): boolean {
  if (counterOf(known, requestId) >= Math.max(1, attempt)) return true;
  return attempt === 0 && siblings.some((sibling) => sibling.requestId === requestId);
}

/**
 * Gives a re-sent write the dot (request id, attempt number), which serves as its retry marker. If the vector has no
 * room for more markers, the attempt is treated as a separate write under the store's writer id. An earlier attempt may
 * then remain as a sibling, but no data is lost.
 */
function nameAttempt(write: Write, known: VersionVector): Write {
  const { requestId, attempt = 0, dot } = write;
  if (attempt === 0) return write;
  if (known.length >= LIMITS.markedVectorEntries) return { ...write, requestId: dot.writerId };
  return { ...write, dot: { writerId: requestId, counter: attempt } };
}

/** Builds a version with the creation time `wallMs` and no ballot. Undefined fields are left out. */
export function buildVersion(
  { dot, requestId, value, crc32c, expiresMs, contentType }: Omit<Write, "context" | "wallMs">,
  wallMs: number,
  isOverwrite: boolean,
): NewSibling {
  const version: NewSibling = {
    dot,
    requestId,
    tombstone: value === null,
    value: value ?? NO_BYTES,
    crc32c,
    wallMs,
  };
  if (expiresMs !== undefined) version.expiresMs = Math.max(0, Math.trunc(expiresMs));
  if (contentType !== undefined) version.contentType = contentType;
  if (isOverwrite) version.isOverwrite = true;
  return version;
}

/** Whether a client has seen this sibling, or the version of which it is a rewrite. */
export function hasSeen(seen: CausalContext, { dot, rewriteOf }: Sibling): boolean {
  return includesDot(seen, dot) || (rewriteOf !== undefined && includesDot(seen, rewriteOf));
}

/** The id of the version that first had this sibling's value. It differs from the sibling's own id for a rewrite. */
export function originOf({ dot, rewriteOf }: Sibling): Dot {
  return rewriteOf ?? dot;
}

function includesDot({ vector, own }: CausalContext, dot: Dot): boolean {
  return covers(vector, dot) || (own !== undefined && compareDots(dot, own) === 0);
}

/** Returns what a client has seen after its write: the versions in `before`, and the new version `own`. */
export function seenAfter(
  object: StoredObject,
  before: CausalContext,
  own: Dot,
  isDelete = false,
): CausalContext {
  const seen = object.siblings.length === 1 ? { vector: object.vector } : { vector: before.vector, own };
  return isDelete ? { ...seen, isAbsent: true } : seen;
}

/** Returns the object with a tombstone in place of each value, for readers that need only the versions. */
export function withoutValues(object: StoredObject): StoredObject {
  const siblings = object.siblings.map((sibling) => ({
    ...sibling,
    tombstone: true,
    value: NO_BYTES,
    crc32c: 0,
  }));
  return { ...object, siblings };
}

/** The creation time of the newest sibling; -1 if there is none. */
export function newestWriteMs(siblings: readonly Sibling[]): number {
  let newest = -1;
  for (const { wallMs } of siblings) newest = Math.max(newest, wallMs);
  return newest;
}

/**
 * Returns an error if a write grows the object beyond a limit, else null. A delete may exceed the limit on bytes, so
 * that a client can always remove a value.
 */
export function checkLimits(
  before: StoredObject,
  after: StoredObject,
  isDelete: boolean,
  isImport = false,
): VersionOutcome | null {
  const maxSiblings = isImport ? LIMITS.importedSiblings : LIMITS.siblings;
  const maxBytes = isImport ? LIMITS.importedObjectBytes : LIMITS.objectBytes;
  const siblings = after.siblings.length;
  if (siblings > maxSiblings && siblings > before.siblings.length) {
    const message =
      `the key has reached its limit of ${maxSiblings} siblings: read it, and write with its context`;
    return { ok: false, code: "too-many-siblings", message };
  }
  const entries = after.vector.length;
  if (entries > LIMITS.newVectorEntries && entries > before.vector.length) {
    // Reserve some vector entries for the stores. Otherwise a forged context could fill the vector and make the key
    // unwritable.
    const addsOnlyWriter = entries === before.vector.length + 1 &&
      after.siblings.some(({ dot }) => counterOf(before.vector, dot.writerId) === 0);
    const maxEntries = addsOnlyWriter ? LIMITS.ownVectorEntries : LIMITS.newVectorEntries;
    const message = `the version vector would have ${entries} entries, but the limit is ${maxEntries}`;
    if (entries > maxEntries) return { ok: false, code: "too-large", message };
  }
  const size = sizeBytes(after);
  if (!isDelete && size > maxBytes && size > sizeBytes(before)) {
    const message = `the key's siblings would take ${size} bytes together, but the limit is ${maxBytes}`;
    return { ok: false, code: "too-large", message };
  }
  return null;
}

/** One current value of a key, as a reader gets it. */
export interface SiblingValue {
  /** The value. */
  readonly value: Uint8Array;
  /** See {@link Sibling.crc32c}. */
  readonly crc32c: number;
  /** When the value was written or last changed, in milliseconds since the Unix epoch, by the cluster's clock. */
  readonly writtenMs: number;
  /** See {@link Sibling.expiresMs}. */
  readonly expiresMs?: number;
  /** See {@link Sibling.contentType}. */
  readonly contentType?: string;
}

/** Returns the value of a sibling for a reader. */
export function valueOf(sibling: Sibling): SiblingValue {
  const { value, crc32c, expiresMs, contentType } = sibling;
  return {
    value,
    crc32c,
    writtenMs: sibling.wallMs,
    ...(expiresMs !== undefined && { expiresMs }),
    ...(contentType !== undefined && { contentType }),
  };
}

/** Whether a text can be the content type of a value: 1 to 255 printable characters of ASCII. */
export function isContentType(text: string): boolean {
  return /^[ -~]{1,255}$/.test(text);
}

/** Whether every value still matches the CRC-32C that its writer calculated. */
export function verifyValues(object: StoredObject): boolean {
  for (const sibling of object.siblings) if (crc32c(sibling.value) !== sibling.crc32c) return false;
  return true;
}

/** The size of the object's encoding (`codec.ts`) in bytes. */
export function sizeBytes(object: StoredObject): number {
  let size = OBJECT_BYTES + VECTOR_ENTRY_BYTES * object.vector.length;
  for (const { value, expiresMs, contentType, inherited, ballot, rewriteOf, intent } of object.siblings) {
    size += SIBLING_BYTES + value.length;
    if (expiresMs !== undefined) size += TIME_BYTES;
    if (intent !== undefined) {
      size += INTENT_BYTES + (contentType?.length ?? 0) + VECTOR_ENTRY_BYTES * intent.replaces.length;
    } else if (contentType !== undefined) size += 1 + contentType.length;
    if (inherited !== undefined) size += WRITE_TIME_BYTES;
    if (ballot !== undefined) size += BALLOT_BYTES;
    if (rewriteOf !== undefined) size += VECTOR_ENTRY_BYTES;
  }
  return size;
}
