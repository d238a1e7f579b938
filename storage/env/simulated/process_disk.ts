/** The simulated disk as one process uses it. */

import { encodeUtf8 } from "../../util/bytes.ts";
import { crc32c } from "../../util/crc32c.ts";
import {
  type Disk,
  DiskError,
  type DiskFile,
  type DiskSpace,
  type Lock,
  type OpenOptions,
  PAGE_BYTES,
} from "../environment.ts";
import { PrefetchThreads, type ReadAccount } from "../slow_reads.ts";
import { normalize, TreeDisk } from "../tree_disk.ts";
import type { DiskFaults } from "./disk.ts";
import type { Events, Process } from "./events.ts";
import { SimulatedFile } from "./file.ts";
import type { Namespace } from "./namespace.ts";
import type { SimulatedRandom } from "./random.ts";
import type { SimulatedVolume } from "./volume.ts";

/** An operation on a disk or a file. */
export type DiskOperation =
  | keyof Disk
  | Exclude<keyof DiskFile, "path" | "size" | "hasBadPage" | "isDetached" | "close" | typeof Symbol.dispose>;

interface Parts {
  readonly names: Namespace;
  /** Maps each locked file to the process that holds the lock. */
  readonly locks: Map<SimulatedFile, Process>;
  /** The files that this process has removed, and whose space is not free yet. */
  readonly freeing: Set<SimulatedFile>;
  readonly faults: DiskFaults;
  readonly volume: SimulatedVolume;
  readonly random: SimulatedRandom;
  readonly events: Events;
  readonly process: Process;
  /** Returns how long the next read takes. */
  readonly drawReadMs: () => number;
  readonly account: ReadAccount;
  /** The simulated device is busy until this time with the writes that syncs have submitted so far. */
  readonly device: { busyUntil: number };
  /** Called before each operation. Throws when the process has ended. */
  readonly guard: (operation: DiskOperation, path: string) => void;
}

/** The operations that need a file descriptor. */
const OPENING: ReadonlySet<DiskOperation> = new Set(["open", "prefetch", "list", "lock", "syncDirectory"]);
const RENAMING: ReadonlySet<DiskOperation> = new Set(["rename", "link", "remove"]);
const DEVICE_TURN_MS = 10;

export class ProcessDisk extends TreeDisk<SimulatedFile> {
  readonly #threads = new PrefetchThreads();

  constructor(readonly parts: Parts) {
    super(parts.names);
  }

  override open(path: string, options: OpenOptions = {}): DiskFile {
    if (!options.direct) return super.open(path, options);
    this.begin("open", path);
    return new ProcessFile(this.parts, path, this.fileAt(path, {}), false, true);
  }

  override isSlow(): boolean {
    return this.parts.account.isSlow;
  }

  /**
   * As on the real disk, each prefetch opens its own descriptor, and only a limited number of prefetches run at once.
   */
  override prefetch(path: string, into: Uint8Array, position: number): Promise<number> {
    const { account, events, process, drawReadMs } = this.parts;
    account.onPrefetch(into.length);
    return this.#threads.run(async () => {
      this.begin("prefetch", path);
      const count = new ProcessFile(this.parts, path, this.fileAt(path, {}), false).copy(into, position);
      await new Promise<void>((resolve) =>
        events.schedule(drawReadMs(), process, `prefetch ${path}`, resolve)
      );
      return count;
    });
  }

  override async syncDirectory(directory: string): Promise<void> {
    const { names } = this.parts;
    this.begin("syncDirectory", directory);
    const target = this.directoryAt(directory);
    const syncPoint = names.syncPoint();
    const done = await deviceSync(this.parts, `sync directory ${directory}`);
    if (!done) throw new DiskError("io", directory, "the sync failed");
    names.synced(target, syncPoint);
  }

  /**
   * Removes the file in two steps, each of which takes half of `removeMs`: first a `remove` operation unlinks the name,
   * and then the space is freed.
   */
  override async removeInBackground(path: string): Promise<void> {
    const { names, freeing, faults, events, process } = this.parts;
    const step = (label: string) =>
      new Promise<void>((resolve) => events.schedule(faults.removeMs / 2, process, label, resolve));
    if (process.alive) await step(`remove ${path}`);
    const entry = names.get(this.normalize(path));
    this.remove(path);
    if (!(entry instanceof SimulatedFile)) return;
    freeing.add(entry);
    await step(`free ${path}`);
    freeing.delete(entry);
  }

  override lock(path: string): Lock {
    const { locks, process } = this.parts;
    this.begin("lock", path);
    const file = this.fileAt(path, { write: true, create: true });
    if (locks.get(file)?.alive) throw new DiskError("locked", path, "another process has locked this file");
    locks.set(file, process);
    let held = true;
    const release = () => {
      if (held && process.alive) locks.delete(file);
      held = false;
    };
    return { release };
  }

  override space(): DiskSpace | null {
    return spaceOf(this.parts);
  }

  protected override begin(operation: keyof Disk, path: string): void {
    const { faults, random, events, guard } = this.parts;
    guard(operation, path);
    if (RENAMING.has(operation)) this.beginChange(path);
    if (OPENING.has(operation) && events.occurs("no-descriptor", random, faults.exhaustedRate)) {
      throw new DiskError("exhausted", path, "too many open files");
    }
  }

  protected override beginChange(path: string): void {
    refuseReadOnly(this.parts, path);
  }

  protected override createFile(): SimulatedFile {
    return new SimulatedFile(this.parts.events.now);
  }

  protected override openFile(path: string, file: SimulatedFile, isWritable: boolean): DiskFile {
    return new ProcessFile(this.parts, path, file, isWritable);
  }
}

