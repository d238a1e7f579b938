/** Checkers of the responses that clients received. `checkers.ts` lists them by the guarantee that they verify. */

import { type ClientOperation, describe } from "./history.ts";
import { typeOf } from "../plans/key_types.ts";
import type { Case } from "./case.ts";
import type { Sentence, Violation } from "./evidence.ts";
import { type KeyHistory, NONE } from "./key_history.ts";

/** How long after its deadline a call may end, because nodes and clients check for timeouts only periodically. */
const LATE_MS = 400;

/** Guarantee 1 (durability): the final reads return every acknowledged write that was not replaced. */
export function acknowledgedWritesAreKept(evidence: Case): Violation[] {
  return findMissingWrites(evidence, 1);
}

/** Guarantee 4: even during faults, a read sees every acknowledged write, unless the read or the write was sloppy. */
export function readsSeeAcknowledgedWrites(evidence: Case): Violation[] {
  return findMissingWrites(evidence, 4);
}

/** Guarantee 5: a write that failed with an unknown outcome never replaces a write that began after that failure. */
export function failedWritesUndoNothing(evidence: Case): Violation[] {
  return findMissingWrites(evidence, 5);
}

/** Returns the number of the guarantee that is violated if `read` misses the acknowledged `write`. */
function blameSentence(write: ClientOperation, read: ClientOperation, history: KeyHistory): Sentence {
  const shown = history.listed(history.shown(read));
  if (shown.some(({ outcome, endMs }) => outcome === "unknown" && endMs <= write.startMs)) return 5;
  return read.isFinal ? 1 : 4;
}

/**
 * Finds the acknowledged writes that a read should have returned but did not, and reports those that violate the
 * guarantee numbered `sentence`. A missing write is accepted if any possible context could have replaced it
 * ({@link KeyHistory.atMost}), so only writes that are certainly lost are reported.
 *
 * With W + R > N, the quorum of every later read overlaps that of every acknowledged write. If the read or the write
 * was sloppy, fallback nodes counted towards its quorum, and only the final reads are guaranteed to see the write.
 *
 * Reads are therefore monotonic for acknowledged writes: if one read must observe a write, so must every later read
 * with an overlapping quorum. This does not hold for an unacknowledged write, which may be on a single replica. One
 * read may contact that replica, and the next read may not.
 */
function findMissingWrites({ keys }: Case, sentence: Sentence): Violation[] {
  return eachRead(keys, (read, history) => {
    const lost = history.known(read) & ~history.atMost(read);
    if (lost === NONE) return [];
    const writes = history.listed(lost).filter((write) => blameSentence(write, read, history) === sentence);
    return writes.map((write) => ({
      checker: "an acknowledged write is lost",
      key: read.key,
      detail: `${describe(write)}; missing from ${describe(read)}`,
    }));
  });
}

/**
 * Guarantee 3 (only concurrent writes become siblings): a read must not return a value that was replaced or deleted by
 * a write that the read also returned, or must have observed. This also verifies that a read's context covers the
 * acknowledged writes, because a write with that context must replace them on every replica.
 *
 * {@link acknowledgedWritesAreKept} reports missing siblings, and this checker reports siblings that should be gone.
 * Together they ensure that the siblings of a final read are exactly the concurrent writes. A write with an unknown
 * outcome may or may not be among them.
 *
 * A retried write may take effect twice before its call returns, so its value may reappear after a concurrent write has
 * replaced it ({@link KeyHistory.atLeast}). `lateRetries` counts such cases.
 */
export function siblingsAreConcurrent(evidence: Case): Violation[] {
  return Array.from(returned(evidence), ({ read, write, back }) => ({
    checker: write.kind === "del" ? "a deleted value is back" : "a replaced value is a sibling",
    key: read.key,
    detail: `${describe(write)} replaced ${describe(back)}; shown by ${describe(read)}`,
  }));
}

/**
 * Guarantee 3: among `set`s and `delete`s the last write wins, whether or not they saw each other. A read must
 * therefore not return the values of two `set`s, or a `set` that is certainly older than an overwrite that the read
 * must have observed. Values that were replaced through a context are left to {@link siblingsAreConcurrent}. Keys that
 * get atomic writes are skipped, because an atomic write copies the value of a `set` into a new version.
 */
export function latestOverwriteWins({ keys }: Case): Violation[] {
  return eachRead(keys, (read, history) => {
    if (history.type !== undefined && history.type !== "plain") return [];
    const [set, other] = history.listed(history.shown(read) & ~history.stale(read)).filter(({ asked }) =>
      asked > 0
    );
    const rival = set && (other ?? history.findLaterOverwrite(read, set));
    if (set === undefined || rival === undefined) return [];
    const detail = `${describe(set)} beside ${describe(rival)}; shown by ${describe(read)}`;
    return [{ checker: "a set that has lost is shown", key: read.key, detail }];
  });
}

