/**
 * Makes backups of a node, one at a time. A backup may take longer than a request, so clients poll for its progress.
 *
 * A backup without a directory is a snapshot: the node keeps it beside its data while a client downloads it. The
 * client can read the files of the snapshot, and no others. A snapshot holds on to disk space, so the node removes it
 * when the client is done, or has been silent for {@link SNAPSHOT_LEASE_MS}.
 */

import { DiskError, type Environment } from "../../storage/env/environment.ts";
import type {
  BackupBegun,
  BackupChunk,
  BackupOutcome,
  BackupProgress,
  BackupRequest,
} from "../messages/backup_protocol.ts";
import type { BackupCaller, BackupMeeting } from "./backup_meeting.ts";

/** Creates, reads and removes the files of a node's backups. */
export interface BackupFiles {
  /**
   * Makes a backup in `directory`, or a snapshot for download if `directory` is null. Resolves to an outcome even if
   * the backup fails. Without `caller`, it does not meet the other members.
   */
  make(
    directory: string | null,
    onProgress: (fraction: number) => void,
    caller: BackupCaller | null,
  ): Promise<BackupOutcome>;
  /** Reads a chunk of a file of the snapshot; null if the snapshot has no such file. Rejects with a `DiskError`. */
  readSnapshot(path: string, offset: number): Promise<Uint8Array | null>;
  /** Removes the snapshot. Never rejects. */
  clearSnapshot(): Promise<void>;
  /** The wall-clock time of the latest finished backup to a directory. Snapshots for download do not count. */
  lastAtMs(): number | null;
}

export const SNAPSHOT_LEASE_MS = 60_000;
/** How long a backup to a directory waits for the other members, whose machines have timers of their own. */
export const MEETING_MS = 180_000;
/** How long a snapshot waits for the other members. One command asks them all at once. */
const SNAPSHOT_MEETING_MS = 10_000;
const NUMBERS = 2 ** 30;

interface Job {
  readonly number: number;
  readonly isSnapshot: boolean;
  fraction: number;
  waitingFor: readonly string[];
  outcome: BackupOutcome | null;
  /** The time (`Clock.now`) at which the client is considered gone, unless it sends another request first. */
  leaseEndMs: number;
}

export class Backups {
  #job: Job | null = null;
  /** The removal of the last snapshot. The next backup waits for it, because it may use the same directory. */
  #clearing = Promise.resolve();

  constructor(
    readonly files: BackupFiles,
    readonly meeting: BackupMeeting,
    readonly environment: Pick<Environment, "random" | "clock">,
  ) {}

  begin({ directory, alone }: BackupRequest): BackupBegun {
    this.expire();
    if (this.#job?.outcome === null || this.#hasSnapshot) {
      const message =
        "another backup is being made or downloaded; try again when it is done, or a minute after " +
        "its command has ended";
      return { ok: false, code: "busy", message };
    }
    // The number is random: a counter would repeat after a restart, and a client could then poll the wrong backup.
    const number = 1 + this.environment.random.integer(NUMBERS);
    const job: Job = {
      number,
      isSnapshot: directory === null,
      fraction: 0,
      waitingFor: [],
      outcome: null,
      leaseEndMs: 0,
    };
    this.#job = job;
    this.#renew(number);
    const caller: BackupCaller = {
      waitMs: job.isSnapshot ? SNAPSHOT_MEETING_MS : MEETING_MS,
      isGone: () => this.environment.clock.now() >= job.leaseEndMs,
      onWaiting: (addresses) => job.waitingFor = addresses,
    };
    const failed = (error: unknown): BackupOutcome => ({ ok: false, code: "failed", message: String(error) });
    void this.#clearing
      .then(() => this.files.make(directory, (fraction) => job.fraction = fraction, alone ? null : caller))
      .finally(() => this.meeting.leave())
      .catch(failed)
      .then((outcome) => job.outcome = outcome);
    return { ok: true, number };
  }

  progress(number: number): BackupProgress {
    const job = this.#renew(number);
    if (job === null) return unknown(number);
    const { fraction, outcome, waitingFor } = job;
    return { ok: true, fraction, outcome, ...waitingFor.length > 0 && { waitingFor } };
  }

  async read(number: number, path: string, offset: number): Promise<BackupChunk> {
    if (this.#renew(number) === null) return unknown(number);
    try {
      const bytes = this.#hasSnapshot ? await this.files.readSnapshot(path, offset) : null;
      if (bytes !== null) return { ok: true, bytes };
      return { ok: false, code: "not-found", message: `backup ${number} has no such file to download` };
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return { ok: false, code: "disk", message: error.message };
    }
  }

  /**
   * Releases a snapshot. If it is still being created, the first call to {@link Backups.expire} after it is complete
   * removes it. Cancels any backup that is still waiting for other members.
   */
  async end(number: number): Promise<{ readonly ok: true }> {
    if (this.#job?.number === number) this.abandon();
    this.expire();
    await this.#clearing;
    return { ok: true };
  }

  /** Treats the client of the current backup as gone. */
  abandon(): void {
    if (this.#job !== null) this.#job.leaseEndMs = -Infinity;
  }

  /** Removes the snapshot if its client's lease has expired. Call this periodically. */
  expire(): void {
    if (!this.#hasSnapshot || this.environment.clock.now() < this.#job!.leaseEndMs) return;
    this.#job = null;
    this.#clearing = this.files.clearSnapshot();
  }

  get #hasSnapshot(): boolean {
    return this.#job?.isSnapshot === true && this.#job.outcome?.ok === true;
  }

  /** Returns the backup with this number, and renews its client's lease. */
  #renew(number: number): Job | null {
    const job = this.#job;
    if (job?.number !== number) return null;
    if (job.leaseEndMs !== -Infinity) job.leaseEndMs = this.environment.clock.now() + SNAPSHOT_LEASE_MS;
    return job;
  }
}

function unknown(number: number) {
  const message = `the node does not know backup ${number}, because it has restarted or waited too long; ` +
    "restart the backup";
  return { ok: false, code: "unknown", message } as const;
}
