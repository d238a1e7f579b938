/**
 * Remembers that a node has lost records of which no other node has an intact copy
 * (`actors/dynamo/recovery/last_copy.ts`). Nothing can repair such a loss, so a file in the data directory marks it
 * until the operator restores a backup, or removes the file to accept the loss.
 *
 * Only the file's existence counts. It has a line of text because some archives and object stores drop empty files.
 */

import { writeAll } from "../../storage/engine/files.ts";
import { type Disk, DiskError, type Environment } from "../../storage/env/environment.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";

const ADVICE = "restore a backup, or remove the marker file to accept the loss";
const MARKER_TEXT = encodeUtf8(`This node has lost data that had no other replica: ${ADVICE}.\n`);
/** The error that a node logs when it marks a loss, and at every start until the loss is accepted. */
export const DATA_LOST =
  `missing or corrupted records have no other replica: writes may be lost, and deleted keys may return; ${ADVICE}`;

type MarkerEnvironment = Pick<Environment, "disk" | "log">;

export function lossPath(path: string): string {
  return `${path}/lost-data`;
}

/** Whether the data directory `path` has a loss that the operator has not accepted. False if the disk cannot tell. */
export function hasLoss(disk: Disk, path: string): boolean {
  try {
    return disk.exists(lossPath(path));
  } catch (error) {
    if (error instanceof DiskError) return false;
    throw error;
  }
}

/** Marks a loss durably. Call this before the evidence of the loss is discarded. @throws {DiskError} */
export async function markLoss({ disk, log }: MarkerEnvironment, path: string): Promise<void> {
  log.error(DATA_LOST, { marker: lossPath(path) });
  using file = disk.open(lossPath(path), { write: true, create: true });
  try {
    if (file.size() === 0) writeAll(file, [MARKER_TEXT], 0);
    await file.sync();
  } catch (error) {
    // An empty marker counts, too, and the next start writes its text.
    if (!(error instanceof DiskError)) throw error;
  }
  await disk.syncDirectory(path);
}

/** Logs a loss that an earlier run has marked, and writes the text of a marker that is empty. */
export async function recallLoss(environment: MarkerEnvironment, path: string): Promise<void> {
  if (!hasLoss(environment.disk, path)) return;
  try {
    await markLoss(environment, path);
  } catch (error) {
    // The marker is there already, so the node may start even if it cannot write to it.
    if (!(error instanceof DiskError)) throw error;
  }
}
