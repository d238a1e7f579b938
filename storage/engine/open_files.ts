/**
 * The files of a store that are open for reading. Opening a file takes ten times as long as reading a record, so files
 * stay open. But a process can have only a limited number of open files.
 *
 * This module also caches the prefetched pieces (byte ranges) of the files (`prefetch.ts`), so that every read can use
 * them.
 *
 * @module
 */

import { type Disk, DiskError, type DiskFile } from "../env/environment.ts";
import { Slab } from "../util/slab.ts";
import { EngineError } from "./engine.ts";
import { type FilePiece, NOT_PREFETCHED, type Prefetch } from "./prefetch.ts";
import { isExhausted } from "./files.ts";

const slab = new Slab(64 * 1024, 16 * 1024);
const NO_BYTES: Uint8Array = new Uint8Array(0);

/** A {@link FilePiece} with its bytes. They are not verified yet. */
export class Piece implements FilePiece {
  phase: FilePiece["phase"] = "wanted";
  holders = 0;
  bytes = NO_BYTES;
  /** The engine may keep the verified and decompressed bytes here, so that a repeated lookup need not decode them. */
  content: Uint8Array | null = null;
  #loaded: Promise<void> | null = null;

  constructor(
    readonly position: number,
    readonly sizeBytes: number,
    readonly prefetchInto: (into: Uint8Array) => Promise<number>,
    readonly forget: () => void,
  ) {}

  load(): Promise<void> {
    if (this.#loaded !== null) return this.#loaded;
    this.bytes = slab.take(this.sizeBytes);
    this.#loaded = this.prefetchInto(this.bytes).then(
      (count) => this.onRead(count),
      (error) => {
        this.phase = "failed";
        if (!(error instanceof DiskError)) throw error;
      },
    );
    return this.#loaded;
  }

  onRead(count: number): void {
    this.phase = count === this.sizeBytes ? "read" : "failed";
  }
}

/** Opens numbered files when they are read. If too many are open, it closes the least recently used file. */
export class OpenFiles {
  readonly #disk: Disk;
  readonly #pathOf: (number: number) => string;
  /** The limit of open files. */
  readonly #maxOpen: number;
  /** Maps the number of each open file to the file. The first entry is the least recently used file. */
  readonly #open = new Map<number, DiskFile>();
  #isClosed = false;
  /** The cached file ranges that prefetches currently hold, by file number and then by position. */
  readonly #pieces = new Map<number, Map<number, Piece>>();
  /** The prefetch of the current lookup. `#isRehearsal` is true if the lookup is a dry run that a `get` will repeat. */
  #prefetch: Prefetch | null = null;
  #isRehearsal = false;

  constructor(disk: Disk, pathOf: (number: number) => string, maxOpen: number) {
    this.#disk = disk;
    this.#pathOf = pathOf;
    this.#maxOpen = maxOpen;
  }

  /** Read from a file; see {@link DiskFile.read}. @throws {EngineError} `closed` after {@link OpenFiles.close} */
  read(number: number, into: Uint8Array, position: number): number {
    const piece = this.findPiece(number, position, into.length);
    if (piece === null) return this.#readInPlace(number, into, position);
    into.set(piece.bytes.subarray(0, into.length));
    return into.length;
  }

  /**
   * Runs `read` without blocking on a slow disk. A file read that would block instead registers its range with
   * `prefetch`, and throws `NOT_PREFETCHED`.
   */
  withoutWaiting<T>(prefetch: Prefetch, read: () => T): T {
    this.#prefetch = prefetch;
    try {
      return read();
    } finally {
      this.#prefetch = null;
      this.#isRehearsal = false;
    }
  }

  /**
   * Implements `Prefetching.prefetchKey` as a dry run of `read`. Ranges that the dry run reads synchronously are also
   * kept in `prefetch`, for the real lookup.
   */
  dryRun(prefetch: Prefetch, read: () => number): number {
    this.#isRehearsal = true;
    try {
      return this.withoutWaiting(prefetch, read);
    } catch (error) {
      if (error === NOT_PREFETCHED || error instanceof EngineError || error instanceof DiskError) return 0;
      throw error;
    }
  }

