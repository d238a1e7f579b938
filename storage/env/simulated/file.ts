/**
 * The contents of a file, kept twice: as readers see them, and as they would be after a power cut.
 *
 * Real disks write the sectors of the page cache in any order. So after a crash the disk may have any subset of the
 * sectors written since the last sync, each in any version that it had since then. The length of the file is written
 * separately, and a sector may be half written.
 *
 * A failed sync is worse still (Rebello et al., "Can Applications Recover from fsync Failures?", 2020). The kernel
 * marks the pages as clean, although they are not on the disk. Reads still return the pages, later syncs succeed
 * without writing them, and after a crash they are gone. The simulation does the same: a failed sync makes a random
 * part of the changes durable, and later syncs ignore the others.
 */

import { GrowingBytes } from "../tree_disk.ts";
import type { SimulatedRandom } from "./random.ts";

/** A disk usually writes whole sectors of this size. */
const SECTOR_BYTES = 512;

type UnsyncedWrite =
  | {
    readonly kind: "write";
    readonly sequence: number;
    readonly position: number;
    readonly bytes: Uint8Array;
  }
  | { readonly kind: "truncate"; readonly sequence: number; readonly sizeBytes: number };

/**
 * A crash affects a file's unsynced writes in one of four ways. It loses all, keeps all, keeps only a prefix (`torn`),
 * or keeps a prefix and random sectors of the later writes (`reordered`).
 */
export type CrashOutcome = "lost" | "kept" | "torn" | "reordered";

const FATES = ["lost", "kept", "torn", "reordered"] as const;

/** The part of a write that falls into one sector. `moment` is the write's index among the unsynced writes. */
type Chunk = { readonly moment: number; readonly at: number; readonly bytes: Uint8Array };

export class SimulatedFile {
  #visible = new GrowingBytes();
  #durable = new GrowingBytes();
  #pending: UnsyncedWrite[] = [];
  #sequence = 0;
  /** The positions at which the unreadable sectors begin. */
  #badSectors: number[] = [];

  constructor(readonly birthMs = 0) {}

  static of(bytes: Uint8Array, birthMs: number): SimulatedFile {
    const file = new SimulatedFile(birthMs);
    file.#visible.write(0, bytes);
    file.#durable.write(0, bytes);
    return file;
  }

  view(): Uint8Array {
    return this.#visible.view();
  }

  /** The contents that are sure to survive a power cut. */
  durable(): Uint8Array {
    return this.#durable.view();
  }

  write(position: number, bytes: Uint8Array): void {
    this.#change({ kind: "write", sequence: ++this.#sequence, position, bytes: new Uint8Array(bytes) });
  }

  truncate(sizeBytes: number): void {
    this.#badSectors = this.#badSectors.filter((at) => at < sizeBytes);
    this.#change({ kind: "truncate", sequence: ++this.#sequence, sizeBytes });
  }