function refuseReadOnly({ faults }: Parts, path: string): void {
  if (faults.readOnly) throw new DiskError("read-only", path, "the file system is read-only");
}

/** Wait as long as a sync takes. Resolves to false if the sync fails. */
function deviceSync({ faults, random, events, process }: Parts, label: string): Promise<boolean> {
  const delayMs = random.between(faults.syncMinMs, faults.syncMaxMs);
  const works = !events.occurs("sync-error", random, faults.syncErrorRate);
  return new Promise((resolve) => {
    events.schedule(delayMs, process, works ? label : `${label}: fails`, () => resolve(works));
  });
}

/**
 * Waits until the device has written `sizeBytes`. Concurrent syncs share the device round-robin, so a short sync can
 * overtake a long one.
 */
async function deviceWrite({ faults, device, events, process }: Parts, sizeBytes: number): Promise<void> {
  for (let leftMs = 1_000 * sizeBytes / faults.writeBytesPerS; leftMs > 0; leftMs -= DEVICE_TURN_MS) {
    device.busyUntil = Math.max(device.busyUntil, events.now) + Math.min(leftMs, DEVICE_TURN_MS);
    const delayMs = device.busyUntil - events.now;
    await new Promise<void>((resolve) => events.schedule(delayMs, process, "write to the device", resolve));
  }
}

class ProcessFile implements DiskFile {
  #open = true;

  constructor(
    readonly parts: Parts,
    readonly path: string,
    readonly file: SimulatedFile,
    readonly writable: boolean,
    readonly isDirect = false,
  ) {}

  size(): number {
    this.#check();
    return this.file.view().length;
  }

  isDetached(): boolean {
    this.parts.guard("exists", this.path);
    return this.parts.names.get(normalize(this.path)) !== this.file;
  }

  read(into: Uint8Array, position: number): number {
    this.#begin("read");
    const { account, events, process, drawReadMs } = this.parts;
    const tookMs = drawReadMs();
    if (tookMs > 0) events.work(tookMs, process);
    const count = this.copy(into, position);
    account.onSynchronousRead(count, tookMs);
    return count;
  }

  /** Reads with the usual fault injection, but without advancing simulated time. */
  copy(into: Uint8Array, position: number): number {
    const { faults, random, events } = this.parts;
    const bytes = this.file.view();
    const length = Math.max(0, Math.min(into.length, bytes.length - position));
    const failsByChance = !this.#isCached(position, length) &&
      events.occurs("read-error", random, faults.readErrorRate);
    if (failsByChance || (length > 0 && this.file.hasBadSector(position, length))) {
      throw new DiskError("io", this.path, "input/output error");
    }
    if (length === 0) return 0;
    let from = position;
    if (events.occurs("misdirected-read", random, faults.misdirectedReadRate)) {
      from = random.integer(bytes.length - length + 1);
    }
    into.set(bytes.subarray(from, from + length));
    if (events.occurs("bit-flip", random, faults.bitFlipRate)) {
      into[random.integer(length)]! ^= 1 << random.integer(8);
    }
    return length;
  }

