/** The messages about backups, which the operator receives from the command and from the other members. */

import { type Infer, integer, nullable, real, record } from "../../storage/util/schema.ts";
import type { Refusal } from "../dynamo/ring/refusal.ts";

const POSITION = {
  /** The epoch of the node's ring when the backup ended. */
  epoch: integer(0),
  /** The last GC round that the node had announced when the backup began. */
  announcedRound: integer(0),
  /** The last GC round that the node had sealed when the backup ended. */
  sealedRound: integer(0),
};
export const backupPositionSchema = record(POSITION);
const lastBackupSchema = record({ ...POSITION, ageMs: real(0, Number.MAX_VALUE) });

/** The place of a backup in the cluster's history: see `actors/node/backup_risks.ts`. */
export type BackupPosition = Infer<typeof backupPositionSchema>;
export type LastBackup = Infer<typeof lastBackupSchema>;

export const BACKUP_MESSAGES = {
  /** Describes this node's latest backup to a directory; null if there is none, or a new one is in progress. */
  lastBackup: { body: record({}), reply: nullable(lastBackupSchema) },
};

/** Starts a backup. */
export type BackupRequest = {
  /**
   * An empty or new directory on the node's machine. If it is null, the node keeps the backup itself, to be downloaded
   * with `readBackup`.
   */
  readonly directory: string | null;
};

/** The outcome of a backup: the location and size of the finished backup, or the reason why it failed. */
export type BackupOutcome = {
  readonly ok: true;
  readonly directory: string;
  readonly files: number;
  readonly sizeBytes: number;
  readonly keys: number;
  /**
   * Human-readable descriptions of what restoring the cluster from this backup may lose or resurrect. Absent if it is
   * safe.
   */
  readonly risks?: readonly string[];
} | Refusal;

/** Response to `backup`. The number identifies the backup in `backupProgress`. */
export type BackupBegun = { readonly ok: true; readonly number: number } | Refusal;

/** Response to `readBackup`: 1 MiB of the file, or less at its end. */
export type BackupChunk = { readonly ok: true; readonly bytes: Uint8Array } | Refusal;

/** Response to `backupProgress`: the fraction completed, from 0 to 1, and the outcome once the backup has finished. */
export type BackupProgress =
  | { readonly ok: true; readonly fraction: number; readonly outcome: BackupOutcome | null }
  | Refusal;
