/**
 * Writes to standard output and standard error without blocking the process.
 *
 * If the program at the other end of a pipe (a pager, a log shipper) stops reading, the pipe becomes full. A normal
 * write would then block the whole process, which would answer no client, no member and no signal. Here a separate
 * thread does the write. Text that comes in the meantime is collected, and dropped when it exceeds a limit.
 */

import { encodeUtf8 } from "../../util/bytes.ts";
import { LIMITS } from "../../util/limits.ts";
import { socketErrorCode } from "./system_calls.ts";

export interface OutputStream {
  /** Write some of the bytes. Resolves to the number of bytes written. */
  write(bytes: Uint8Array): Promise<number>;
}

export class Output {
  #waiting: Uint8Array[] = [];
  /** How many bytes the stream has not accepted yet. */
  #waitingBytes = 0;
  #isWriting = false;
  /** Resolves when the stream has accepted everything written so far. */
  #written: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(readonly stream: OutputStream) {}

  /** Write text as soon as the stream accepts it. If too much text is already waiting, drop it and return false. */
  write(text: string): boolean {
    if (this.#isClosed) return true; // the program that read the stream has ended
    const bytes = encodeUtf8(text);
    if (this.#waitingBytes > 0 && this.#waitingBytes + bytes.length > LIMITS.outputBytes) return false;
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    if (!this.#isWriting) this.#written = this.#write();
    return true;
  }

  /** Resolves when the stream has accepted everything, or after `limitMs`, so that the process can end. */
  async flushed(limitMs = 500): Promise<void> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const limit = new Promise<void>((resolve) => timer = setTimeout(resolve, limitMs));
    await Promise.race([this.#written, limit]);
    clearTimeout(timer);
  }

  /** Write all waiting text. Never rejects. */
  async #write(): Promise<void> {
    this.#isWriting = true;
    for (let bytes = this.#waiting.shift(); bytes && !this.#isClosed; bytes = this.#waiting.shift()) {
      try {
        for (let at = 0; at < bytes.length;) at += await this.stream.write(bytes.subarray(at));
      } catch (error) {
        // Stop writing for good only if the pipe's reader has exited. Other errors, such as a full disk, may be
        // temporary.
        this.#isClosed = socketErrorCode("send", error) === "reset";
      }
      this.#waitingBytes -= bytes.length;
    }
    this.#isWriting = false; // no `await` between the loop and this line: text added then would stay unwritten
  }
}

export const standardOutput: Output = new Output(Deno.stdout);
export const standardError: Output = new Output(Deno.stderr);
