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
 * version that server s created. The object has one version vector, its clock, which covers all dots that the object
 * knows about. If the clock covers a dot, but no sibling has that dot, the value with that dot was replaced. So
 *  - a write with a context replaces exactly the siblings whose dots the context covers ({@link createVersion});
 *  - a merge keeps a sibling if the other side has it too, or if the other side's clock does not cover it
 *    (`merge.ts`).
 * The siblings are then exactly the concurrent writes, and the clock has one entry per server.
 *
 * The gap rule: a clock entry (s, 2) also says that the replica knows what became of version (s, 1). So a replica that
 * holds dot (s, n) of a key must also hold every earlier version of s for that key, or know that it was replaced.
 * Therefore a coordinator merges a write into its own object first, and sends the whole merged object. For the same
 * reason a server that may have forgotten which dots it issued must take a new actor id (`dots.ts`). Otherwise the
 * clocks of other replicas would already cover its new dots, and its writes would vanish at the first merge.
 * `object_history_test.ts` breaks each of these rules on purpose, and shows that siblings go missing.
 *
 * Deletes: a delete creates a tombstone, which is a version like any other. Without it, replicas could not tell that
 * the old value was replaced.
 *
 * Retries: if a coordinator does not answer, the client sends the write to another coordinator with the same request
 * id. So one write may get two dots. Therefore each sibling carries its request id, and the object has a list of the
 * request ids of replaced writes:
 *  - Siblings with the same request id are merged into one, which has all their dots and is named by the smallest. A
 *    new write replaces this sibling if its writer has seen any of the dots, because a replica may know only one.
 *  - A sibling whose request id is in the list is a late retry of a replaced write, and is removed.
 * The list belongs to the object, not to the sibling that replaced the writes, because that sibling may itself be
 * replaced before it has reached all replicas.
 *
 * The list has a maximum length (`LIMITS.replacedRequests`), and is removed when no node has an older copy of the
 * object (`history.ts`). If a retry arrives after its id was removed from the list, its value becomes a sibling. So
 * clients may see an old value again, but no value is lost.
 *
 * Known fault: these rules assume that all attempts of a write have the same context. But each attempt of a `set` reads
 * a new one. So two writes can replace each other, and then both are removed (`object_test.ts`, "known fault").
 */

import { crc32c } from "../runtime/crc32c.ts";
import { LIMITS } from "../runtime/limits.ts";
import { type Clock, compareDots, covers, type Dot, EMPTY_CLOCK, join, withDot } from "./version_vector.ts";
import type { Seen } from "./context.ts";
import type { RequestId } from "./ids.ts";
import { ALSO_BYTES, CLOCK_ENTRY_BYTES, OBJECT_BYTES, SIBLING_BYTES, TIME_BYTES } from "./layout.ts";
import { has, newestMs, NONE, type Replaced, withWrites } from "./replaced.ts";
import { ageOf, countedVersionOf, hasTally, seenTally, versionOf } from "./tally.ts";

/** One version of a key. Its unique id is `dot`: on all replicas, versions with the same id have the same value. */
export interface Sibling {
  /** The id of the version. If retries of the write created several ids, this is the smallest one. */
  readonly dot: Dot;
  /** More ids of this version, sorted. Only present if its write was retried, and several attempts each got an id. */
  readonly also?: readonly Dot[];
  /** The id of the client write that created the version. */
  readonly requestId: RequestId;
  /** Whether the version is a delete. */
  readonly tombstone: boolean;
  /** The value; empty for a tombstone. */
  readonly value: Uint8Array;
  /** CRC-32C of `value`, as the writer calculated it; 0 for a tombstone. */
  readonly crc32c: number;
  /**
   * When the version was created, in milliseconds since the Unix epoch, by the coordinator's wall clock. The time is
   * raised if necessary, so that it is later than every version of the key that the coordinator knew. The policy
   * `last-write-wins` uses it to pick the newest value. It also orders the list of replaced writes.
   */
  readonly wallMs: number;
  /** When the value expires, if ever: milliseconds since the Unix epoch, by the time that the members agree on. */
  readonly expiresMs?: number;
  /** The media type of the value, as its writer gave it. */
  readonly contentType?: string;
  /** When the value was first written. Only set if this version just changed the expiry or deleted an expired value. */
  readonly ageMs?: number;
  /** The increments that are added to the value of a counter, as `tally_codec.ts` encodes them. */
  readonly tally?: Uint8Array;
}

/** Everything that a replica knows about one key. */
export interface StoredObject {
  /** The version vector of the object. It includes all siblings, and all versions that are known to be replaced. */
  readonly clock: Clock;
  /** The current versions of the key, sorted by version id ({@link Sibling.dot}). There is at least one. */
  readonly siblings: readonly Sibling[];
  /** Lists the client writes that were overwritten, to recognise their late retries. Only the newest are kept. */
  readonly replaced: Replaced;
}

