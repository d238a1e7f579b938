/**
 * Reserves disk space for the time when the disk is full.
 *
 * A node has to write even when its disk is full: it repairs its log after a crash, saves its votes on membership
 * changes, and compacts its files. So it keeps a file of zeros (the reserve file) beside its data, and shortens this
 * file when it has to write and the disk is full. Client writes do not get this space: they fail with the code `full`.
 *
 * If the node made the whole file at once when it starts, a node with little free space would refuse all client writes.
 * So it makes the file slowly in the background, and removes it if any write finds no space before it is complete.
 * After the node has used a part of a complete file, it makes the file longer again as soon as the disk has free space.
 */

import { type Disk, DiskError, type DiskFile, type Environment, type Timer } from "../runtime/environment.ts";
import { namesIn } from "../runtime/tree_disk.ts";
import { sizeOf } from "./directories.ts";

/** The file that reserves space is written in pieces of this size, with a pause between them for other writes. */
const SLICE = new Uint8Array(1 << 20);
const SLICE_MS = 20;
const BLOCK_BYTES = 4096;
/** The pause before the next attempt to reserve space on a full disk. It doubles each time, up to `AGAIN_MAX_MS`. */
const AGAIN_MIN_MS = 10_000;
const AGAIN_MAX_MS = 600_000;
const NAME = "reserve";

export class Reserve {
  readonly #path: string;
  /** The size of the file that reserves disk space. Null until the disk was checked for a file from a previous run. */
  #keptBytes: number | null = null;
  /** How many bytes of a new reserve file were written so far; 0 if no such file is being made. */
  #madeBytes = 0;
  #timer: Timer | null = null;
  #againMs = AGAIN_MIN_MS;

  /** Creates a reserve of `fullBytes` bytes of disk space. With 0, it only uses space that was reserved earlier. */
  constructor(
    readonly environment: Pick<Environment, "disk" | "clock" | "log">,
    readonly directory: string,
    readonly fullBytes: number,
  ) {
    this.#path = `${directory}/${NAME}`;
  }

  get keptBytes(): number {
    return this.#keptBytes ??= this.#found();
  }

  keep(): void {
    if (this.keptBytes < this.fullBytes) this.#timer ??= this.#after(0);
  }

  /** Grows the file that reserves disk space back to its full size, as far as free space allows. */
  refill(): void {
    const before = this.keptBytes;
    if (before === 0 || before >= this.fullBytes) return;
    this.#keptBytes = this.#write(this.#path, before, this.fullBytes);
    if (this.keptBytes > before) void this.#makeDurable();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#discardMade();
  }