  get unsyncedBytes(): number {
    return this.#pending.reduce(
      (sum, change) => sum + (change.kind === "write" ? change.bytes.length : 0),
      0,
    );
  }

  /** The sequence number of the file's latest change. A sync that starts now makes all changes up to it durable. */
  syncPoint(): number {
    return this.#sequence;
  }

  /**
   * Called after a successful sync. `syncPoint` is what {@link SimulatedFile.syncPoint} returned when the sync began.
   */
  synced(syncPoint: number): void {
    for (const change of this.#take(syncPoint)) apply(this.#durable, change);
  }

  /** Called when a sync has failed. A random part of the changes becomes durable, and the others never do. */
  syncFailed(syncPoint: number, random: SimulatedRandom): void {
    this.#settle(this.#take(syncPoint), random);
  }

  /** Cut the power. Returns what happened to the changes that were not synced. */
  crash(random: SimulatedRandom): CrashOutcome {
    const fate = this.#settle(this.#take(Infinity), random);
    this.#visible = new GrowingBytes();
    this.#visible.write(0, this.#durable.view());
    return fate;
  }

  flipBit(position: number, bit: number): void {
    for (const contents of [this.#visible, this.#durable]) {
      if (position < contents.size) contents.view()[position]! ^= 1 << bit;
    }
  }

  breakSector(position: number): void {
    if (position < this.#visible.size) this.#badSectors.push(position - position % SECTOR_BYTES);
  }

  hasBadSector(position: number, length: number): boolean {
    return this.#badSectors.some((at) => at < position + length && position < at + SECTOR_BYTES);
  }

  #change(change: UnsyncedWrite): void {
    apply(this.#visible, change);
    this.#pending.push(change);
  }

  #take(syncPoint: number): UnsyncedWrite[] {
    const later = this.#pending.findIndex((change) => change.sequence > syncPoint);
    return this.#pending.splice(0, later < 0 ? this.#pending.length : later);
  }

  #settle(changes: readonly UnsyncedWrite[], random: SimulatedRandom): CrashOutcome {
    const fate = random.pick(FATES);
    if (changes.length === 0) return "kept";
    if (fate === "lost") return fate;
    const whole = fate === "kept" ? changes.length : random.integer(changes.length + 1);
    for (const change of changes.slice(0, whole)) apply(this.#durable, change);
    const rest = changes.slice(whole);
    const next = rest[0];
    if (fate === "torn") {
      if (next?.kind === "write") this.#durable.write(next.position, head(next.bytes, random));
    } else if (fate === "reordered") this.#scatter(rest, random);
    return fate;
  }

  /**
   * Simulate out-of-order writeback: for each sector, persist a random prefix of the writes to that sector. A
   * truncation and all changes after it are lost.
   */
  #scatter(changes: readonly UnsyncedWrite[], random: SimulatedRandom): void {
    const truncation = changes.findIndex((change) => change.kind === "truncate");
    const writes = truncation < 0 ? changes : changes.slice(0, truncation);
    let size = this.#durable.size; // the file also gets the size that it had at a random moment
    const sizeMoment = random.integer(writes.length + 1);
    const chunks = new Map<number, Chunk[]>();
    writes.forEach((change, moment) => {
      if (change.kind !== "write") return;
      const end = change.position + change.bytes.length;
      if (moment < sizeMoment) size = Math.max(size, end);
      for (let at = change.position; at < end;) {
        const sector = Math.floor(at / SECTOR_BYTES);
        const stop = Math.min(end, (sector + 1) * SECTOR_BYTES);
        const bytes = change.bytes.subarray(at - change.position, stop - change.position);
        chunks.set(sector, [...chunks.get(sector) ?? [], { moment, at, bytes }]);
        at = stop;
      }
    });
    for (const all of chunks.values()) {
      const until = random.integer(writes.length + 1);
      this.#writeBack(all.filter(({ moment }) => moment < until), random);
    }
    this.#durable.resize(size);
  }

  /** Persist the given writes to one sector. With a probability of 10 %, the sector is torn: only a prefix is saved. */
  #writeBack(chunks: readonly Chunk[], random: SimulatedRandom): void {
    if (chunks.length === 0) return;
    const start = Math.min(...chunks.map(({ at }) => at));
    const end = Math.max(...chunks.map(({ at, bytes }) => at + bytes.length));
    const written = new Uint8Array(end - start);
    written.set(this.#durable.view().subarray(start, end));
    for (const { at, bytes } of chunks) written.set(bytes, at - start);
    this.#durable.write(start, random.chance(0.1) ? head(written, random) : written);
  }
}

function apply(contents: GrowingBytes, change: UnsyncedWrite): void {
  if (change.kind === "write") contents.write(change.position, change.bytes);
  else contents.resize(change.sizeBytes);
}

/** Returns a prefix of `bytes` with a random length, which may be 0. */
function head(bytes: Uint8Array, random: SimulatedRandom): Uint8Array {
  return bytes.subarray(0, random.integer(bytes.length + 1));
}