/** A client write, as input to {@link createVersion}. `dot` is the id for the new version, and must be unused. */
export interface Write extends Pick<Sibling, "dot" | "requestId" | "crc32c" | "wallMs"> {
  /** The versions that the writer had seen, as a version vector. The write replaces these versions. */
  readonly context: Clock;
  /** The writer's own last write to the key. The writer has seen it, although `context` may not include it. */
  readonly own?: Dot | undefined;
  /** For a counter, the encoded increments that the writer had seen. This write removes them from the counter's sum. */
  readonly tally?: Uint8Array | undefined;
  /** The value, or null to delete the key. The value is not copied. */
  readonly value: Uint8Array | null;
  /** See {@link Sibling.expiresMs}. */
  readonly expiresMs?: number | undefined;
  /** See {@link Sibling.contentType}. */
  readonly contentType?: string | undefined;
  /**
   * The original write time of the stored value, in milliseconds since the Unix epoch. Only set if this write changes a
   * value's expiry time or deletes an expired value. The new version keeps the original time, so it loses against a
   * concurrent write of a new value. An expiry change of a counter ignores `value`.
   */
  readonly ageMs?: number | undefined;
  /**
   * Whether this write is an increment: `value` is the amount to add, as decimal text. An increment ignores `context`,
   * and replaces exactly the versions that the replica holds.
   */
  readonly adds?: boolean | undefined;
  /** The current time, as the cluster's members agree on it. Used to check whether a counter has expired. */
  readonly nowMs?: number | undefined;
}

/** The result of {@link createVersion}. `applied` is false if the write changed nothing and created no version. */
export type VersionOutcome =
  | { readonly ok: true; readonly applied: boolean; readonly object: StoredObject }
  | {
    readonly ok: false;
    readonly code: "too-many-siblings" | "too-large" | "future-dot" | "not-a-number";
    readonly message: string;
  };

const NO_BYTES = new Uint8Array(0);
/** The object of a key that does not exist. */
const NOTHING: StoredObject = { clock: EMPTY_CLOCK, siblings: [], replaced: NONE };

/**
 * Creates a version from a client write and adds it to `local`, the object that the replica holds (null if it holds
 * none). The new version replaces the siblings that the client had seen, according to the context of the write.
 *
 * Only this function enforces the limits. It refuses a write only if the write increases the number of siblings, the
 * number of clock entries or the size of the object, and the result exceeds the limit. So clients can still make a
 * large object smaller. The error `future-dot` means that the object or the context already includes the new dot. The
 * store has then forgotten which dots it has used (FAULTS 26, Riak's kv679), and must take a new actor id.
 *
 * @example
 * ```ts
 * import { createVersion } from "./object.ts";
 * import { crc32c } from "../runtime/crc32c.ts";
 * import { assert } from "@std/assert";
 *
 * const write = (n: number) => {
 *   const value = Uint8Array.of(n);
 *   const dot = { actor: "a", counter: n };
 *   return { context: [], value, crc32c: crc32c(value), requestId: `${n}`.padStart(32, "0"), wallMs: 0, dot };
 * };
 * const one = createVersion(null, write(1));
 * if (!one.ok) throw new Error(one.message);
 * const two = createVersion(one.object, write(2)); // no context: concurrent
 * if (!two.ok) throw new Error(two.message);
 * assert(two.object.siblings.length === 2);
 * const three = createVersion(two.object, { ...write(3), context: two.object.clock });
 * assert(three.ok && three.object.siblings.length === 1);
 * ```
 */
export function createVersion(local: StoredObject | null, write: Write): VersionOutcome {
  const { clock, siblings, replaced } = local ?? NOTHING;
  const { dot } = write;
  if (local !== null && knows(local, write.requestId)) return { ok: true, applied: false, object: local };
  // A counter's new version copies the increments of the versions that it replaces. So it may replace only versions
  // that this replica holds. Replacing a version that is stored elsewhere would lose that version's increments.
  const isCount = write.adds ||
    write.ageMs !== undefined && write.value !== null && siblings.some(hasTally);
  const { context, own }: Pick<Write, "context" | "own"> = isCount ? { context: clock } : write;
  const seen: Seen = own === undefined ? { clock: context } : { clock: context, own };
  if (covers(clock, dot) || covers(context, dot)) {
    const message = `the store has used the version number ${dot.counter} of actor ${dot.actor} before`;
    return { ok: false, code: "future-dot", message };
  }
  const gone = siblings.filter((sibling) => hasSeen(seen, sibling));
  const wallMs = Math.min(
    Number.MAX_SAFE_INTEGER,
    Math.max(0, Math.trunc(write.wallMs), 1 + newestOf(local)),
  );
  const version = isCount
    ? countedVersionOf(siblings, write, wallMs)
    : versionOf(write, seenTally(gone, wallMs, write.tally), wallMs);
  if (version === "gone") return { ok: true, applied: false, object: local! };
  if (version === "not-a-number") {
    const message = "the value is not a number, or the sum would be too large";
    return { ok: false, code: version, message };
  }
  const object: StoredObject = {
    clock: withDot(join(clock, context), dot),
    siblings: gone.length === siblings.length
      ? [version]
      : [...siblings.filter((one) => !gone.includes(one)), version].sort((a, b) => compareDots(a.dot, b.dot)),
    replaced: withWrites(replaced, gone),
  };
  return limitExceeded(local ?? NOTHING, object, write.value === null) ?? { ok: true, applied: true, object };
}

