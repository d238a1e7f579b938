/** Lists, copies and removes directories with everything in them. */

import { type Clock, type Disk, DiskError } from "../runtime/environment.ts";
import { makeDurableDirectory, pause, writeAll } from "../../storage/files.ts";

export type OnProgress = (fraction: number) => void;

/** A file in a directory or in one of its subdirectories. `path` is relative to the directory. */
export interface FileBelow {
  readonly path: string;
  readonly sizeBytes: number;
}

const LOCK = "lock";
/** Copying pauses after this many bytes, so that the node can handle requests. */
const SLICE_BYTES = 256 * 1024;

/** Returns the names in a directory; null if it does not exist or is not a directory. */
export function namesIn(disk: Disk, directory: string): string[] | null {
  try {
    return disk.list(directory);
  } catch (error) {
    if (error instanceof DiskError && error.code === "not-found") return null;
    throw error;
  }
}

/** The file system ext4 creates this directory in every volume. */
const VOLUMES_OWN = "lost+found";

/** Whether a directory contains nothing except `lost+found`. Also true if it does not exist. */
export function isEmpty(disk: Disk, directory: string): boolean {
  return (namesIn(disk, directory) ?? []).every((name) => name === VOLUMES_OWN);
}

export function directoriesIn(disk: Disk, directory: string): string[] {
  return (namesIn(disk, directory) ?? []).filter((name) =>
    name !== VOLUMES_OWN && namesIn(disk, `${directory}/${name}`) !== null
  );
}

/** All files in a directory and its subdirectories, ordered by name, without lock files and `lost+found`. */
export function filesBelow(disk: Disk, directory: string): FileBelow[] {
  const walk = (below: string): FileBelow[] =>
    (namesIn(disk, `${directory}/${below}`) ?? []).flatMap((name) => {
      const path = `${below}${name}`;
      if (path === VOLUMES_OWN) return []; // most users may not read this directory
      if (namesIn(disk, `${directory}/${path}`) !== null) return walk(`${path}/`);
      return name === LOCK ? [] : [{ path, sizeBytes: sizeOf(disk, `${directory}/${path}`) }];
    });
  return walk("");
}

export function sizeOf(disk: Disk, path: string): number {
  using file = disk.open(path);
  return file.size();
}

export function removeTree(disk: Disk, directory: string): void {
  const names = namesIn(disk, directory);
  if (names === null) return;
  for (const name of names) {
    const path = `${directory}/${name}`;
    if (namesIn(disk, path) !== null) removeTree(disk, path);
    else disk.remove(path);
  }
  disk.remove(directory);
}

/** Copy files durably, one after the other. After a crash, every file that exists under its final name is complete. */
export async function copyFiles(
  { disk, clock }: { readonly disk: Disk; readonly clock: Clock },
  files: readonly FileBelow[],
  from: string,
  to: string,
  onProgress: OnProgress,
): Promise<void> {
  const total = Math.max(1, files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));
  let done = 0;
  for (const { path, sizeBytes } of files) {
    const target = `${to}/${path}`;
    const directory = target.slice(0, target.lastIndexOf("/"));
    await makeDurableDirectory(disk, directory);
    const onBytes = (copied: number) => {
      onProgress(Math.min(1, (done + copied) / total));
      return pause(clock);
    };
    await copyFile(disk, `${from}/${path}`, target, onBytes);
    await disk.syncDirectory(directory);
    done += sizeBytes;
  }
}

/** Copies a file. The copy gets its final name only when it is complete and durable. */
async function copyFile(
  disk: Disk,
  from: string,
  to: string,
  onBytes: (copied: number) => Promise<void>,
): Promise<void> {
  const temporary = `${to}.tmp`;
  using source = disk.open(from);
  {
    using target = disk.open(temporary, { write: true, create: true });
    target.truncate(0);
    const slice = new Uint8Array(SLICE_BYTES);
    for (let at = 0;;) {
      const bytes = slice.subarray(0, source.read(slice, at));
      if (bytes.length === 0) break;
      at = writeAll(target, [bytes], at);
      await onBytes(at);
    }
    await target.sync();
  }
  disk.rename(temporary, to);
}