  /**
   * Returns the cached range that begins at `position`, or null if the caller must read the file synchronously.
   *
   * @throws `NOT_PREFETCHED`
   */
  findPiece(number: number, position: number, sizeBytes: number): Piece | null {
    const prefetch = this.#prefetch;
    if (prefetch === null && this.#pieces.size === 0) return null;
    if (sizeBytes === 0) return null;
    const found = this.#pieces.get(number)?.get(position);
    const known = found !== undefined && found.sizeBytes >= sizeBytes ? found : null;
    if (known !== null && known.phase !== "wanted") {
      prefetch?.hold(known);
      return known.phase === "read" ? known : null;
    }
    if (prefetch === null || prefetch.isSpent) return null;
    if (known !== null || prefetch.hasBegun || this.#disk.isSlow()) {
      prefetch.hold(known ?? this.#addPiece(number, position, sizeBytes));
      throw NOT_PREFETCHED;
    }
    if (!this.#isRehearsal) return null;
    const piece = this.#addPiece(number, position, sizeBytes);
    piece.phase = "failed"; // stays "failed" if the read below throws
    prefetch.hold(piece);
    piece.bytes = slab.take(sizeBytes);
    piece.onRead(this.#readInPlace(number, piece.bytes, position));
    return this.findPiece(number, position, sizeBytes);
  }

  /** Returns a prefetched piece of the file that contains the given range, or null. Used by scans that prefetch. */
  findPieceAround(number: number, position: number, sizeBytes: number): Piece | null {
    if (this.#prefetch === null) return null;
    for (const piece of this.#pieces.get(number)?.values() ?? []) {
      const at = position - piece.position;
      if (piece.phase !== "read" || at < 0 || at + sizeBytes > piece.sizeBytes) continue;
      this.#prefetch.hold(piece);
      return piece;
    }
    return null;
  }

  /**
   * Call this if the bytes at `position` fail their checksum. The rest of the lookup then reads directly from the disk.
   */
  distrust(number: number, position: number): void {
    this.#prefetch = null;
    const piece = this.#pieces.get(number)?.get(position);
    if (piece?.phase === "read") piece.phase = "failed";
  }

  #addPiece(number: number, position: number, sizeBytes: number): Piece {
    const pieces = this.#pieces.get(number) ?? new Map<number, Piece>();
    const prefetchInto = (into: Uint8Array) =>
      this.#isClosed ? Promise.resolve(0) : this.#disk.prefetch(this.#pathOf(number), into, position);
    const piece: Piece = new Piece(position, sizeBytes, prefetchInto, () => {
      if (pieces.get(position) !== piece) return; // a longer piece has replaced this one in the cache
      pieces.delete(position);
      if (pieces.size === 0) this.#pieces.delete(number);
    });
    this.#pieces.set(number, pieces.set(position, piece));
    return piece;
  }

  #readInPlace(number: number, into: Uint8Array, position: number): number {
    const file = this.#open.get(number) ?? this.#openFile(number);
    this.#open.delete(number);
    this.#open.set(number, file);
    return file.read(into, position);
  }

  closeWhere(isObsolete: (number: number) => boolean): void {
    for (const number of [...this.#open.keys()]) if (isObsolete(number)) this.#close(number);
  }

  close(): void {
    this.#isClosed = true;
    this.closeWhere(() => true);
  }

  /** Open a file. If no file descriptor is left, close another file and try again. */
  #openFile(number: number): DiskFile {
    if (this.#isClosed) throw new EngineError("closed", "the storage engine is closed");
    if (this.#open.size >= this.#maxOpen) this.#closeFirst();
    for (;;) {
      try {
        return this.#disk.open(this.#pathOf(number));
      } catch (error) {
        if (!isExhausted(error) || this.#open.size === 0) throw error;
        this.#closeFirst();
      }
    }
  }

  #closeFirst(): void {
    for (const number of this.#open.keys()) return this.#close(number);
  }

  #close(number: number): void {
    this.#open.get(number)?.close();
    this.#open.delete(number);
  }
}
