/**
 * Computes which writes of one key a read must have observed, and which it may have observed. A read has observed a
 * write if the causal context that it returned covers the write, even if it did not return the write's value.
 *
 * Contexts are opaque to clients, and a checker that decoded them would have to trust the code under test. This module
 * therefore uses only the clients' requests and responses. From those it computes a lower and an upper bound on the
 * writes that a read's context covers. Contexts order the writes partially: a write that carries a read's context
 * replaces every write that the context covers, and everything that those writes had replaced.
 *
 * - `atLeast(read)`, the lower bound, contains the writes that the read returned and that took effect only once, the
 *   writes that it must have observed ({@link KeyHistory.known}), and everything that these writes had replaced.
 * - `atMost(read)`, the upper bound, contains the writes that the read returned, all deletes that may have happened by
 *   then (reads do not return tombstones), all values that may have expired by then, and everything that these writes
 *   may have replaced.
 *
 * If a read returns a value that was replaced according to `atLeast`, an old value has been resurrected. If a write
 * that the read must have observed is not even in `atMost`, the write was lost.
 *
 * A `shared` key gets both atomic and plain writes. An atomic write must not destroy a `put` value that its caller
 * never saw: an append keeps that value as a part of its result, and a compare-and-set replaces only what its context
 * covers. A plain write, even a failed one, must not remove an atomic write that began after it had ended.
 */

import { hasMetConflict } from "./conflicts.ts";
import { type ClientOperation, harmlessFromMs } from "./history.ts";
import { type KeyType, typeOf } from "../plans/key_types.ts";
import type { Evidence } from "./evidence.ts";

/** A set of writes to one key, stored as a bitset because most of the work here is computing unions. */
export type Writes = bigint;

/** How long after the client's deadline a coordinator may still work on a write. */
const LATE_MS = 2_000;

/** Unless a clock fault is injected, a version's timestamp differs from the true time by less than this. */
export const WRITE_TIME_ERROR_MS = 50;

/** If an atomic change misses a `set` and begins within this time after it, the `set` may be ordered last and win. */
export const RACE_MS = 1_000;

/** The empty set. */
export const NONE: Writes = 0n;

/** The settings and faults of a history that determine which guarantees apply to its operations. */
export type Guarantees =
  & Pick<Evidence, "n" | "losses" | "firstLossMs" | "restores" | "sloppy" | "clockErrorMs" | "wrongClocks">
  & {
    /** If true, a retried write that took effect twice is checked as strictly as any other write. */
    readonly strict?: boolean;
  };

/** The reads and writes of one key, and what can be inferred from them about each read's correct result. */
export class KeyHistory {
  /** The successful reads, in the order in which they began. */
  readonly reads: readonly ClientOperation[];
  /** All puts and deletes, including those that failed. */
  readonly writes: readonly ClientOperation[];
  /** The key's type, such as `counter`. Undefined for a key that gets only `put`, `get` and `delete`. */
  readonly type: KeyType | undefined;
  readonly #terms: Guarantees;
  /** The writes that took effect at most once. */
  readonly #once: Writes;
  /** The `expire` calls that may have changed the key's time to live. */
  readonly #changes: readonly ClientOperation[];
  /** The Redis writes that were refused because of a conflict. Such a command may store the winner as a new version. */
  readonly #refused: readonly ClientOperation[];
  /** Maps each written value to the index of its write in `writes`. */
  readonly #byValue = new Map<string, number>();
  /** The successful reads by id, for looking up the read whose context a write used. */
  readonly #causes = new Map<number, ClientOperation>();
  /** Maps each overwrite (`set`, or `delete` without a context) to the read that its coordinator made first. */
  readonly #questions = new Map<ClientOperation, ClientOperation>();
  readonly #known = new Map<ClientOperation, Writes>();
  readonly #stale = new Map<ClientOperation, Writes>();
  /**
   * Caches the expiry time that each write set. An update that keeps its time to live depends on all the values that it
   * read, so the computation would take exponential time without this cache.
   */
  readonly #expires = new Map<ClientOperation, Expiry>();
  readonly #atLeast = new Map<ClientOperation, Writes>();
  readonly #atMost = new Map<ClientOperation, Writes>();

