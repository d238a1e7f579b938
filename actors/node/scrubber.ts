/**
 * The scrub reads the files of the store once a week, so that damage is found while other replicas still have the data.
 *
 * A pass covers the files that existed when it began, in the order of their numbers. A file that is replaced by
 * compaction in the meantime is skipped, because the compaction has read it. The pass is spread over the week by the
 * wall clock, and its position is saved in the node's journal. A restart therefore repeats at most one file, and causes
 * no burst of reads.
 *
 * A file that cannot be read is skipped, and retried between the other files. Until it has been read, no pass counts as
 * complete.
 *
 * The scrub repairs nothing. The engine marks a damaged file as if a client had read it, and the backfiller then has it
 * rebuilt (`actors/repair/recovery.ts`).
 */

import type { Scrubbing, StoreFile } from "../../storage/engine/engine.ts";
import type { Environment, Timer } from "../../storage/env/environment.ts";
import { array, encodeWhole, u64 } from "../../storage/util/binary.ts";
import { readWhole } from "../../storage/util/byte_reader.ts";
import type { ScrubStatus } from "../messages/store_protocol.ts";
import type { EngineOwner } from "../replica_store/options.ts";
import type { Throttle } from "../runtime/budget.ts";
import { withJitter } from "../runtime/periodic.ts";
import type { NodeJournal } from "./node_journal.ts";
import type { FailureStreak } from "../../storage/util/failure_streak.ts";
import { isExpected, throwIfBug } from "../../storage/util/expected.ts";

const WEEK_MS = 7 * 86_400_000;
/** The pause after a start or a failure, as a fraction of the duration of a pass: one minute for a weekly pass. */
const REST_SHARE = 60_000 / WEEK_MS;
const MIN_REST_MS = 100;
/** A file that could not be read is retried after this multiple of the `REST_SHARE` pause: ten minutes by default. */
const RETRY_RESTS = 10;
/** A pass that is late, because the node was down or paused, runs at most this many times as fast as usual. */
const CATCH_UP = 8;
/** The key under which the scrub's position is saved in the node's journal. */
const SCRUB = "scrub";
const numbers = array(null, u64);

interface Pass {
  /** The pass has yet to read the files with numbers above `after`, up to `upTo`. */
  readonly after: number;
  readonly upTo: number;
  readonly beganMs: number;
  /** When the last full pass ended; 0 if there was none. */
  readonly lastPassMs: number;
  /** The files that could not be read, in the order in which they will be retried. */
  readonly unread?: readonly number[];
}

export interface ScrubberOptions {
  readonly env: Pick<Environment, "clock" | "log" | "random">;
  readonly journal: Pick<NodeJournal, "get" | "set">;
  readonly budget: Throttle;
  readonly failures?: FailureStreak;
  /** The duration over which one pass is spread. Default: a week. */
  readonly scrubEveryMs?: number | undefined;
}

