/**
 * A disk that fails as real disks do.
 *
 * The disk belongs to a machine and outlives the processes on it. If a process is killed, the next one finds everything
 * that the killed one wrote. A power cut ({@link SimulatedDisk.crash}) may lose data that was not synced: see `file.ts`
 * and `namespace.ts`.
 */

import { encodeUtf8 } from "../../util/bytes.ts";
import { crc32c } from "../../util/crc32c.ts";
import { type Disk, DiskError } from "../environment.ts";
import { ReadAccount } from "../slow_reads.ts";
import { normalize, parentOf } from "../tree_disk.ts";
import type { Events, Process } from "./events.ts";
import { SimulatedFile } from "./file.ts";
import { Namespace } from "./namespace.ts";
import { type DiskOperation, ProcessDisk } from "./process_disk.ts";
import type { SimulatedRandom } from "./random.ts";
import type { SimulatedVolume } from "./volume.ts";

export type { DiskOperation };

/** The faults of a disk. By default it has none. Rates are probabilities per call. */
export class DiskFaults {
  /** The probability that a read fails with `io`. */
  readErrorRate = 0;
  /**
   * The fraction of pages that count as being in the page cache, so that `readErrorRate` does not apply to them. Direct
   * reads bypass the cache and can still fail.
   */
  cachedShare = 0;
  /** The probability that a system call of a write fails with `io`, and writes nothing more. */
  writeErrorRate = 0;
  /** The probability that a write needs another system call for a part of its bytes. That call may fail. */
  shortWriteRate = 0;
  /** The probability that a sync fails. A failed sync loses some unsynced data, but reads return it until a crash. */
  syncErrorRate = 0;
  /** The probability that a read returns data with one flipped bit. The data on the disk stays intact. */
  bitFlipRate = 0;
  /** The probability that a read returns data from another position in the file. */
  misdirectedReadRate = 0;
  /** The probability that a write goes to another position in the file. */
  misdirectedWriteRate = 0;
  /**
   * The probability that `open`, `prefetch`, `lock`, `list` or `syncDirectory` fails because no file
   * descriptor is left.
   */
  exhaustedRate = 0;
  /**
   * Limits the total size of this node's files. A write that exceeds the limit stores the part that fits, and then
   * fails with `no-space`.
   */
  capacityBytes: number = Infinity;
  /** Whether every change fails with `read-only`. */
  readOnly = false;
  /** The shortest time that a sync takes. */
  syncMinMs = 0.1;
  /** The longest time that a sync takes. */
  syncMaxMs = 0.4;
  /** How fast a sync writes the changes of its file. Syncs that overlap share this speed. */
  writeBytesPerS: number = Infinity;
  /** How long `removeInBackground` takes. */
  removeMs = 0.1;

  /** Create the settings of a healthy disk. */
  constructor() {
    Object.seal(this);
  }
}

/** Maps the path of each file to its bytes, and that of each directory to null. */
export type DiskSnapshot = ReadonlyMap<string, Uint8Array | null>;

/** The disk of one simulated machine. */
export class SimulatedDisk {
  /** Change these fields to inject faults. */
  readonly faults: DiskFaults = new DiskFaults();
  /** The space that this disk shares with the other nodes of its host. */
  readonly volume: SimulatedVolume;
  /** Runs before each disk operation. The hook may inject a fault: throw a {@link DiskError} or kill the process. */
  beforeEach: ((operation: DiskOperation, path: string) => void) | null = null;
  /** How long a read takes if it misses the page cache. This is not a fault, so it stays when the faults are healed. */
  readMs = 0;
  /** The probability that a read misses the page cache. */
  missRate = 1;

  readonly #events: Events;
  readonly #random: SimulatedRandom;
  readonly #locks = new Map<SimulatedFile, Process>();
  #names = new Namespace();
  #user: Process | null = null;
  /**
   * The removed files whose space the process `#user` is still freeing. If that process exits, their space is freed at
   * once.
   */
  #freeing = new Set<SimulatedFile>();