  /**
   * Frees reserved space when a write finds the disk full, and returns whether to retry the write. `isEntitled` says
   * whether this write may use the reserved space.
   */
  onFull(sizeBytes: number, isEntitled: boolean): boolean {
    if (this.#discardMade()) return true;
    const before = this.keptBytes;
    if (!isEntitled || before === 0) return false;
    if (before === this.fullBytes) {
      this.environment.log.warn("the disk is full: the reserved space is used", { path: this.#path });
    }
    const given = Math.max(1, Math.ceil(sizeBytes / BLOCK_BYTES)) * BLOCK_BYTES;
    this.#keptBytes = this.#cut(Math.max(0, before - given));
    if (this.fullBytes > 0) this.#timer ??= this.#after(this.#againMs);
    return this.keptBytes < before;
  }

  /** Returns the size of the reserve file that a previous run left; 0 if there is none. Deletes a half-written file. */
  #found(): number {
    const { disk } = this.environment;
    try {
      const names = namesIn(disk, this.directory) ?? [];
      if (names.includes(`${NAME}.tmp`)) disk.remove(`${this.#path}.tmp`);
      return names.includes(NAME) ? sizeOf(disk, this.#path) : 0;
    } catch {
      return 0; // other parts of the node report what is wrong with the disk
    }
  }

  #after(delayMs: number): Timer {
    return this.environment.clock.after(delayMs, () => {
      this.#timer = null;
      this.#tick();
    });
  }

  #tick(): void {
    if (this.keptBytes > 0) this.refill();
    else this.#make();
    if (this.keptBytes >= this.fullBytes) this.#againMs = AGAIN_MIN_MS;
    else if (this.#madeBytes > 0) this.#timer = this.#after(SLICE_MS);
    else {
      this.#timer = this.#after(this.#againMs);
      this.#againMs = Math.min(2 * this.#againMs, AGAIN_MAX_MS);
    }
  }

  /** Write the next piece of a new reserve file. When the file is complete, it gets its final name. */
  #make(): void {
    const temporary = `${this.#path}.tmp`;
    const wanted = Math.min(this.fullBytes, this.#madeBytes + SLICE.length);
    this.#madeBytes = this.#write(temporary, this.#madeBytes, wanted);
    if (this.#madeBytes < wanted) return void this.#discardMade();
    if (this.#madeBytes < this.fullBytes) return;
    try {
      this.environment.disk.rename(temporary, this.#path);
    } catch {
      return void this.#discardMade();
    }
    this.#keptBytes = this.#madeBytes;
    this.#madeBytes = 0;
    void this.#makeDurable();
  }

  /** Remove a new reserve file that is not complete. Returns false if there is none. */
  #discardMade(): boolean {
    if (this.#madeBytes === 0) return false;
    this.#madeBytes = 0;
    try {
      this.environment.disk.remove(`${this.#path}.tmp`);
    } catch {
      return false; // the next start removes the file
    }
    return true;
  }

  /** Make a file longer, as far as the disk has space. Returns its new length. */
  #write(path: string, from: number, to: number): number {
    let end = from;
    try {
      using file = this.environment.disk.open(path, { write: true, create: true });
      while (end < to) {
        const count = file.write(SLICE.subarray(0, Math.min(to - end, SLICE.length)), end);
        if (count === 0) break;
        end += count;
      }
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
    return end;
  }

  #cut(sizeBytes: number): number {
    try {
      using file = this.environment.disk.open(this.#path, { write: true });
      file.truncate(sizeBytes);
      return sizeBytes;
    } catch {
      return this.keptBytes;
    }
  }

  /** Make the reserve file durable, so that it keeps its space after a power cut. */
  async #makeDurable(): Promise<void> {
    const { disk } = this.environment;
    try {
      using file = disk.open(this.#path);
      await file.sync();
      await disk.syncDirectory(this.directory);
    } catch {
      // Ignore the failure. If a power cut shortens the file, the node reserves the space again at its next start.
    }
  }
}

/** Matches the names of log segments, including segments that are still being written. */
const LOG = /\.log(\.tmp)?$/;

/**
 * Returns a disk that frees reserved space when a write finds the disk full. Writes to log files may use this space
 * only while `isForLogs` returns true: until the store accepts client writes. Writes to other files, such as the output
 * of a compaction, may always use it.
 */
export function reserveDisk(disk: Disk, reserve: Reserve, isForLogs: () => boolean = () => true): Disk {
  /** Runs the disk operation `change`, which needs at most `sizeBytes`. On a full disk, frees space and retries. */
  const attempt = <T>(path: string, sizeBytes: number, change: () => T): T => {
    while (true) {
      try {
        return change();
      } catch (error) {
        const isFull = error instanceof DiskError && error.code === "no-space";
        const isEntitled = isForLogs() || !LOG.test(path);
        if (!isFull || !reserve.onFull(sizeBytes, isEntitled)) throw error;
      }
    }
  };
  const reserveFile = (file: DiskFile): DiskFile => ({
    path: file.path,
    size: () => file.size(),
    read: (into, position) => file.read(into, position),
    write: (bytes, position) => attempt(file.path, bytes.length, () => file.write(bytes, position)),
    truncate: (sizeBytes) => attempt(file.path, sizeBytes, () => file.truncate(sizeBytes)),
    sync: () => file.sync(),
    close: () => file.close(),
    [Symbol.dispose]: () => file.close(),
  });
  return {
    open: (path, options = {}) =>
      options.write
        ? reserveFile(attempt(path, 0, () => disk.open(path, options)))
        : disk.open(path, options),
    list: (directory) => disk.list(directory),
    exists: (path) => disk.exists(path),
    birthMs: (path) => disk.birthMs(path),
    space: (directory) => disk.space(directory),
    link: (from, to) => attempt(to, 0, () => disk.link(from, to)),
    makeDirectory: (path) => attempt(path, 0, () => disk.makeDirectory(path)),
    syncDirectory: (directory) => disk.syncDirectory(directory),
    lock: (path) => disk.lock(path),
    rename(from, to) {
      attempt(to, 0, () => disk.rename(from, to));
      reserve.refill();
    },
    remove(path) {
      disk.remove(path);
      reserve.refill();
    },
  };
}