/**
 * Finds the replaced values that reads returned. In each result, `read` returned the value of the write `back`,
 * although it also returned, or must have observed, the `write` that replaced `back`.
 */
export function* returned(
  { keys }: Case,
): Generator<Readonly<Record<"read" | "write" | "back", ClientOperation>>> {
  for (const history of keys.values()) {
    for (const read of history.reads) {
      const shown = history.shown(read);
      if ((history.stale(read) & shown) === NONE) continue;
      for (const write of history.listed(shown | history.known(read))) {
        for (const back of history.listed(history.replacedBy(write) & shown)) yield { read, write, back };
      }
    }
  }
}

/**
 * Checks that every value that a read returned was written by some client, and appears only once in the result. The
 * write must not have begun after the read ended, and must not have definitely failed.
 *
 * Assumes that all puts of a history write different values, and that a corrupted value equals none of them.
 */
export function valuesAreReal({ keys }: Case): Violation[] {
  return eachRead(keys, (read, history) => {
    const wrong: string[] = [];
    // A retried `set` of a counter may create two versions. An increment of the first version may then lose to the
    // second, so the value of the `set` may legitimately appear in both the winning and the losing sibling.
    const once = read.values.filter((value) =>
      !(history.writeOf(value)?.isTwice && read.losers?.includes(value))
    );
    if (new Set(once).size < once.length) wrong.push("a write shows as two siblings");
    for (const value of read.values) {
      const write = history.writeOf(value);
      if (write === undefined) wrong.push("a value that nobody wrote");
      else if (write.startMs > read.endMs) wrong.push("a value from the future");
      else if (write.outcome === "failed") wrong.push("a write that certainly failed happened");
    }
    return wrong.map((checker) => ({ checker, key: read.key, detail: describe(read) }));
  });
}

/**
 * Guarantee 4 (expiry is as accurate as the clocks): a read that begins after a value has expired must not return it.
 * {@link readsSeeAcknowledgedWrites} checks that reads do return the value until then.
 */
export function expiredValuesGo({ keys }: Case): Violation[] {
  return eachRead(keys, (read, history) => {
    const expired = history.listed(history.shown(read)).filter((write) =>
      history.expires(write)[1] < read.startMs
    );
    return expired.map((write) => ({
      checker: "an expired value is shown",
      key: read.key,
      detail: `${describe(write)}; shown by ${describe(read)}`,
    }));
  });
}

/**
 * Checks that a write is refused if its context is corrupted or belongs to another key, and that such a write has no
 * effect, whatever response the client got. A valid context must never be refused.
 */
export function badContextsAreRefused({ keys, operations }: Case): Violation[] {
  const judged = operations.flatMap((operation) => {
    const { hasBadContext = false, outcome, error, key } = operation;
    const isRefused = error?.startsWith("bad-context") ?? false;
    if (hasBadContext ? outcome !== "ok" : !isRefused) return [];
    const checker = hasBadContext ? "a bad context is accepted" : "a good context is refused";
    return [{ checker, key, detail: describe(operation) }];
  });
  const shown = eachRead(
    keys,
    (read, history) =>
      history.listed(history.shown(read)).filter(({ hasBadContext }) => hasBadContext).map((write) => ({
        checker: "a write with a bad context happened",
        key: read.key,
        detail: `${describe(write)}; shown by ${describe(read)}`,
      })),
  );
  return [...judged, ...shown];
}

/**
 * Checks that values neither appear nor disappear once all faults have healed and no request is in flight. This also
 * covers unacknowledged writes. Each final read merges the data of all N replicas, so all final reads of a key must
 * return the same values.
 *
 * Assumes that the final reads begin after the last write has ended and the nodes have finished processing it.
 */
export function finalReadsAgree({ keys }: Case): Violation[] {
  const violations: Violation[] = [];
  for (const [key, { reads, writes }] of keys) {
    const [first, ...later] = reads.filter(({ isFinal }) => isFinal);
    if (first === undefined || writes.some(({ endMs }) => endMs >= first.startMs)) continue;
    const shown = [...first.values].sort().join();
    for (const read of later) {
      if ([...read.values].sort().join() === shown) continue;
      const detail = `${describe(first)}; then ${describe(read)}`;
      violations.push({ checker: "final reads differ", key, detail });
    }
  }
  return violations;
}

