/**
 * Counters: numbers that several nodes can increment at the same time.
 *
 * The problem: each node creates versions on its own. Suppose that two nodes increment the value 10 at the same time.
 * Both write 11. If one value wins, an increment is lost. If the two values are added up, the 10 counts twice.
 *
 * The idea: an increment does not change the value. It only changes the tally, a list that is stored with the value. It
 * has an entry for each writer (a writing node) that has incremented the key, with the sum of all its increments. Only
 * the writer itself changes its entry. So if two copies of an entry differ, the newer one is right, and two tallies can
 * be joined in any order (a PN-counter: Shapiro, Preguiça, Baquero, Zawirski 2011, "Conflict-Free Replicated Data
 * Types", section 3.1). The number that a reader gets is the value plus the sums of all entries.
 *
 * A client may also set or delete a counter. Then all increments that the client had seen must no longer count, and
 * concurrent increments still count. So the new version copies the entries that it replaces, and stores with each sum
 * how much of it the client had seen. Only the rest of the sum is added to the new value.
 *
 * The rule: the number is the youngest value that was set, plus all increments that no client knew when it set or
 * deleted the counter. If that value was deleted, it counts as 0. If it is not a number, the increments have no effect.
 *
 * When the value expires, its increments expire with it. But a replica that never got this value may have accepted
 * increments after the expiry. Then the counter begins again with the increments that only such replicas know.
 *
 * A change of the expiry time may be concurrent with another one, or with the tombstone of the expired value. Then the
 * later expiry time counts ({@link outlives}).
 *
 * A node gets a new writer id at every start, so tallies would grow for ever. To prevent that, all entries are replaced
 * by a single entry with their total when all replicas are equal ({@link shortened}). If a writer without an entry
 * increments the counter, its sum begins at 0. This loses no earlier increment of that writer. The writer's own copy of
 * the object includes all its writes, so its entry can be missing only if its increments are in the total, or a client
 * has reset them.
 */

