/** Text files that are too long to be kept in memory. */

import { explainUnsupported } from "../../storage/env/real/file_errors.ts";
import { TextFileDecoder } from "../../storage/util/text_file.ts";
import { CommandError, reasonOf } from "./command.ts";
import { describeFormat } from "./import_formats.ts";

/**
 * The error for UTF-16 input, which Windows PowerShell's `>` produces. Such a file is rejected rather than decoded,
 * because PowerShell may already have garbled its non-ASCII characters.
 */
const UTF_16 = 'the text is UTF-16, not UTF-8; in PowerShell, write "denamo export FILE" without ">", ' +
  "which garbles non-ASCII characters; save any other file as UTF-8";

/** A rewrite collects this much text for each write. */
const REWRITE_CHARACTERS = 64 * 1024;

/** The input of `denamo import`. */
export class Lines implements AsyncIterable<string> {
  readBytes = 0;

  /** @param sizeBytes the size of the file; null for standard input and pipes, which can be read only once */
  constructor(readonly bytes: ReadableStream<Uint8Array>, readonly sizeBytes: number | null) {}

  /** The lines in order, without their ends. Throws a `TypeError` if the input is not UTF-8, or has another format. */
  async *[Symbol.asyncIterator](): AsyncGenerator<string, void> {
    let line: string[] = []; // the parts of a line that has not ended yet
    for await (const text of this.#decoded()) {
      const [first, ...rest] = text.split("\n");
      line.push(first!);
      for (const next of rest) {
        yield line.join("");
        line = [next];
      }
    }
    const last = line.join("");
    if (last !== "") yield last;
  }

  async *#decoded(): AsyncGenerator<string, void> {
    const decoder = new TextFileDecoder();
    for await (const bytes of this.bytes) {
      const format = this.readBytes === 0 ? describeFormat(bytes) : null;
      if (format !== null) throw new TypeError(`the input is ${format}`);
      this.readBytes += bytes.length;
      const text = decoder.decode(bytes, { stream: true });
      if (decoder.encoding?.startsWith("utf-16")) throw new TypeError(UTF_16);
      yield text;
    }
    yield decoder.decode();
  }
}

/**
 * A file with data of a cluster. Only its owner can read it. Until it is complete, its name ends with `.part`.
 * `write` and `finish` throw a {@link CommandError} if the disk fails or is full.
 */
export class AtomicFileWriter {
  readonly #file: Deno.FsFile;

  /** Throws `AlreadyExists` if the file with `.part` exists, because another process may be writing it. */
  constructor(readonly path: string) {
    this.#file = Deno.openSync(`${path}.part`, { write: true, createNew: true, mode: 0o600 });
  }

  write(content: string | Uint8Array): void {
    const bytes = typeof content === "string" ? new TextEncoder().encode(content) : content;
    this.#wrapErrors(() => {
      for (let written = 0; written < bytes.length;) written += this.#file.writeSync(bytes.subarray(written));
    });
  }

  /** Removes lines from what has been written. It works in place, so it needs no further space on the disk. */
  async keepLines(isKept: (line: string) => boolean): Promise<void> {
    const { readable } = await Deno.open(`${this.path}.part`);
    this.#file.seekSync(0, Deno.SeekMode.Start);
    let kept = "";
    for await (const line of new Lines(readable, null)) {
      if (isKept(line)) kept += `${line}\n`;
      if (kept.length < REWRITE_CHARACTERS) continue;
      this.write(kept);
      kept = "";
    }
    this.write(kept);
    this.#wrapErrors(() => this.#file.truncateSync(this.#file.seekSync(0, Deno.SeekMode.Current)));
  }

  /** Sync and close the complete file, and remove `.part` from its name. */
  finish(): void {
    this.#wrapErrors(() => {
      try {
        this.#file.syncDataSync();
      } catch (error) {
        throw new Error(explainUnsupported("sync for files", error) ?? reasonOf(error));
      }
      this.#file.close();
      Deno.renameSync(`${this.path}.part`, this.path);
    });
  }

  abandon(): void {
    this.#file[Symbol.dispose](); // `finish` has already closed the file if only its rename failed
    Deno.removeSync(`${this.path}.part`);
  }

  #wrapErrors(task: () => void): void {
    try {
      task();
    } catch (error) {
      throw new CommandError(`cannot write ${this.path}: ${reasonOf(error)}`);
    }
  }
}
