/**
 * Remembers that a node has lost records of which no other node has a copy. Nothing can repair such a loss, so an empty
 * file in the data directory marks it until the operator restores a backup, or removes the file to accept the loss.
 */

import { type Disk, DiskError, type Environment, type Log } from "../../storage/env/environment.ts";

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

export function logLoss(log: Log, path: string): void {
  const message =
    "corrupted records have no other replica: writes may be lost, and deleted keys may return; " +
    "restore a backup, or remove the marker file to accept the loss";
  log.error(message, { marker: lossPath(path) });
}

/** Marks a loss durably. Call this before the evidence of the loss is discarded. @throws {DiskError} */
export async function markLoss(
  { disk, log }: Pick<Environment, "disk" | "log">,
  path: string,
): Promise<void> {
  logLoss(log, path);
  disk.open(lossPath(path), { write: true, create: true }).close();
  await disk.syncDirectory(path);
}