import { decodeUtf8, encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import type { Dot } from "./version_vector.ts";
import { formatDecimal, isTooLarge, parseUnits } from "./decimal.ts";
import type { WriterId } from "./ids.ts";
import { ID_BYTES } from "./layout.ts";
import type { Sibling, Write } from "./object.ts";
import { decodeTally, encodeTally, type Tally, type TallyEntry } from "./tally_codec.ts";
import { compareAges, writeTimeOf } from "./age.ts";

/** A reserved writer id. In a counter's list of increments, its entry holds the combined sum of several writers. */
const ALL: WriterId = "0".repeat(2 * ID_BYTES);

/** The state of a counter, from all its siblings together. */
interface Counter extends Tally {
  /** The most recently written sibling. The increments are added to its value. Null if there are no siblings. */
  readonly base: Sibling | null;
  /** The creation time of the newest sibling; 0 if there are none. */
  readonly wallMs: number;
}

/** The parts that add up to a counter's current value: the base value and the increments. */
type Summands = Pick<Counter, "base" | "entries">;

/** Whether a sibling is a counter: it stores increments beside its value. {@link counted} adds them up. */
export function hasTally({ tally }: Sibling): boolean {
  return tally !== undefined;
}

/**
 * Whether the siblings are a counter at the time `nowMs`: they have increments that nothing has reset. Otherwise they
 * are plain values, even if the key was a counter once.
 */
export function isCounting(siblings: readonly Sibling[], nowMs = -Infinity): boolean {
  return siblings.some(hasTally) && counterAt(siblings, nowMs).entries.some(isOpen);
}

/** Combines all siblings of a counter into one sibling, whose value is the counter's total at the time `nowMs`. */
export function counted(siblings: readonly Sibling[], nowMs = -Infinity): Sibling {
  const counter = counterAt(siblings, nowMs);
  const { wallMs } = counter;
  const { writtenAtMs: _, ...base } = counter.base!;
  const sum = counter.entries.some(isOpen) && !hasExpired(base, -Infinity) ? sumOf(counter) : null;
  if (sum === null) return { ...base, wallMs };
  const value = encodeUtf8(formatDecimal(sum));
  return { ...base, tombstone: false, value, crc32c: crc32c(value), wallMs };
}

/** Returns a counter's state at `nowMs`. If its base value has expired, only increments after the expiry count. */
function counterAt(siblings: readonly Sibling[], nowMs: number): Counter {
  const counter = combineCounter(siblings);
  if (!hasExpired(counter.base, nowMs)) return counter;
  const expiredMs = counter.base!.expiresMs!;
  const later = siblings.filter((one) =>
    hasTally(one) && !one.tombstone && one.wallMs > expiredMs && (one.expiresMs ?? Infinity) > one.wallMs
  );
  const expired = combineCounter(siblings.filter((one) => !later.includes(one)));
  const rest = combineCounter(later);
  const entries = joined([{ ...expired, entries: allSeen(expired) }, rest]);
  if (later.length === 0 || !entries.some(isOpen)) return counter;
  const base = { ...rest.base!, ...NEW, writtenAtMs: writeTimeOf(counter.base!) };
  return { ...counter, base, changedMs: Math.max(counter.changedMs, expiredMs) + 1, entries };
}

/** Whether a counter's base value has expired at `nowMs`. The tombstone of an expired value has at any time. */
function hasExpired(base: Pick<Sibling, "tombstone" | "expiresMs"> | null, nowMs: number): boolean {
  return base?.expiresMs !== undefined && (base.tombstone || base.expiresMs <= nowMs);
}

/** Combines the siblings of a counter, and the increments in the client's context (`seen`), into one state. */
function combineCounter(siblings: readonly Sibling[], seen?: Uint8Array): Counter {
  const tallies = seen === undefined ? [] : [decodeTally(seen)];
  let base: Sibling | null = null;
  let [changedMs, wallMs] = [0, 0];
  for (const sibling of siblings) {
    wallMs = Math.max(wallMs, sibling.wallMs);
    const tally = sibling.tally === undefined ? null : decodeTally(sibling.tally);
    const isOutlived = siblings.some((other) => outlives(other, sibling));
    // The tombstone of an expired value resets its increments, unless the value lives on.
    const resets = !isOutlived && hasExpired(sibling, -Infinity);
    if (tally !== null) {
      tallies.push(resets ? { ...tally, entries: allSeen({ ...tally, wallMs: sibling.wallMs }) } : tally);
    }
    if (isOutlived) continue;
    const changed = changeOf(sibling, tally);
    // The checksum breaks a tie in the same way on all replicas.
    if (
      base === null || compareAges(sibling, base, changed - changedMs || sibling.crc32c - base.crc32c) > 0
    ) {
      [base, changedMs] = [sibling, changed];
    }
  }
  return { base, changedMs, wallMs, entries: joined(tallies) };
}

/** Whether `a` has the same value as `b`, but expires later because of a change that `b` does not know. */
function outlives(a: Sibling, b: Sibling): boolean {
  if (
    a.tombstone || a.writtenAtMs !== writeTimeOf(b) || (a.expiresMs ?? Infinity) <= (b.expiresMs ?? Infinity)
  ) {
    return false;
  }
  const changedMs = (one: Sibling) => one.tally && decodeTally(one.tally).changedMs;
  const aChangedMs = changedMs(a) ?? a.wallMs;
  // An increment only repeats the expiry time that it has found. If `a` is the change itself, `b` cannot know it.
  return aChangedMs === a.wallMs || aChangedMs > (changedMs(b) ?? (b.tombstone ? writeTimeOf(b) : b.wallMs));
}

/**
 * Returns when a client last set a sibling's value or expiry time. For the tombstone of an expired value, it returns
 * the expiry time.
 */
function changeOf({ tombstone, expiresMs, wallMs }: Sibling, tally: Tally | null): number {
  return tombstone && expiresMs !== undefined ? expiresMs : tally?.changedMs ?? wallMs;
}

/** Merges the increments of several versions of a counter. The result has one entry for each writer. */
function joined(tallies: readonly Tally[]): TallyEntry[] {
  const entries = new Map<WriterId, TallyEntry>();
  for (const entry of tallies.flatMap(({ entries }) => entries)) {
    const known = entries.get(entry.writerId);
    entries.set(entry.writerId, known === undefined ? entry : joinedEntry(known, entry));
  }
  return sorted([...entries.values()]);
}

/** Merges two copies of a writer's entry in a list of counter increments. */
function joinedEntry(a: TallyEntry, b: TallyEntry): TallyEntry {
  const { writerId, counter, total } = a.counter >= b.counter ? a : b;
  // `seenCounter` is the number of the last increment that a client has reset by setting or deleting the counter. Take
  // it from the copy where it is higher. On a tie, take it from the newer copy.
  const isSeenLater = a.seenCounter - b.seenCounter || a.counter - b.counter;
  const { seenCounter, seenTotal } = isSeenLater >= 0 ? a : b;
  return { writerId, counter, total, seenCounter, seenTotal };
}

function sorted(entries: readonly TallyEntry[]): TallyEntry[] {
  return entries.toSorted((a, b) => a.writerId < b.writerId ? -1 : 1);
}

/** Whether a writer's entry has increments that no client has reset by setting or deleting the counter. */
function isOpen({ counter, seenCounter }: TallyEntry): boolean {
  return counter > seenCounter;
}

/** A counter's base value plus its increments, in units of 10^-17. Null if the base value is not a number. */
function sumOf({ base, entries }: Summands): bigint | null {
  let sum = base === null || base.tombstone ? 0n : parseUnits(decodeUtf8(base.value));
  if (sum === null) return null;
  for (const entry of entries) {
    if (isOpen(entry)) sum += parseUnits(entry.total)! - parseUnits(entry.seenTotal)!;
  }
  return sum;
}

const NO_BYTES = new Uint8Array(0);
const ZERO = encodeUtf8("0");
/** The value of a new counter, before its first increment is added. */
const NEW = { value: ZERO, crc32c: crc32c(ZERO) };

/** Returns the version that a write creates at `wallMs`. Fields that are undefined are left out. */
export function buildVersion(
  { dot, requestId, value, crc32c, expiresMs, contentType, writtenAtMs }: Omit<Write, "context" | "wallMs">,
  tally: Uint8Array | undefined,
  wallMs: number,
  isOverwrite = false,
): Sibling {
  const version: { -readonly [Field in keyof Sibling]: Sibling[Field] } = {
    dot,
    requestId,
    tombstone: value === null,
    value: value ?? NO_BYTES,
    crc32c,
    wallMs,
  };
  if (expiresMs !== undefined) version.expiresMs = Math.max(0, Math.trunc(expiresMs));
  if (contentType !== undefined) version.contentType = contentType;
  if (writtenAtMs !== undefined && writtenAtMs < wallMs) version.writtenAtMs = writtenAtMs;
  if (isOverwrite) version.isOverwrite = true;
  if (tally !== undefined) version.tally = tally;
  return version;
}

/**
 * Returns a counter's new version after an increment or a change of its expiry time. The version replaces all
 * `siblings`. Returns null for a change of the expiry time if this replica holds only a tombstone.
 */
export function buildCountedVersion(
  siblings: readonly Sibling[],
  { adds, value, expiresMs, nowMs = -Infinity, dot, requestId }: Omit<Write, "wallMs">,
  wallMs: number,
): Sibling | null | "not-a-number" {
  let counter = counterAt(siblings, nowMs);
  const { base } = counter;
  const writtenAtMs = base === null ? 0 : writeTimeOf(base);
  if (!adds) {
    // The sender has found the counter alive at R replicas. That counts, even if the old time has passed since.
    if (hasExpired(base, -Infinity) || base!.tombstone && !counter.entries.some(isOpen)) return null;
    const tally = encodeTallyEntries(wallMs, counter.entries);
    return buildVersion({ ...counterValue(counter), writtenAtMs, expiresMs, dot, requestId }, tally, wallMs);
  }
  if (hasExpired(base, nowMs)) {
    const changedMs = Math.max(wallMs, base!.expiresMs! + 1);
    counter = { ...counter, base: null, changedMs, entries: allSeen(counter) };
  }
  const entries = incremented(counter, decodeUtf8(value!), dot);
  if (entries === null) return "not-a-number";
  const tally = encodeTally({ changedMs: counter.changedMs, entries });
  return buildVersion({ ...counterValue(counter), writtenAtMs, dot, requestId }, tally, wallMs);
}

function counterValue({ base }: Counter): Pick<Sibling, "value" | "crc32c" | "expiresMs" | "contentType"> {
  return base === null || base.tombstone ? NEW : base;
}

/** Adds `amount` to a writer's sum. Returns null if the amount or the counter is not a number, or on overflow. */
function incremented(counter: Summands, amount: string, { writerId, counter: n }: Dot): TallyEntry[] | null {
  const [sum, added] = [sumOf(counter), parseUnits(amount)];
  if (sum === null || added === null || isTooLarge(sum + added)) return null;
  const others = counter.entries.filter((entry) => entry.writerId !== writerId);
  const own = counter.entries.find((entry) => entry.writerId === writerId) ??
    { total: "0", seenCounter: n - 1, seenTotal: "0" };
  const total = parseUnits(own.total)! + added;
  if (isTooLarge(total)) return null;
  return sorted([...others, { ...own, writerId, counter: n, total: formatDecimal(total) }]);
}

/**
 * Returns the increments in `siblings` and in the client's context (`seen`), all marked as reset; undefined if there
 * are none. A client gets this list in its context when it reads a counter. If the client then sets or deletes the
 * counter, the write stores the list, and these increments no longer count.
 */
export function seenTally(
  siblings: readonly Sibling[],
  changedMs: number,
  seen?: Uint8Array,
): Uint8Array | undefined {
  if (seen === undefined && !siblings.some(hasTally)) return undefined;
  return encodeTallyEntries(changedMs, allSeen(combineCounter(siblings, seen)));
}

/** Encodes a tally, which is never empty. Returns undefined if there are no entries. */
function encodeTallyEntries(changedMs: number, entries: readonly TallyEntry[]): Uint8Array | undefined {
  return entries.length === 0 ? undefined : encodeTally({ changedMs, entries });
}

/** Returns the list of increments for the version that a set, a delete or an expiry creates in place of `gone`. */
export function tallyAfter(gone: readonly Sibling[], write: Write, wallMs: number): Uint8Array | undefined {
  if (write.value !== null || write.writtenAtMs === undefined) return seenTally(gone, wallMs, write.tally);
  // An expiry keeps the increments as they are, because a concurrent change of its time may keep the counter alive.
  const tallies = gone.flatMap(({ tally }) => tally === undefined ? [] : [decodeTally(tally)]);
  return encodeTallyEntries(combineCounter(gone).changedMs, joined(tallies));
}

function allSeen(counter: Pick<Counter, "entries" | "wallMs">): TallyEntry[] {
  return (addedUp(counter) ?? counter.entries).map(withAllSeen);
}

function withAllSeen(entry: TallyEntry): TallyEntry {
  return { ...entry, seenCounter: entry.counter, seenTotal: entry.total };
}

/**
 * Sums the increments of all writers of a counter into one entry, which has the reserved id {@link ALL}. The writers'
 * own entries stay, but no longer count. Returns null if the sum is too large.
 */
function addedUp({ entries, wallMs }: Pick<Counter, "entries" | "wallMs">): readonly TallyEntry[] | null {
  const single = entries.filter(({ writerId }) => writerId !== ALL);
  if (!single.some(isOpen)) return entries;
  const all = entries.filter(({ writerId }) => writerId === ALL);
  const sum = formatDecimal(sumOf({ base: null, entries: single })!);
  const counter = Math.max(1, wallMs, ...all.map((one) => one.counter));
  const seen = { base: null, entries: [...all, ...single.map(withAllSeen)] };
  return incremented(seen, sum, { writerId: ALL, counter });
}

/** The number of entries in a sibling's list of counter increments. */
export function tallyEntries({ tally }: Sibling): number {
  return tally === undefined ? 0 : decodeTally(tally).entries.length;
}

/**
 * Compacts a counter's list of increments, which has one entry per writer. Precondition: all owners of the key hold
 * only this sibling, and no older version exists anywhere (`history.ts`).
 *
 * Owners do not compact at the same moment, so compaction takes two calls. The first call sums all entries into one,
 * and marks the writers' own entries as already counted. These marks prevent double counting in a merge with an owner
 * that has not compacted yet. The second call, after all owners have made the first, removes the marked entries.
 *
 * A client may set the counter with a context from before the compaction. Normally that resets the increments that the
 * client has seen. But if it has seen only some of the summed increments, the sum cannot be split, and all of it is
 * added to the new value. The counter may then keep increments that were reset, but it loses none.
 * A special case: a client deletes the counter, and has missed only a change of its expiry time. The counter then
 * remains, with the value 0.
 */
export function shortened(sibling: Sibling): Sibling {
  const { tally: _, ...rest } = sibling;
  const counter = combineCounter([sibling]);
  const { changedMs, entries } = counter;
  const isFirstStep = entries.some((entry) => entry.writerId !== ALL && isOpen(entry));
  const left = isFirstStep ? addedUp(counter) : entries.filter(isOpen);
  if (left === null) return sibling;
  return left.length === 0 ? rest : { ...rest, tally: encodeTally({ changedMs, entries: left }) };
}

/** Compares two copies of the same counter version, and returns the one whose increments are not compacted yet. */
export function longerCopy(a: Sibling, b: Sibling): Sibling {
  if (b.tally === undefined) return a;
  if (a.tally === undefined) return b;
  if (equalBytes(a.tally, b.tally)) return a;
  const tally = decodeTally(a.tally);
  const both = encodeTally({ ...tally, entries: joined([tally, decodeTally(b.tally)]) });
  return equalBytes(both, a.tally) ? a : b;
}
