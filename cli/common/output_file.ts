/**
 * On Windows, the output of a child process goes through a temporary file, because both kinds of pipes fail there:
 *
 * - Each pipe of a `Deno.Command` blocks one of Deno's few threads. Five nodes can occupy all of these threads, and
 *   then the parent prints nothing.
 * - The pipes of `node:child_process` need no thread. But Deno 2.9 panics if the child exits just when the parent
 *   begins a read (https://github.com/tokio-rs/mio/issues/1819). A node exits right after printing its last line.
 *
 * Other systems use pipes, because with a file, a full disk would also lose the log line that reports the full disk.
 */

/** Loads `node:fs` on demand, so that `denamo help` starts fast. */
const fs = () => globalThis.process.getBuiltinModule("node:fs");

const POLL_MS = 25;
const CHUNK_BYTES = 64 * 1024;

export class OutputFile {
  /** The descriptor to which the child appends. */
  readonly descriptor: number;
  readonly #reader: Deno.FsFile;

  /** Opens the empty file at `path` and unlinks it, so that it is deleted when the last process closes it. */
  constructor(path: string) {
    this.descriptor = fs().openSync(path, "a");
    this.#reader = Deno.openSync(path);
    Deno.removeSync(path);
  }

  /** Yields what the child writes, until `isRunning` returns false and all is read. Then closes the file. */
  async *read(isRunning: () => boolean): AsyncGenerator<Uint8Array> {
    const chunk = new Uint8Array(CHUNK_BYTES);
    try {
      while (true) {
        const mayGrow = isRunning(); // check before reading, so that the last line is not missed
        const count = this.#reader.readSync(chunk);
        if (count) yield chunk.slice(0, count);
        else if (mayGrow) await new Promise((resolve) => setTimeout(resolve, POLL_MS));
        else return;
      }
    } finally {
      this.#reader.close();
      fs().closeSync(this.descriptor);
    }
  }
}
