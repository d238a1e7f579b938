/**
 * The files of a store that are open for reading. Opening a file takes ten times as long as reading a record, so files
 * stay open. But a process can have only a limited number of open files.
 *
 * @module
 */

import type { Disk, DiskFile } from "../env/environment.ts";
import { EngineError } from "./engine.ts";
import { isExhausted } from "./files.ts";

/** Opens numbered files when they are read. If too many are open, it closes the least recently used file. */
export class OpenFiles {
  readonly #disk: Disk;
  readonly #pathOf: (number: number) => string;
  /** The limit of open files. */
  readonly #maxOpen: number;
  /** Maps the number of each open file to the file. The first entry is the least recently used file. */
  readonly #open = new Map<number, DiskFile>();
  #isClosed = false;

  constructor(disk: Disk, pathOf: (number: number) => string, maxOpen: number) {
    this.#disk = disk;
    this.#pathOf = pathOf;
    this.#maxOpen = maxOpen;
  }

  /** Read from a file; see {@link DiskFile.read}. @throws {EngineError} `closed` after {@link OpenFiles.close} */
  read(number: number, into: Uint8Array, position: number): number {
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