/**
 * Checks that after all faults have healed, every key can be read from all N replicas, through every node. The first
 * read may hit corrupted data and fail. That triggers a repair, so the last read must succeed. A key without a final
 * read is reported too, because nothing could be verified about it.
 */
export function everythingIsReadable({ operations }: Case): Violation[] {
  const last = new Map<string, ClientOperation | null>();
  for (const operation of operations) {
    if (operation.isFinal) last.set(operation.key, operation);
    else if (!last.has(operation.key)) last.set(operation.key, null);
  }
  return [...last].flatMap(([key, read]): Violation[] => {
    if (read === null) return [{ checker: "never read after healing", key, detail: key }];
    if (read.outcome === "ok") return [];
    return [{ checker: "unreadable after healing", key, detail: describe(read) }];
  });
}

/**
 * Checks that after all faults have healed, a write through any node reaches all N replicas. The other checkers would
 * not notice a store that refuses all writes, because such a store loses no data.
 */
export function everythingIsWritable({ operations }: Case): Violation[] {
  return operations.filter(({ isFinal, kind, outcome }) => isFinal && kind === "put" && outcome !== "ok")
    .map((write) => ({ checker: "not writable after healing", key: write.key, detail: describe(write) }));
}

/** The timeout of a `list` call applies to each page. No `list` call in a history fetches more pages than this. */
const MAX_PAGES = 20;

/**
 * Checks that every call ends by its deadline. Assumes that the clients' clocks are correct (the nodes' clocks may be
 * wrong), and that the simulation continued past the last deadline.
 */
export function deadlinesAreKept({ operations }: Case): Violation[] {
  // A `WATCH` call makes two requests, a read and then `EXEC`, and each has its own deadline.
  const limitMs = ({ kind, verb, timeoutMs }: ClientOperation) =>
    (verb === "WATCH" ? 2 : 1) * ((kind === "list" ? MAX_PAGES : 1) * timeoutMs + LATE_MS);
  return operations
    .filter((operation) => operation.endMs - operation.startMs > limitMs(operation))
    .map((operation) => ({
      checker: operation.outcome === "open" ? "a request never ended" : "a request outlived its deadline",
      key: operation.key,
      detail: describe(operation),
    }));
}

/** Matches the `overloaded` error of the native port, and its Redis equivalent `TRYAGAIN`. */
const OVERLOADED = /^overloaded|-TRYAGAIN /;

/**
 * Checks that an `overloaded` error is always a definite failure, and never leaves the outcome unknown. The other
 * checkers then verify that the call had no effect.
 */
export function overloadIsDefinite({ operations }: Case): Violation[] {
  return operations
    .filter(({ outcome, error }) => outcome === "unknown" && OVERLOADED.test(error ?? ""))
    .map((operation) => ({
      checker: "an overloaded call may have acted",
      key: operation.key,
      detail: describe(operation),
    }));
}

/**
 * A call with a shorter timeout than this is not required to find a quorum. It is long enough for a client to fail over
 * from an unresponsive node, and for the next node to fail over from an unresponsive coordinator.
 */
const TIMEOUT_MS = 5_000;
/** Matches the errors of calls that failed to reach a quorum. */
const NO_QUORUM = /^(unavailable|quorum-unmet|timeout|connect|lost)/;

/**
 * Guarantee 3 (availability): if faults affect only a few nodes, and a call needs no more replicas than remain healthy,
 * the call must succeed, whichever node the client contacts first.
 *
 * Assumes that clients know the address of a healthy node, and that fewer than half of the nodes have faults. Calls
 * with a timeout below {@link TIMEOUT_MS} are skipped. So are atomic calls and calls on Redis strings, because they are
 * not retried at a second node.
 */
export function quorumsAreFound({ operations, replicas, faultyNodes }: Case): Violation[] {
  if (faultyNodes === undefined) return [];
  return operations
    .filter(({ key, adds, verb, outcome, quorum, timeoutMs, error }) =>
      outcome !== "ok" && !adds && !verb && typeOf(key) !== "string" && quorum <= replicas - faultyNodes &&
      timeoutMs >= TIMEOUT_MS &&
      NO_QUORUM.test(error ?? "")
    )
    .map((operation) => ({
      checker: "a quorum was there and not found",
      key: operation.key,
      detail: describe(operation),
    }));
}

function eachRead(
  keys: ReadonlyMap<string, KeyHistory>,
  judge: (read: ClientOperation, history: KeyHistory) => Violation[],
): Violation[] {
  return [...keys.values()].flatMap((history) => history.reads.flatMap((read) => judge(read, history)));
}