  /** Create an empty disk. `random` decides which calls fail, and what a crash leaves. */
  constructor(events: Events, random: SimulatedRandom, volume: SimulatedVolume) {
    this.#events = events;
    this.#random = random;
    this.volume = volume;
    volume.add(this);
    Object.seal(this);
  }

  /** Simulate a power failure. A random part of the unsynced changes is lost. */
  crash(): void {
    this.#names.crash(this.#random);
    for (const file of this.#names.files()) {
      const fate = file.crash(this.#random);
      if (fate !== "kept") this.#events.inject(`unsynced-${fate}`);
    }
  }

  /** Delete everything on the disk. Throws while a process uses the disk. */
  wipe(): void {
    this.restore(new Map());
  }

  /** Copy the contents of the disk as a process would read them, including data that is not synced yet. */
  snapshot(): DiskSnapshot {
    const entries = [...this.#names.entries()];
    return new Map(
      entries.map(([path, entry]) => [path, entry === "directory" ? null : entry.view().slice()]),
    );
  }

  /** Replace the contents of the disk. The new contents are durable at once. Throws while a process uses the disk. */
  restore(snapshot: DiskSnapshot): void {
    if (this.#user?.alive) throw new Error("a process uses this disk: kill it first");
    this.#names = new Namespace();
    for (const [path, bytes] of snapshot) {
      this.#names.set(path, bytes ? SimulatedFile.of(bytes, this.#events.now) : "directory");
    }
    for (const directory of new Set([...snapshot.keys()].map(parentOf))) {
      this.#names.synced(directory, this.#names.syncPoint());
    }
  }

  /** Flip one bit of a file, as a worn disk does. No disk call reports an error. */
  flipBit(path: string, position: number, bit = 0): void {
    const file = this.#names.get(normalize(path));
    if (file instanceof SimulatedFile) file.flipBit(position, bit);
  }

  /**
   * Make every read of the sector that contains this byte fail with `io`. Like a flipped bit, the damage survives
   * restarts and the healing of faults. It disappears when the sector is truncated away or its file is removed.
   */
  breakSector(path: string, position: number): void {
    const file = this.#names.get(normalize(path));
    if (file instanceof SimulatedFile) file.breakSector(position);
  }

  /** The paths of the files that have an unreadable sector. */
  brokenFiles(): string[] {
    return [...this.#names.entries()]
      .filter(([, entry]) => entry !== "directory" && entry.hasBadSector(0, Infinity)).map(([path]) => path);
  }

  /** The files below a directory, with the bytes that are sure to survive a power failure. */
  durableFiles(directory: string): Map<string, Uint8Array> {
    return this.#names.durableFiles(normalize(directory));
  }

  /** The total size of all files, including those that are being removed. */
  get usedBytes(): number {
    let used = 0;
    const named = this.#names.files();
    const files = this.#user?.alive ? named.union(this.#freeing) : named;
    for (const file of files) used += file.view().length;
    return used;
  }

  /** A checksum over all paths and file contents, including data that is not synced yet. */
  checksum(): number {
    let crc = 0;
    for (const [path, bytes] of [...this.snapshot()].sort(([a], [b]) => a < b ? -1 : 1)) {
      crc = crc32c(encodeUtf8(path), crc);
      if (bytes) crc = crc32c(bytes, crc);
    }
    return crc;
  }

  /** The disk, as one process uses it. All calls fail once the process has exited. */
  forProcess(process: Process): Disk {
    this.#user = process;
    this.#freeing = new Set();
    const guard = (operation: DiskOperation, path: string) => {
      if (process.alive) this.beforeEach?.(operation, path);
      if (!process.alive) throw new DiskError("io", path, "the process has ended");
    };
    const cache = this.#random.fork(`cache/${process.start}`);
    return new ProcessDisk({
      drawReadMs: () => this.readMs > 0 && cache.chance(this.missRate) ? this.readMs : 0,
      account: new ReadAccount(),
      device: { busyUntil: 0 },
      names: this.#names,
      freeing: this.#freeing,
      locks: this.#locks,
      faults: this.faults,
      volume: this.volume,
      random: this.#random,
      events: this.#events,
      process,
      guard,
    });
  }
}