  /** Like Deno, continues after a short write until all bytes are written or one of the system calls fails. */
  write(bytes: Uint8Array, position: number): void {
    for (let done = 0; done < bytes.length;) done += this.#writeOnce(bytes.subarray(done), position + done);
  }

  /** One system call. Returns how many bytes it has written. */
  #writeOnce(bytes: Uint8Array, position: number): number {
    this.#beginChange("write");
    const { faults, random, events } = this.parts;
    if (events.occurs("write-error", random, faults.writeErrorRate)) {
      throw new DiskError("io", this.path, "input/output error");
    }
    const length = Math.min(bytes.length, this.#room(position, bytes.length));
    if (length < bytes.length) events.inject("no-space");
    if (length === 0) throw new DiskError("no-space", this.path, "no space left on device");
    let written = length;
    if (length > 1 && events.occurs("short-write", random, faults.shortWriteRate)) {
      written = 1 + random.integer(length - 1);
    }
    const end = this.file.view().length;
    let to = position;
    if (end > 0 && events.occurs("misdirected-write", random, faults.misdirectedWriteRate)) {
      to = random.integer(end);
    }
    this.file.write(to, bytes.subarray(0, written));
    return written;
  }

  truncate(sizeBytes: number): void {
    this.#beginChange("truncate");
    const length = this.file.view().length;
    if (sizeBytes > length && this.#room(length, sizeBytes - length) < sizeBytes - length) {
      throw new DiskError("no-space", this.path, "no space left on device");
    }
    this.file.truncate(sizeBytes);
  }

  async sync(): Promise<void> {
    this.#begin("sync");
    if (!this.writable) throw new DiskError("io", this.path, "the file is open for reading only"); // as on Windows
    const syncPoint = this.file.syncPoint();
    if (this.parts.faults.writeBytesPerS < Infinity) await deviceWrite(this.parts, this.file.unsyncedBytes);
    if (await deviceSync(this.parts, `sync ${this.path} ${syncPoint}`)) return this.file.synced(syncPoint);
    this.file.syncFailed(syncPoint, this.parts.random);
    throw new DiskError("io", this.path, "the sync failed");
  }

  close(): void {
    this.#open = false;
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** Whether all these bytes are in the simulated page cache. The set of cached pages is fixed. */
  #isCached(position: number, length: number): boolean {
    const { cachedShare } = this.parts.faults;
    if (cachedShare === 0 || this.isDirect) return false;
    for (let at = position - position % PAGE_BYTES; at < position + length; at += PAGE_BYTES) {
      if (crc32c(encodeUtf8(`${at} ${this.path}`)) >= cachedShare * 2 ** 32) return false;
    }
    return true;
  }

  #begin(operation: DiskOperation): void {
    this.#check();
    this.parts.guard(operation, this.path);
  }

  #beginChange(operation: DiskOperation): void {
    this.#begin(operation);
    if (!this.writable) throw new DiskError("io", this.path, "the file is open for reading only");
    refuseReadOnly(this.parts, this.path);
  }

  #check(): void {
    if (!this.#open) throw new DiskError("io", this.path, "the file is closed");
  }

  /** How many of `length` new bytes at `position` still fit on the disk. */
  #room(position: number, length: number): number {
    const space = spaceOf(this.parts);
    if (space === null) return length;
    // A removed file takes up space while it is open.
    const removedBytes = this.parts.names.files().has(this.file) ? 0 : this.file.view().length;
    const inPlace = Math.max(0, Math.min(length, this.file.view().length - position));
    return Math.min(length, inPlace + Math.max(0, space.freeBytes - removedBytes));
  }
}

/** The space under the tighter of two limits: the node's capacity and its host's volume. Null if neither is set. */
function spaceOf({ faults: { capacityBytes }, names, freeing, volume }: Parts): DiskSpace | null {
  const sharedBytes = volume.freeBytes;
  if (capacityBytes === Infinity && sharedBytes === Infinity) return null;
  let usedBytes = 0;
  for (const file of names.files().union(freeing)) usedBytes += file.view().length;
  const freeBytes = Math.max(0, Math.floor(capacityBytes) - usedBytes);
  if (freeBytes < sharedBytes) return { freeBytes, totalBytes: usedBytes + freeBytes };
  return { freeBytes: sharedBytes, totalBytes: volume.usedBytes + sharedBytes };
}