  /**
   * @param operations all operations on one key
   * @param terms the largest replication factor N that applied, and the faults that weaken the guarantees
   */
  constructor(operations: readonly ClientOperation[], terms: Guarantees) {
    this.#terms = terms;
    this.reads = operations.filter(({ kind, outcome }) => kind === "get" && outcome === "ok");
    this.writes = operations.filter(({ kind }) => kind === "put" || kind === "del");
    this.#once = this.#where(({ isTwice }) => terms.strict || !isTwice);
    this.#changes = operations.filter(({ kind, outcome }) => kind === "expire" && outcome !== "failed");
    this.#refused = operations.filter((call) =>
      hasMetConflict(call) && (call.kind === "expire" || call.verb === "APPEND")
    );
    this.type = typeOf(operations[0]?.key ?? "");
    for (const read of this.reads) this.#causes.set(read.id, read);
    for (const [index, { value }] of this.writes.entries()) {
      if (value === null) continue;
      if (this.#byValue.has(value)) throw new TypeError(`two writes of the same value: ${value}`);
      this.#byValue.set(value, index);
    }
  }

  /** Returns the write that stored this value, or undefined if no client wrote it. */
  writeOf(value: string): ClientOperation | undefined {
    return this.writes[this.#byValue.get(value) ?? -1];
  }

  /** Converts a bitset of writes into a list of operations. */
  listed(set: Writes): ClientOperation[] {
    return this.writes.filter((_, index) => (set & bit(index)) !== NONE);
  }

  /** Returns the writes whose values the read returned. */
  shown({ values }: ClientOperation): Writes {
    let shown = NONE;
    for (const value of values) {
      const index = this.#byValue.get(value);
      if (index !== undefined) shown |= bit(index);
    }
    return shown;
  }

  /**
   * Returns the writes that a read must have observed, whether or not it returned their values. A write qualifies if it
   * was acknowledged before the read began, the two quorums overlap (W + R > N), and the loss of one disk cannot have
   * destroyed it.
   *
   * A write that was never acknowledged does not qualify, even if an earlier read returned it: it may have reached only
   * one replica, which then lost it in a power cut. If the write or the read used a sloppy quorum, fallback nodes may
   * have counted towards W or R. In that case only the final reads must observe the write, because all hints have been
   * delivered by then.
   */
  known(read: ClientOperation): Writes {
    return memoized(this.#known, read, () => {
      const { n, firstLossMs = 0, restores = false } = this.#terms;
      if (this.#isSloppy(read) && !read.isFinal) return NONE;
      const isAfterLoss = read.endMs >= firstLossMs;
      if (restores && isAfterLoss && read.quorum < 2 && !read.isFinal) return NONE;
      return this.#where((write) => {
        const { outcome, endMs } = write;
        if (outcome !== "ok" || endMs >= read.startMs) return false;
        if (this.#isSloppy(write) && !read.isFinal) return false;
        return this.#acknowledgements(write) + read.quorum > n &&
          !(isAfterLoss && this.#mayBeLost(write, read.startMs));
      });
    });
  }

  /** The minimum number of replicas that acknowledged a successful write: W, or a majority for an atomic call. */
  #acknowledgements({ verb, quorum }: ClientOperation): number {
    const { n } = this.#terms;
    return verb === undefined ? Math.min(quorum, n) : (n >> 1) + 1;
  }

