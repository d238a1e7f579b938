/**
 * Finds the data directories of stopped nodes. The default data directory is named after the port, so a node that is
 * restarted on another port would start without its data. `denamo server` uses this module to detect that mistake.
 */

import { type Disk, DiskError } from "../../storage/env/environment.ts";
import { listDirectory } from "../../storage/env/tree_disk.ts";
import { journalDirectory } from "../../actors/node/data_directory.ts";
import { isBackup } from "../../actors/node/path_guard.ts";

/** If `directory` does not exist, returns its sibling directories that hold the data of a stopped node. */
export function stoppedBeside(directory: string, disk: Disk): string[] {
  if (disk.exists(directory)) return [];
  const parent = directory.slice(0, directory.lastIndexOf("/"));
  return (listDirectory(disk, parent) ?? [])
    .filter((name) => /^\d+$/.test(name))
    .map((name) => `${parent}/${name}`)
    .filter((path) => isStopped(path, disk));
}

/** Whether a directory contains the data of a node, and no process uses it now. */
function isStopped(path: string, disk: Disk): boolean {
  try {
    const names = listDirectory(disk, journalDirectory(path)) ?? [];
    return names.some((name) => name !== "lock") && !isBackup(disk, path) && !isInUse(path, disk);
  } catch (error) {
    if (error instanceof DiskError) return false; // this user has no permission to read the files
    throw error;
  }
}

/** Whether a node runs in a data directory. Also true if this user has no permission to find out. */
export function isInUse(path: string, disk: Disk): boolean {
  const lock = `${journalDirectory(path)}/lock`;
  try {
    // Lock the file only if it exists. Locking would otherwise create it, and if root ran this command, the node could
    // not open the file later.
    if (disk.exists(lock)) disk.lock(lock).release();
    return false;
  } catch (error) {
    if (error instanceof DiskError) return error.code !== "not-found";
    throw error;
  }
}
