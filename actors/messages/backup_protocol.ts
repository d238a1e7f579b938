/** The messages about backups, which the operator receives from the command and from the other members. */

import { LIMITS } from "../../storage/util/limits.ts";
import {
  flag,
  hexId,
  type Infer,
  integer,
  list,
  nullable,
  oneOf,
  type ProtocolOf,
  record,
  text,
} from "../../storage/util/schema.ts";
import type { Refusal } from "../dynamo/ring/refusal.ts";

export const backupPositionSchema = record({
  /** The epoch of the node's ring when the backup ended. */
  epoch: integer(0),
  /** The last GC round that the node had announced when the backup began. */
  announcedRound: integer(0),
  /** The last GC round that the node had sealed when the backup ended. */
  sealedRound: integer(0),
});

/** The place of a backup in the cluster's history: see `actors/node/backup_risks.ts`. */
export type BackupPosition = Infer<typeof backupPositionSchema>;

export const backupInstantSchema = record({
  /** The id of the freeze. */
  id: hexId(16),
  /** When the freeze was sent, on its sender's wall clock, in ISO 8601. */
  at: text(64),
  /** The members whose backups are of this instant. */
  members: list(hexId(16), LIMITS.members),
});

/** The moment at which the stores of a backup set were frozen together. */
export type BackupInstant = Infer<typeof backupInstantSchema>;

const backupStateSchema = record({
  phase: oneOf("idle", "waiting", "preparing", "ready"),
  /** The instant of the member's latest backup since it started. */
  instant: nullable(backupInstantSchema),
});
export type BackupState = Infer<typeof backupStateSchema>;

/** The messages of `actors/admin/backup_meeting.ts`. Since version 9.3. */
export const BACKUP_MESSAGES = {
  backupState: { body: record({}), reply: backupStateSchema },
  /** Pins a copy of the store, and stops the store for at most `leaseMs`. Replies whether the store is frozen. */
  freeze: { body: record({ id: hexId(16), leaseMs: integer(1, 1_000) }), reply: flag },
  /** Lets the store continue. Replies whether it was still frozen. */
  thaw: { body: record({ id: hexId(16) }), reply: flag },
  /** Announces the instant of the set. The listed members keep their pins. */
  backupInstant: { body: backupInstantSchema },
};
export type MeetingProtocol = ProtocolOf<typeof BACKUP_MESSAGES>;

/** Starts a backup. */
export type BackupRequest = {
  /**
   * An empty or new directory on the node's machine. If it is null, the node keeps the backup itself, to be downloaded
   * with `readBackup`.
   */
  readonly directory: string | null;
  /** Whether to make the backup at once, and not at one instant with the other members. Since version 9.3. */
  readonly alone?: boolean;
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
  | {
    readonly ok: true;
    readonly fraction: number;
    readonly outcome: BackupOutcome | null;
    /** The addresses of the members that have not begun their backups; absent if the node is not waiting for any. */
    readonly waitingFor?: readonly string[];
  }
  | Refusal;
