/** Lists, copies and removes directories with everything in them. */

import { dirname } from "node:path";
import {
  type Disk,
  DiskError,
  type DiskFile,
  type Environment,
  type Lock,
} from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { readPiece } from "../../storage/env/slow_reads.ts";
import { listDirectory, sizeOf } from "../../storage/env/tree_disk.ts";
import { makeDurableDirectory, writeAll } from "../../storage/engine/files.ts";
import type { OnProgress } from "../../storage/engine/engine.ts";

/** A file in a directory or in one of its subdirectories. `path` is relative to the directory. */
export interface FileBelow {
  readonly path: string;
  readonly sizeBytes: number;
}

const LOCK = "lock";
/** Copying pauses after this many bytes, so that the node can handle requests. */
const SLICE_BYTES = 256 * 1024;

/** The file system ext4 creates this directory in every volume. */
const VOLUMES_OWN = "lost+found";

/** The names in a directory, without `lost+found`. Empty if the directory does not exist. */
export function contentsOf(disk: Disk, directory: string): string[] {
  return (listDirectory(disk, directory) ?? []).filter((name) => name !== VOLUMES_OWN);
}

export function isEmpty(disk: Disk, directory: string): boolean {
  return contentsOf(disk, directory).length === 0;
}

/** Whether {@link claimEmpty} accepts the contents of a directory. */
export function isFree(disk: Disk, directory: string, marker?: string): boolean {
  const names = contentsOf(disk, directory);
  return names.every((name) => name === LOCK) || names.some((name) => name === marker);
}

/**
 * Lock an empty directory, so that two processes do not fill it at the same time. Returns null if another process has
 * the lock, or has filled the directory. `release` also removes the lock file, and never throws.
 *
 * @param marker the name of a file that marks unfinished work. A directory with this file counts as empty.
 */
export function claimEmpty(disk: Disk, directory: string, marker?: string): Lock | null {
  const path = `${directory}/${LOCK}`;
  let lock: Lock | null = null;
  try {
    lock = disk.lock(path);
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    if (error.code === "locked") return null;
    // Some network file systems do not support locks. Continue without one, so that they can still hold a backup.
  }
  const release = () => {
    try {
      lock?.release();
      disk.remove(path);
    } catch {
      // A leftover lock file is harmless, because no manifest lists it.
    }
  };
  if (isFree(disk, directory, marker)) return { release };
  release();
  return null;
}

/** All files in a directory and its subdirectories, ordered by name, without lock files and `lost+found`. */
export function filesBelow(disk: Disk, directory: string): FileBelow[] {
  const walk = (below: string): FileBelow[] =>
    (listDirectory(disk, `${directory}/${below}`) ?? []).flatMap((name) => {
      const path = `${below}${name}`;
      if (path === VOLUMES_OWN) return []; // most users may not read this directory
      if (listDirectory(disk, `${directory}/${path}`) !== null) return walk(`${path}/`);
      return name === LOCK ? [] : [{ path, sizeBytes: sizeOf(disk, `${directory}/${path}`) }];
    });
  return walk("");
}

export async function removeTree(disk: Disk, directory: string): Promise<void> {
  const names = listDirectory(disk, directory);
  if (names === null) return;
  for (const name of names) {
    const path = `${directory}/${name}`;
    if (listDirectory(disk, path) !== null) await removeTree(disk, path);
    else await disk.removeInBackground(path);
  }
  disk.remove(directory);
}

/** Copy files durably, one after the other. After a crash, every file that exists under its final name is complete. */
export async function copyFiles(
  { disk, clock }: Pick<Environment, "disk" | "clock">,
  files: readonly FileBelow[],
  from: string,
  to: string,
  onProgress: OnProgress,
  retry = (read: () => number | Promise<number>) => read(),
): Promise<void> {
  const total = Math.max(1, files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));
  let done = 0;
  const slice = new Uint8Array(SLICE_BYTES);
  for (const { path, sizeBytes } of files) {
    await makeDurableDirectory(disk, dirname(`${to}/${path}`));
    if (sizeBytes === 0) {
      await writeFile(disk, `${to}/${path}`, () => {}); // the source may lack its empty files
      continue;
    }
    using source = disk.open(`${from}/${path}`);
    await writeFile(disk, `${to}/${path}`, async (target) => {
      for (let at = 0;;) {
        const count = await retry(() => readPiece(disk, source, slice, at));
        if (count === 0) break;
        at = writeAll(target, [slice.subarray(0, count)], at);
        done += count;
        onProgress(Math.min(1, done / total));
        await sleep(clock, 0);
      }
    });
  }
}

/** Create a file, and let `write` fill it. The file gets its final name only when it is complete and durable. */
export async function writeFile(disk: Disk, path: string, write: (file: DiskFile) => unknown): Promise<void> {
  const temporary = `${path}.tmp`;
  {
    using file = disk.open(temporary, { write: true, create: true });
    file.truncate(0);
    await write(file);
    await file.sync();
  }
  disk.rename(temporary, path);
  await disk.syncDirectory(dirname(path));
}