  /**
   * Whether a disk fault may have destroyed an acknowledged write by `atMs`. This is possible only if a single replica
   * acknowledged the write, and it had not yet reached the disks that lose no data.
   */
  #mayBeLost(write: ClientOperation, atMs: number): boolean {
    return this.#terms.losses && this.#acknowledgements(write) < 2 && atMs <= (write.safeMs ?? Infinity);
  }

  /**
   * Whether a call may have used a sloppy quorum. That requires that sloppy quorums were enabled for the call, and that
   * its result, if it got one, reported `sloppy: true`.
   */
  #isSloppy({ sloppy, saidSloppy = true }: ClientOperation): boolean {
    return saidSloppy && (sloppy ?? this.#terms.sloppy ?? false);
  }

  /**
   * Returns the earliest and the latest time at which a write's value may expire. The last acknowledged change to its
   * time to live takes precedence. The bounds need to hold only for reads that begin at `readMs` or later.
   */
  expires(write: ClientOperation, readMs = -Infinity): Expiry {
    if (write.adds) return this.#expiresWithValue(write, readMs);
    const changes = this.#changes.filter((change) => latestMs(change) > write.startMs);
    if (changes.length === 0) return this.#ownExpiry(write);
    const isSure = (call: ClientOperation) =>
      call.outcome === "ok" && !this.#mayBeLost(call, call.endMs) && !this.#isSloppy(call);
    const sure = isSure(write) ? changes.filter(isSure) : [];
    // An acknowledged `expire` call changed the time to live of some value. That was this write's value if the value
    // cannot have expired yet, or if the key had no other value. The second condition does not depend on clocks, so it
    // also holds while a node is paused or partitioned from the others.
    const aloneUntilMs = Math.min(readMs, this.#nextValueMs(write));
    const isReplaced = (call: ClientOperation) => {
      const untilMs = Math.max(this.#ownExpiry(call)[0], aloneUntilMs);
      return sure.some(({ startMs, endMs }) => startMs > latestMs(call) && endMs < untilMs);
    };
    const valid = [write, ...changes].filter((call) => !isReplaced(call));
    return [
      Math.min(...valid.map((call) => this.#ownExpiry(call)[0])),
      Math.max(...valid.map((call) => this.#ownExpiry(call)[1])),
    ];
  }

  /** The start of the earliest other put that `write` did not replace. Until then, the key has no competing value. */
  #nextValueMs(write: ClientOperation): number {
    const others = this.#where((other) =>
      other !== write && other.kind === "put" && other.outcome !== "failed"
    );
    return Math.min(Infinity, ...this.listed(others & ~this.replacedBy(write)).map(({ startMs }) => startMs));
  }

  /**
   * Returns the expiry bounds of an increment, which disappears together with the value that it was added to. That
   * value may be unknown, so the bounds cover every candidate.
   */
  #expiresWithValue({ startMs }: ClientOperation, readMs: number): Expiry {
    const values = this.writes.filter(({ adds, outcome }) => !adds && outcome !== "failed");
    const expiries = values.map((write) => this.expires(write, readMs)).filter(([, latest]) =>
      latest > startMs
    );
    return [Math.min(Infinity, ...expiries.map(([earliest]) => earliest)), Infinity];
  }

  /** Returns the expiry bounds that this write or `expire` call sets by itself, ignoring any later `expire` calls. */
  #ownExpiry(write: ClientOperation): Expiry {
    const expiry = this.#expires.get(write) ?? this.#expirySetBy(write);
    this.#expires.set(write, expiry);
    return expiry;
  }

  #expirySetBy(write: ClientOperation): Expiry {
    const { startMs, ttlMs, context } = write;
    if (ttlMs === undefined) return NEVER;
    if (ttlMs === "kept") {
      const read = this.#causes.get(context ?? -1);
      const found = read === undefined
        ? []
        : this.listed(this.shown(read)).map((operation) => this.expires(operation));
      if (found.length === 0) return NEVER;
      return [
        Math.max(...found.map(([earliest]) => earliest)),
        Math.max(...found.map(([, latest]) => latest)),
      ];
    }
    const { clockErrorMs = 0 } = this.#terms;
    return [startMs + ttlMs - clockErrorMs, latestMs(write) + ttlMs + clockErrorMs];
  }

  /**
   * Returns the writes that a read must not return, because a write that it returned or must have observed has replaced
   * them.
   */
  stale(read: ClientOperation): Writes {
    return memoized(
      this.#stale,
      read,
      () =>
        this.#replaced(this.shown(read) | this.known(read), this.atLeast) & ~this.#carried(read) &
        ~this.#leftBeside(read),
    );
  }

  /**
   * Returns the values that may outlive a plain write that replaced them, because a concurrent increment, append or
   * `expire` call copied them into a new version. On a counter, that call must have raced with a `set` or `delete`, and
   * the copied value may survive only as a losing sibling.
   */
  #carried(read: ClientOperation): Writes {
    if (this.type !== "shared" && this.type !== "counter") return NONE;
    const isRacing = (change: ClientOperation) =>
      this.writes.some((set) =>
        !set.adds && set.startMs < latestMs(change) && (change.startMs <= set.endMs || this.#mayBeLate(set))
      );
    const changes = [
      ...this.writes.filter(({ adds, outcome }) => adds && outcome !== "failed"),
      ...this.#changes,
      ...this.type === "counter" ? this.#refused : [],
    ]
      .filter((change) => change.startMs < read.endMs && (this.type === "shared" || isRacing(change)));
    const lastMs = Math.max(...changes.map(latestMs));
    const carried = this.#where(({ startMs }) => startMs < lastMs);
    return this.type === "shared"
      ? carried | this.#rewritten(read)
      : carried & this.shown({ ...read, values: read.losers ?? [] });
  }

  /**
   * Returns the values of plain writes that an unsuccessful compare-and-set or a refused Redis write may have stored
   * again as a new version. Such a value can outlive a concurrent plain write that the call did not see.
   */
  #rewritten(read: ClientOperation): Writes {
    const plain = this.writes.filter(({ verb, outcome }) => verb === undefined && outcome !== "failed");
    const unsuccessful = this.writes.filter(({ verb, outcome }) =>
      verb === "compareAndSet" && outcome !== "ok"
    );
    const swaps = [...unsuccessful, ...this.#refused].filter((swap) =>
      swap.startMs < read.endMs &&
      plain.some((write) =>
        write.startMs < swap.endMs && (swap.startMs <= write.endMs || this.#mayBeLate(write))
      )
    );
    const lastMs = Math.max(...swaps.map(({ endMs }) => endMs));
    return this.#where(({ verb, startMs }) => verb === undefined && startMs < lastMs);
  }

  /**
   * Returns the values of a `shared` key that may remain as siblings although a later write's context covered them. A
   * compare-and-set does not remove a value that has not reached a majority of the replicas. A sloppy write does not
   * remove the value of a compare-and-set if a linearizable read has stored that value again as a new version.
   */
  #leftBeside(read: ClientOperation): Writes {
    if (this.type !== "shared") return NONE;
    const begun = this.#where(({ outcome, startMs }) => outcome !== "failed" && startMs < read.endMs);
    const swaps = begun & this.#where(({ verb }) => verb === "compareAndSet");
    if (swaps === NONE) return NONE;
    const late = begun & this.#where((write) => write.verb === undefined && this.#mayBeLate(write));
    return this.listed(late).some((write) => this.#isSloppy(write)) ? late | swaps : late;
  }

  /**
   * Returns the writes that a read's context certainly covers.
   *
   * A retried write that took effect twice does not count merely because the read returned its value: the read may have
   * seen only the first version, and its context would not cover the second. Such a write still counts if the read must
   * have observed it. The checkers make no other exception for retried writes here.
   */
  readonly atLeast = (read: ClientOperation): Writes =>
    memoized(this.#atLeast, read, () => this.shown(read) & this.#once | this.known(read) | this.stale(read));

  /** Returns the writes that a read's context may cover: the upper bound that corresponds to {@link atLeast}. */
  readonly atMost = (read: ClientOperation): Writes =>
    memoized(this.#atMost, read, () => {
      if (read.asked > 0) return this.#before(read);
      const possible = this.#where((write) =>
        write.outcome !== "failed" && !write.hasBadContext && write.startMs < read.endMs
      );
      const gone = possible &
        this.#where((write) =>
          write.kind === "del" || write.verb === "compareAndSet" && write.outcome !== "ok" ||
          this.expires(write, read.startMs)[0] <= read.endMs
        );
      const there = this.shown(read) | gone |
        possible & (this.#outshone(read, gone) | this.#superseded(read, gone));
      return there | this.#replaced(there, this.atMost);
    });

  /**
   * Returns the `set` values that a read may omit because a competing write may have a later timestamp (last write
   * wins). Redis returns only the newest value, or nothing if that value is in `gone` (deleted or expired), and the
   * next atomic write removes the others. An earlier write can have the later timestamp only through clock error.
   * Clocks do not matter for a `string` key, because only atomic calls write it.
   */
  #outshone(read: ClientOperation, gone: Writes): Writes {
    if (this.type !== "counter" && this.type !== "string" && this.type !== "shared") return NONE;
    const sets = this.#where(({ asked, adds }) => this.type === "shared" ? asked > 0 : !adds);
    const swaps = this.#where(({ verb }) => verb === "compareAndSet");
    const rivals = (this.type === "shared" ? swaps : sets) & (this.shown(read) | gone);
    if (rivals === NONE) return NONE;
    const errorMs = this.type === "string" ? 0 : this.#terms.wrongClocks ? Infinity : WRITE_TIME_ERROR_MS;
    return sets &
      this.#where((write, own) =>
        this.listed(rivals & ~own & ~this.replacedBy(write)).some((rival) =>
          latestMs(rival) + errorMs > write.startMs
        )
      );
  }

  /**
   * Returns the increments that a Redis read of a counter may omit. A `set` or `delete` that did not reach a majority
   * (it was in doubt, was sloppy, or had a small W) can arrive after later increments that did not see it. It then
   * wins, and the increments survive only as a sibling, which native reads return but Redis reads do not.
   */
  #superseded(read: ClientOperation, gone: Writes): Writes {
    if (this.type !== "counter" || !read.showsOne) return NONE;
    const adds = this.#where(({ adds = false }) => adds);
    const bases = this.shown(read) & ~adds || gone & ~adds;
    return this.listed(bases).some((write) => this.#mayBeLate(write)) ? adds : NONE;
  }

  /** Whether a write may reach a majority of the key's owners only after its call has ended. */
  #mayBeLate(write: ClientOperation): boolean {
    if (write.outcome !== "ok") return write.outcome !== "failed";
    return this.#isSloppy(write) || 2 * write.quorum <= this.#terms.n;
  }

  /** The writes that a write certainly replaced. */
  replacedBy(write: ClientOperation): Writes {
    const cause = this.#causeOf(write);
    return cause === undefined ? NONE : this.atLeast(cause);
  }

  /**
   * Returns the read whose context the write used. For an overwrite (`set`, or `delete` without a context), this is a
   * synthetic operation that stands for the read which the coordinator makes before writing.
   */
  #causeOf(write: ClientOperation): ClientOperation | undefined {
    if (write.asked === 0) return this.#causes.get(write.context ?? -1);
    const known = this.#questions.get(write);
    if (known !== undefined) return known;
    const question = { ...write, kind: "get" as const, quorum: write.asked, isFinal: false };
    // The result's `sloppy` flag describes only the last attempt, but a read may return an earlier attempt's version.
    if (write.isTwice) question.saidSloppy = undefined;
    this.#questions.set(write, question);
    return question;
  }

  /**
   * Returns all writes that an overwrite (`set`, or `delete` without a context) may have replaced. These include every
   * write that began before the overwrite ended, even if the overwrite failed. If a later atomic write or overwrite may
   * not have seen this one, their timestamps decide the order, so clock error extends that period. When an overwrite
   * loses, the writes that it had replaced disappear with it.
   */
  #before(write: ClientOperation): Writes {
    const index = this.writes.findIndex(({ id }) => id === write.id);
    const harmlessMs = harmlessFromMs(write);
    const byClockMs = harmlessMs + this.#clockErrorMs;
    const losers = this.type === "string"
      ? []
      : this.writes.filter((other) =>
        other.asked > 0 && other.outcome !== "failed" && other.startMs >= harmlessMs &&
        other.startMs < byClockMs &&
        (this.replacedBy(other) & bit(index)) === NONE
      );
    const plainMs = Math.min(byClockMs, Math.max(harmlessMs, ...losers.map(({ endMs }) => endMs)));
    const isLate = this.#mayBeLate(this.writes[index]!);
    return this.#where(({ startMs, adds, verb }) =>
      startMs < (isLate && (adds || verb) ? byClockMs + RACE_MS : plainMs)
    );
  }

  get #clockErrorMs(): number {
    return this.#terms.wrongClocks ? Infinity : this.#terms.clockErrorMs ?? 0;
  }

  /**
   * Finds an overwrite that the read must have observed and that is certainly later than `set`, even if `set` failed or
   * was sloppy. An overwrite does not count if a write of another kind may have replaced it before `set` arrived.
   */
  findLaterOverwrite(read: ClientOperation, set: ClientOperation): ClientOperation | undefined {
    const others = this.#where(({ asked, outcome, startMs }) =>
      asked === 0 && outcome !== "failed" && startMs < read.endMs
    );
    return this.listed(this.known(read)).find((write) =>
      write.asked > 0 && write.startMs > harmlessFromMs(set) + this.#clockErrorMs &&
      (others & ~this.replacedBy(write)) === NONE
    );
  }

  /** Returns everything that the writes in `set` replaced. `coverage` gives the writes that a read's context covers. */
  #replaced(set: Writes, coverage: (read: ClientOperation) => Writes): Writes {
    let replaced = NONE;
    for (const write of this.listed(set)) {
      const cause = this.#causeOf(write);
      if (cause !== undefined) replaced |= coverage(cause);
    }
    return replaced;
  }

  /** Returns the writes that satisfy the predicate. The predicate's second argument is the write's own bit. */
  #where(isIn: (write: ClientOperation, own: Writes) => boolean): Writes {
    let set = NONE;
    for (const [index, write] of this.writes.entries()) if (isIn(write, bit(index))) set |= bit(index);
    return set;
  }
}

