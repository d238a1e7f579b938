/**
 * Counts how much an engine uses its disk.
 *
 * @module
 */

import type { Disk } from "../env/environment.ts";

/** Count the reads from files, and the bytes that are read and written, from now on. `ignored`: paths not to count. */
export function counted(
  disk: Disk,
  ignored: RegExp,
): { readonly reads: number; readonly readBytes: number; readonly writtenBytes: number } {
  const counts = { reads: 0, readBytes: 0, writtenBytes: 0 };
  const open = disk.open.bind(disk);
  disk.open = (path, options) => {
    const file = open(path, options);
    if (ignored.test(path)) return file;
    const read = file.read.bind(file);
    const write = file.write.bind(file);
    file.read = (into, position) => {
      counts.reads++;
      counts.readBytes += into.length;
      return read(into, position);
    };
    file.write = (bytes, position) => {
      write(bytes, position);
      counts.writtenBytes += bytes.length;
    };
    return file;
  };
  const prefetch = disk.prefetch.bind(disk);
  disk.prefetch = (path, into, position) => {
    if (!ignored.test(path)) {
      counts.reads++;
      counts.readBytes += into.length;
    }
    return prefetch(path, into, position);
  };
  return counts;
}