/** Scrubs one store, until the store's actor stops or crashes. */
export class Scrubber {
  readonly #everyMs: number;
  readonly #restMs: number;
  #pass: Pass | null;
  #fraction = 0;
  #found = 0;
  #retryAt = -Infinity;
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(readonly options: ScrubberOptions, readonly engine: Scrubbing, readonly owner: EngineOwner) {
    this.#everyMs = options.scrubEveryMs ?? WEEK_MS;
    this.#restMs = Math.max(MIN_REST_MS, REST_SHARE * this.#everyMs);
    this.#pass = loadPass(options.journal);
    if (this.#pass !== null) this.#fraction = this.#plan(this.#pass).fraction;
    // Add jitter to the first step, because its time determines the schedule of all later passes.
    this.#wait(withJitter(this.#restMs, options.env.random));
    owner.onStop(() => {
      this.#isStopped = true;
      this.#timer?.cancel();
    });
  }

  status(): ScrubStatus {
    return { lastPassMs: this.#pass?.lastPassMs || null, fraction: this.#fraction, found: this.#found };
  }

  #wait(delayMs: number): void {
    if (this.#isStopped) return;
    const onFailed = (error: unknown) => {
      if (isExpected(error)) this.#wait(this.#restMs);
      else this.owner.crash(error);
    };
    const step = () => void this.#step().then((nextMs) => this.#wait(nextMs), onFailed);
    this.#timer = this.options.env.clock.after(Math.ceil(delayMs), step);
  }

  /** Performs the scrub work that is due, and returns the delay in milliseconds until the next step. */
  async #step(): Promise<number> {
    const { clock } = this.options.env;
    const nowMs = Math.max(0, Math.floor(clock.wall()));
    if (this.#pass === null) await this.#begin(nowMs, 0);
    // A clock that was set back must not stop the scrub.
    else if (this.#pass.beganMs > nowMs) await this.#save({ ...this.#pass, beganMs: nowMs });
    if (clock.now() >= this.#retryAt) await this.#retry();
    const pass = this.#pass!;
    const { unread = [] } = pass;
    if (unread.length === 0) this.options.failures?.clear();
    const { file, share, fraction } = this.#plan(pass);
    this.#fraction = fraction;
    const dueMs = pass.beganMs + (fraction + share) * this.#everyMs;
    if (nowMs < dueMs) {
      return Math.min(dueMs - nowMs, unread.length > 0 ? RETRY_RESTS * this.#restMs : Infinity);
    }
    if (file === undefined) {
      await this.#begin(nowMs, unread.length > 0 ? pass.lastPassMs : nowMs);
      return 0;
    }
    await this.#save({ ...pass, after: file.number, unread: await this.#scrub(file.number) });
    this.#fraction = Math.min(1, fraction + share);
    return file.number === pass.upTo ? 0 : share * this.#everyMs / CATCH_UP;
  }

  /** Retries the files that could not be read earlier, and stops at the first one that fails again. */
  async #retry(): Promise<void> {
    for (const file of this.#pass!.unread ?? []) {
      const unread = await this.#scrub(file);
      await this.#save({ ...this.#pass!, unread });
      if (unread.includes(file)) return;
    }
  }

  /** Scrubs one file. Returns the updated list of files that could not be read. */
  async #scrub(file: number): Promise<number[]> {
    const { env: { clock, log }, budget, failures } = this.options;
    const others = this.#pass!.unread?.filter((other) => other !== file) ?? [];
    await budget.spend(0); // waits while background work is paused
    try {
      const damage = await this.engine.scrub(file, (sizeBytes) => budget.spend(sizeBytes));
      this.#found += damage.length;
      if (damage[0]) {
        log.warn("the scrub found unreadable parts in a file", { ...damage[0], places: damage.length });
      }
      return others;
    } catch (error) {
      throwIfBug(error);
      if (this.#isStopped) throw error;
      log.warn("the scrub of a file failed; will retry later", { reason: String(error) });
      failures?.add(error);
      this.#retryAt = clock.now() + RETRY_RESTS * this.#restMs;
      return [...others, file];
    }
  }

  /** Returns the next file of a pass, its `share` of the store, and the `fraction` that is done. */
  #plan({ after, upTo }: Pass): { file: StoreFile | undefined; share: number; fraction: number } {
    const sizeOf = (files: readonly StoreFile[]) => files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    const files = this.engine.filesToScrub();
    const left = files.filter(({ number }) => number > after && number <= upTo);
    if (left.length === 0) return { file: undefined, share: 0, fraction: 1 };
    const file = left.reduce((a, b) => a.number < b.number ? a : b);
    const totalBytes = sizeOf(files);
    return { file, share: file.sizeBytes / totalBytes, fraction: 1 - sizeOf(left) / totalBytes };
  }

  #begin(beganMs: number, lastPassMs: number): Promise<void> {
    const upTo = this.engine.filesToScrub().reduce((last, { number }) => Math.max(last, number), 0);
    return this.#save({ ...this.#pass, after: 0, upTo, beganMs, lastPassMs });
  }

  /** Makes `pass` the current position, and saves it. If saving fails, this rejects, but the scrub still continues. */
  async #save(pass: Pass): Promise<void> {
    if (this.#isStopped) return;
    this.#pass = pass;
    await savePass(this.options.journal, pass);
  }
}

export function savePass(
  journal: ScrubberOptions["journal"],
  { after, upTo, beganMs, lastPassMs, unread = [] }: Pass,
): Promise<void> {
  return journal.set(SCRUB, encodeWhole(numbers, [after, upTo, beganMs, lastPassMs, ...unread]));
}

/** Loads the scrub's position from the journal. Returns null if no pass has begun yet. */
export function loadPass(journal: ScrubberOptions["journal"]): Pass | null {
  const bytes = journal.get(SCRUB);
  const fields = bytes && readWhole(bytes, numbers.read);
  if (!fields || fields.length < 4) return null;
  return {
    after: fields[0]!,
    upTo: fields[1]!,
    beganMs: fields[2]!,
    lastPassMs: fields[3]!,
    ...fields.length > 4 && { unread: fields.slice(4) },
  };
}
