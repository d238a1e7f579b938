/**
 * Runs a group of Deno KV commits as one transaction.
 *
 * The nodes know nothing of versionstamps or `KvU64`. So this process finds out what the keys hold, computes the
 * commits one after the other, and sends the new values with a check of every key. If a key has changed, nothing is
 * written, and it starts over. The first attempt guesses what the keys hold, mostly from memory, to save the read.
 *
 * A transaction whose response is lost is in doubt, and must never be computed again: a sum would count twice. If it
 * checks an existing value that it replaces, it cannot pass twice, so it is sent again unchanged. A check of absence
 * gives no such protection, because someone may have deleted the key again. If the second sending fails its checks,
 * either the first one or another writer has changed the keys, and only the transaction's own stamp tells which.
 */

import { sleep } from "../../../storage/env/sleep.ts";
import { backoffMs } from "../../../storage/util/backoff.ts";
import { decodeLatin1, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { type AtomicOperation, DenamoError } from "../../api/client_mod.ts";
import { type KvDatabase, REQUEST } from "./database.ts";
import { ABSENT, type KnownKey } from "./known_keys.ts";
import { encodeStamped } from "./layout.ts";
import { type KvCommit, MUTATION } from "./messages.ts";
import { applyCommit, keysOfCommit, type NewValue } from "./mutations.ts";

/** The commit's versionstamp, null if a check has failed, or its error. */
export type CommitOutcome = Uint8Array | Error | null;

/**
 * After this many writes of a key in a row, the key is read although it is remembered. Otherwise a busy process would
 * always commit between the read and the commit of another process, which would starve.
 */
const MAX_WRITES_FROM_MEMORY = 8;
const CONFLICT_BACKOFF = { minMs: 1, maxMs: 32 };

class UnknownOutcome extends Error {
  constructor(cause: DenamoError) {
    super(`the outcome of the commit is unknown: it has taken effect once, or not at all (${cause.code})`, {
      cause,
    });
  }
}

/** Returns the outcome of each commit. Never rejects. */
export async function commitGroup(
  database: KvDatabase,
  commits: readonly KvCommit[],
  deadline: number,
): Promise<CommitOutcome[]> {
  const { clock, random } = database.environment;
  try {
    for (let tries = 0;; tries++) {
      const outcomes = await new CommitAttempt(database, commits, deadline).run(tries === 0);
      if (outcomes !== null) return outcomes;
      if (tries === 0) continue;
      if (clock.now() >= deadline) {
        throw new Error("other processes keep changing the keys; nothing was written");
      }
      await sleep(clock, backoffMs(CONFLICT_BACKOFF, tries - 1, random.next()));
    }
  } catch (error) {
    const isShared = error instanceof UnknownOutcome || (error instanceof DenamoError && error.isTemporary);
    if (isShared || commits.length === 1) return commits.map(() => error as Error);
    // The error may concern only one commit, for example one that writes a forbidden key.
    const outcomes: CommitOutcome[] = [];
    for (const commit of commits) outcomes.push(...await commitGroup(database, [commit], deadline));
    return outcomes;
  }
}

class CommitAttempt {
  /** These three maps have the names of `keysOfCommit` as their keys. */
  readonly #keys: Map<string, Uint8Array>;
  readonly #states = new Map<string, KnownKey>();
  readonly #changes = new Map<string, NewValue>();

  constructor(
    readonly database: KvDatabase,
    readonly commits: readonly KvCommit[],
    readonly deadline: number,
  ) {
    this.#keys = new Map(commits.flatMap((commit) => [...keysOfCommit(commit)]));
  }

  /** Returns null if the keys do not hold what the attempt has assumed. Nothing is written then. */
  async run(mayGuess: boolean): Promise<CommitOutcome[] | null> {
    if (mayGuess) this.#guess();
    const isGuess = this.#states.size > 0;
    const unknown = [...this.#keys].filter(([name]) => !this.#states.has(name));
    if (unknown.length > 0) {
      const states = await this.database.read(unknown.map(([, key]) => key), this.deadline);
      for (const [at, [name]] of unknown.entries()) this.#states.set(name, states[at]!);
    }
    const outcomes = this.#compute();
    // Without a write, the outcomes need only a read at one instant.
    if (this.#changes.size === 0) return isGuess ? null : outcomes;
    try {
      return await this.#send() ? outcomes : null;
    } catch (error) {
      // A remembered context becomes invalid if the cluster's secret changes.
      if (isGuess && error instanceof DenamoError && error.code === "bad-context") return null;
      throw error;
    }
  }

  #guess(): void {
    const [only] = this.commits[0]!.mutations;
    // A wrong guess costs little for one key, and a key that was not read before it is written is probably new.
    const isLoneWrite = this.#keys.size === 1 && only?.type !== MUTATION.delete;
    for (const [name, key] of this.#keys) {
      const state = this.database.known.recall(key) ?? (isLoneWrite ? ABSENT : null);
      if (state !== null && state.writes < MAX_WRITES_FROM_MEMORY) this.#states.set(name, state);
    }
    for (const { key, stamp } of this.commits.flatMap(({ checks }) => checks)) {
      if (stamp.length === 0) this.#states.getOrInsert(decodeLatin1(key), ABSENT);
    }
  }

  #compute(): CommitOutcome[] {
    const values = new Map(this.#states.entries().map(([name, { value }]) => [name, value]));
    return this.commits.map((commit) => {
      const stamp = this.database.stamps.next();
      const changes = applyCommit(commit, values, stamp);
      if (!(changes instanceof Map)) return changes;
      for (const [name, change] of changes) {
        values.set(name, change.value);
        const staysAbsent = change.value === null && this.#states.get(name)!.value === null;
        if (staysAbsent) this.#changes.delete(name);
        else this.#changes.set(name, change);
      }
      return stamp;
    });
  }

  #buildTransaction(): AtomicOperation {
    const { client, layout, environment } = this.database;
    const transaction = client.atomic();
    for (const [name, key] of this.#keys) {
      const stored = layout.toStored(key);
      transaction.check({ key: stored, context: this.#states.get(name)!.context });
      const { value, expiresAtMs = 0 } = this.#changes.get(name) ?? {};
      // Deno has computed the time from this machine's clock, which may differ from the cluster's.
      const ttlMs = Math.min(Math.max(1, Math.ceil(expiresAtMs - environment.clock.wall())), LIMITS.ttlMs);
      if (value === null) transaction.delete(stored);
      else if (value) transaction.set(stored, encodeStamped(value), expiresAtMs === 0 ? {} : { ttlMs });
    }
    return transaction;
  }

  /** Returns whether the transaction has committed. */
  async #send(): Promise<boolean> {
    const { database } = this;
    const transaction = this.#buildTransaction();
    const result = await database.persist(this.deadline, () => transaction.commit(REQUEST)).catch(
      async (error) => {
        if (!(error instanceof DenamoError) || error.definite) throw error;
        if (await this.#settle(transaction).catch(() => false)) return null;
        throw new UnknownOutcome(error);
      },
    );
    if (result === null) return true;
    if (!result.isCommitted) return false;
    for (const [name, { value }] of this.#changes) {
      const key = this.#keys.get(name)!;
      const context = value && result.contextOf(database.layout.toStored(key));
      database.known.remember(key, { value, context, writes: this.#states.get(name)!.writes + 1 });
    }
    return true;
  }

  /** Returns true if a transaction in doubt is now known to have its effect. */
  async #settle(transaction: AtomicOperation): Promise<boolean> {
    const { database } = this;
    const deadline = database.chooseDeadline();
    const names = [...this.#changes.keys()];
    if (names.some((name) => this.#states.get(name)!.value !== null)) {
      const again = await database.persist(deadline, () => transaction.commit(REQUEST), true);
      if (again.isCommitted) return true;
    }
    const states = await database.read([...this.#keys.values()], deadline);
    const hasOwnStamp = this.#keys.keys().some((name, at) => {
      const written = this.#changes.get(name)?.value;
      const found = states[at]!.value;
      return written && found && equalBytes(written.stamp, found.stamp);
    });
    // A delete leaves no stamp. But if it has no checks and its keys are gone, it does not matter who deleted them.
    const onlyDeletes = this.commits.every(({ checks, mutations }) =>
      checks.length === 0 && mutations.every(({ type }) => type === MUTATION.delete)
    );
    return hasOwnStamp || (onlyDeletes && states.every(({ value }) => value === null));
  }
}