/**
 * Returns the latest time at which a write may take effect. Overwrites and atomic calls carry a lease (a time limit for
 * creating their version), and report a failure only after it has expired. Any other unsuccessful write may still take
 * effect for a while after its timeout.
 */
function latestMs(write: ClientOperation): number {
  const { outcome, startMs, timeoutMs, asked, adds, verb, kind } = write;
  const hasLease = asked > 0 || adds || verb !== undefined || kind === "expire";
  return outcome === "ok" || hasLease ? harmlessFromMs(write) : startMs + timeoutMs + LATE_MS;
}

/** The earliest and the latest time at which a value may expire. */
type Expiry = readonly [earliestMs: number, latestMs: number];

const NEVER: Expiry = [Infinity, Infinity];

const BITS: Writes[] = [];

function bit(index: number): Writes {
  return BITS[index] ??= 1n << BigInt(index);
}

/**
 * Returns the cached result for a read, or computes and caches it. A write begins after the read whose context it uses,
 * so no result should depend on itself. If a faulty history has such a cycle, the recursive call gets the empty set.
 */
function memoized(memo: Map<ClientOperation, Writes>, read: ClientOperation, work: () => Writes): Writes {
  const known = memo.get(read);
  if (known !== undefined) return known;
  memo.set(read, NONE);
  const set = work();
  memo.set(read, set);
  return set;
}
