/** Saves the time, ring epoch and GC rounds of a node's latest backup in its journal. */

import { encodeWhole, hex, struct, u64 } from "../../storage/util/binary.ts";
import { readWhole } from "../../storage/util/byte_reader.ts";
import type { BackupPosition } from "../messages/backup_protocol.ts";
import type { NodeJournal } from "./node_journal.ts";

export interface SavedBackup extends BackupPosition {
  readonly clusterId: string;
  /** When the backup was taken, as a whole number of milliseconds on the wall clock. */
  readonly takenAtMs: number;
}

const BACKUP = "backup";
const layout = struct({
  clusterId: hex(16),
  takenAtMs: u64,
  epoch: u64,
  announcedRound: u64,
  sealedRound: u64,
});

export function loadLastBackup(journal: NodeJournal): SavedBackup | null {
  const bytes = journal.get(BACKUP);
  return bytes && readWhole(bytes, layout.read);
}

/** Resolves when the entry is durable. Rejects with an `EngineError`. */
export function saveLastBackup(journal: NodeJournal, backup: SavedBackup): Promise<void> {
  return journal.set(BACKUP, encodeWhole(layout, backup));
}