/** Returns all version ids of a sibling. A sibling has several ids if its write was retried. */
export function dotsOf({ dot, also }: Sibling): readonly Dot[] {
  return also === undefined ? [dot] : [dot, ...also];
}

/** Whether the version vector includes this sibling. If retries gave the sibling several ids, any one is enough. */
export function coversAny(clock: Clock, { dot, also }: Sibling): boolean {
  return covers(clock, dot) || also !== undefined && also.some((other) => covers(clock, other));
}

/** Whether a client has seen this sibling. If retries gave the sibling several version ids, any one is enough. */
export function hasSeen({ clock, own }: Seen, sibling: Sibling): boolean {
  return coversAny(clock, sibling) ||
    own !== undefined && dotsOf(sibling).some((dot) => compareDots(dot, own) === 0);
}

/** Returns the versions that a client has seen after it has read this object. */
export function seenIn({ clock, siblings }: StoredObject): Seen {
  const tally = seenTally(siblings, 0);
  return tally === undefined ? { clock } : { clock, tally };
}

/** Returns what a client has seen after its write `requestId`: the versions in `before`, and the new version. */
export function seenAfter(object: StoredObject, before: Seen, requestId: RequestId): Seen {
  const written = object.siblings.find((sibling) => sibling.requestId === requestId);
  if (written === undefined) return before; // a newer write has already replaced this write
  return object.siblings.length === 1 ? seenIn(object) : { ...before, own: written.dot };
}

/** Returns the object with a tombstone in place of each value, for readers that need only the versions. */
export function withoutValues(object: StoredObject): StoredObject {
  const siblings = object.siblings.map((one) => ({ ...one, tombstone: true, value: NO_BYTES, crc32c: 0 }));
  return { ...object, siblings };
}

/** Whether the object contains this client write, as a sibling or in the list of replaced writes. */
export function knows({ siblings, replaced }: StoredObject, requestId: RequestId): boolean {
  for (const sibling of siblings) if (sibling.requestId === requestId) return true;
  return has(replaced, requestId);
}

/** The creation time of the key's newest version, including overwritten versions. -1 if there is no object. */
function newestOf(local: StoredObject | null): number {
  if (local === null) return -1;
  let newest = newestMs(local.replaced);
  for (const { wallMs } of local.siblings) newest = Math.max(newest, wallMs);
  return newest;
}

/**
 * Returns an error if a write grows the object beyond a limit, else null. A delete may exceed the limit on bytes, so
 * that a client can always remove a value.
 */
function limitExceeded(before: StoredObject, after: StoredObject, isDelete: boolean): VersionOutcome | null {
  const siblings = after.siblings.length;
  if (siblings > LIMITS.siblings && siblings > before.siblings.length) {
    const message =
      `the key has its limit of ${LIMITS.siblings} siblings: read it, and write with its context`;
    return { ok: false, code: "too-many-siblings", message };
  }
  const entries = after.clock.length;
  if (entries > LIMITS.newClockEntries && entries > before.clock.length) {
    const message = `the version vector would have ${entries} entries, over ${LIMITS.newClockEntries}`;
    return { ok: false, code: "too-large", message };
  }
  const size = sizeBytes(after);
  if (!isDelete && size > LIMITS.objectBytes && size > sizeBytes(before)) {
    const message = `the key's siblings would take ${size} bytes together, over ${LIMITS.objectBytes}`;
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
  /**
   * When the value was written, in milliseconds since the Unix epoch, by the wall clock of its coordinator. It stays
   * the same if a client later changes only the time at which the value expires.
   */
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
    writtenMs: ageOf(sibling),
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
  let size = OBJECT_BYTES + CLOCK_ENTRY_BYTES * object.clock.length + object.replaced.length;
  for (const { value, also, expiresMs, contentType, ageMs, tally } of object.siblings) {
    size += SIBLING_BYTES + value.length;
    if (also !== undefined) size += 2 + ALSO_BYTES * also.length;
    if (expiresMs !== undefined) size += TIME_BYTES;
    if (contentType !== undefined) size += 1 + contentType.length;
    if (ageMs !== undefined) size += TIME_BYTES;
    if (tally !== undefined) size += 4 + tally.length;
  }
  return size;
}
