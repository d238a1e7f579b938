/** Checkers of what clients were told. `checkers.ts` lists them by sentence. */

import { type ClientOperation, describe } from "./history.ts";
import { typeOf } from "../plans/key_types.ts";
import type { Case } from "./case.ts";
import type { Sentence, Violation } from "./evidence.ts";
import { type KeyHistory, NONE } from "./key_history.ts";

/** How much later than its deadline a call may end. Nodes and clients look for overdue calls only at intervals. */
const LATE_MS = 400;

/** Sentence 1: after healing, every acknowledged write is there, unless it was replaced. */
export function acknowledgedWritesAreKept(evidence: Case): Violation[] {
  return findMissingWrites(evidence, 1);
}

/** Sentence 4: also during faults, a read sees every acknowledged write, unless one of the two is sloppy. */
export function readsSeeAcknowledgedWrites(evidence: Case): Violation[] {
  return findMissingWrites(evidence, 4);
}

/** Sentence 5: no write in doubt takes the place of a write that began after its error. */
export function failedWritesUndoNothing(evidence: Case): Violation[] {
  return findMissingWrites(evidence, 5);
}

/** The sentence that is broken if `read` misses the acknowledged `write`. */
function blameSentence(write: ClientOperation, read: ClientOperation, history: KeyHistory): Sentence {
  const shown = history.listed(history.shown(read));
  if (shown.some(({ outcome, endMs }) => outcome === "unknown" && endMs <= write.startMs)) return 5;
  return read.isFinal ? 1 : 4;
}

/**
 * A read shows every write that it must have known, unless the write was replaced. A write counts as
 * replaced if any possible context can explain it ({@link KeyHistory.atMost}). So this checker reports only writes
 * that are certainly lost.
 *
 * With W + R > N, every later read meets every acknowledged write. If one of the two has said `sloppy`, hints have
 * counted too, and this is promised only for reads after healing.
 *
 * For acknowledged writes it follows that reads are monotonic: if an earlier read must have known a write, a later
 * read whose quorum overlaps too must know it as well. For other writes this does not follow. Perhaps only one
 * replica has a write that nobody acknowledged. Then one read may ask that replica, and the next read may not.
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
 * Sentence 3: a read shows no value that was replaced or deleted by a write that the read also shows, or
 * must have known. This also checks that contexts cover acknowledged writes, because a write with
 * such a context has replaced them everywhere.
 *
 * Together with {@link acknowledgedWritesAreKept}, this ensures that the siblings of a final read are exactly the
 * concurrent writes. That checker reports missing siblings, and this one reports siblings that should be gone. A
 * write of unknown outcome may be among the siblings or not.
 *
 * A re-sent write may take effect twice before its call returns, so it may be back after a concurrent write has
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
 * Sentence 3: among `set`s and `delete`s the latest wins, whether they have seen each other or not. So no read shows
 * two `set`s, or one that is certainly older than a known overwrite. {@link siblingsAreConcurrent} reports the replaced
 * ones. Keys with atomic changes are not judged, because a change carries the value of a `set` on.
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
 * Finds every write `back` that a read shows although it was replaced. The write that replaced it is also shown by
 * the read, or the read must have known it.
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
 * Every value that a read shows was written, did not come from a later write or from one that
 * certainly failed, and is shown once.
 *
 * Assumes that all puts of a history have different values, and that a damaged value equals none of them.
 */
export function valuesAreReal({ keys }: Case): Violation[] {
  return eachRead(keys, (read, history) => {
    const wrong: string[] = [];
    // A re-sent `set` may take effect twice. An increment of its first version may race with the second one, and lose.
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
 * Sentence 4: a read that begins after a value has expired does not show it. {@link readsSeeAcknowledgedWrites} checks
 * that the value is shown until then.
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
 * A context that is damaged or belongs to another key is refused, and its write changes nothing, even if the client
 * got another answer. No other context is refused.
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
 * For all writes and not only for acknowledged ones: after healing, when no request is under way,
 * values neither appear nor disappear. Each final read merges the data of all N replicas, so all final reads of a
 * key show the same values.
 *
 * Assumes that the final reads begin when the last write has ended and the nodes have finished their work for it.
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
 * After healing, every key can be read from all N replicas, through every node. The first read
 * may find damage and fail. The damage is then repaired, so the last read must succeed. A key without a final read
 * is reported too, because nothing is known about it.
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
 * After healing, a write through any node reaches all N replicas. Other checkers would not
 * notice a store that refuses all writes, because it loses none.
 */
export function everythingIsWritable({ operations }: Case): Violation[] {
  return operations.filter(({ isFinal, kind, outcome }) => isFinal && kind === "put" && outcome !== "ok")
    .map((write) => ({ checker: "not writable after healing", key: write.key, detail: describe(write) }));
}

/** A listing has a deadline for each page. No history has listings with more pages than this. */
const MAX_PAGES = 20;

/**
 * Every call ends, and not later than its deadline. Assumes that the clocks of clients are right
 * (those of nodes may be wrong), and that the history went on until after the last deadline.
 */
export function deadlinesAreKept({ operations }: Case): Violation[] {
  // The call `WATCH` is two requests, each with its own deadline: a read, and then `EXEC` (seed 396755598).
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

/** The error `overloaded`, at the native port and at the Redis port. */
const OVERLOADED = /^overloaded|-TRYAGAIN /;

/** A call that ends as `overloaded` is never in doubt. The other checkers then demand that it has no effect. */
export function overloadIsDefinite({ operations }: Case): Violation[] {
  return operations
    .filter(({ outcome, error }) => outcome === "unknown" && OVERLOADED.test(error ?? ""))
    .map((operation) => ({
      checker: "an overloaded call may have acted",
      key: operation.key,
      detail: describe(operation),
    }));
}

/** Enough time for a client to give up on a silent node, and for the next node to give up on a silent coordinator. */
const TIMEOUT_MS = 5_000;
/** The errors of calls that did not find a quorum. */
const NO_QUORUM = /^(unavailable|quorum-unmet|timeout|connect|lost)/;

/**
 * Sentence 3: the store stays readable and writeable. If all faults hit a few nodes, and a call needs no
 * more replicas than are left, the call succeeds, whichever node is asked first.
 *
 * Assumes that clients know the address of a healthy node, that fewer than half of the nodes have faults, and that
 * a call has at least {@link TIMEOUT_MS}. Calls with less time are not judged. Neither are atomic calls and calls for
 * strings, because they are not sent to a second node.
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
