/**
 * Reads the commands of a Redis client from a byte stream.
 *
 * A command is an array of byte strings: `*2\r\n$3\r\nGET\r\n$3\r\nfoo\r\n`. A person with a plain TCP connection may
 * also type `GET foo`, an inline command (https://redis.io/docs/latest/develop/reference/protocol-spec/).
 *
 * Each length in the stream is compared with a limit before it is used, and memory grows only with the bytes that have
 * arrived. Error messages are those of Redis, because clients and people know them.
 *
 * A pending socket read holds on to its buffer for as long as the client is silent. So a large buffer is used only
 * while more input is expected.
 */

import { putPart } from "../../../storage/collections/entries.ts";
import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { Slab } from "../../../storage/util/slab.ts";

/** The stream is not valid. The connection must be closed, because nobody knows where the next command begins. */
export class ProtocolError extends Error {
  override readonly name = "ProtocolError";
  constructor(problem: string) {
    super(`Protocol error: ${problem}`);
  }
}

/** Arguments up to this size are allocated from a shared slab. Code that retains one for long must copy it. */
export const SMALL_ARGUMENT_BYTES = 1024;
/**
 * The buffer for a large argument grows by this factor until it has the argument's exact size, so that it can be used
 * as the argument without a copy.
 */
const LARGE_GROWTH = 16;
const INLINE_BYTES = 64 * 1024;
/** The maximum size of a line that holds only a length, such as `$3`. A valid line is much shorter. */
const LENGTH_LINE_BYTES = 32;
/** Before a client has logged in, these limits apply to the number and the size of its arguments. */
const UNAUTHENTICATED_ARGUMENTS = 10;
const UNAUTHENTICATED_ARGUMENT_BYTES = LIMITS.handshakeBytes;
/** The memory overhead that is charged for each argument, so that even empty arguments count towards the size limit. */
export const ARGUMENT_OVERHEAD_BYTES = 128;

const CR = 13, LF = 10, STAR = 42, DOLLAR = 36, MINUS = 45, ZERO = 48;
/** The maximum number of digits in a length field. A longer number might not fit exactly in a JavaScript number. */
const MAX_DIGITS = 15;

/**
 * Cuts a byte stream into commands. Read bytes into {@link CommandReader.space}, report their number with
 * {@link CommandReader.fed}, and then call {@link CommandReader.next} until it returns null.
 *
 * @example
 * ```ts
 * import { CommandReader } from "./command_reader.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const reader = new CommandReader();
 * const bytes = new TextEncoder().encode("*2\r\n$3\r\nGET\r\n$3\r\nfoo\r\nPING\r\n");
 * reader.space().set(bytes);
 * reader.fed(bytes.length);
 * const texts = () => reader.next()?.map((argument) => new TextDecoder().decode(argument));
 * assertEquals([texts(), texts(), texts()], [["GET", "foo"], ["PING"], undefined]);
 * ```
 */
export class CommandReader {
  /** Whether the client has logged in, or need not log in. If false, its commands must be small. */
  isTrusted = true;
  readonly #slab = new Slab(LIMITS.idleBufferBytes, SMALL_ARGUMENT_BYTES);
  readonly #idleBuffer = new Uint8Array(LIMITS.idleBufferBytes);
  #bytes = this.#idleBuffer;
  #at = 0;
  #end = 0;
  /** The arguments of the current command that were read already. */
  #arguments: Uint8Array[] = [];
  /** How many arguments of the current command were not read yet. */
  #missing = 0;
  /** The size of the next argument; -1 while it is not known. */
  #argumentBytes = -1;
  /** The memory that the current command takes. */
  #commandBytes = 0;
  #isSkipping = false;

  /** Whether the reader holds no part of a command. */
  get isEmpty(): boolean {
    return this.#at === this.#end && this.#missing === 0;
  }

  /**
   * The memory that the partly received command needs. The lengths that it announces are charged only once
   * `LIMITS.minArrivedBytes` have arrived.
   */
  get announcedBytes(): number {
    if (this.#missing === 0) return this.#end - this.#at;
    const dueBytes = this.#missing * ARGUMENT_OVERHEAD_BYTES + Math.max(0, this.#argumentBytes);
    const arrivedBytes = this.#commandBytes - dueBytes + this.#end - this.#at;
    return arrivedBytes < LIMITS.minArrivedBytes ? arrivedBytes : this.#commandBytes;
  }

  /** Returns the buffer for the next bytes of the stream. It has room for at least one byte. */
  space(): Uint8Array<ArrayBuffer> {
    const [old, sizeBytes] = [this.#bytes, this.#nextBufferBytes()];
    if (sizeBytes !== old.length) {
      this.#bytes = sizeBytes === LIMITS.idleBufferBytes ? this.#idleBuffer : new Uint8Array(sizeBytes);
      this.#bytes.set(old.subarray(this.#at, this.#end));
    } else if (this.#at > 0) old.copyWithin(0, this.#at, this.#end);
    this.#end -= this.#at;
    this.#at = 0;
    return this.#bytes.subarray(this.#end);
  }

  #nextBufferBytes(): number {
    const { length } = this.#bytes;
    const waitingBytes = this.#end - this.#at;
    const isFull = this.#end === length;
    if (waitingBytes < LIMITS.minArrivedBytes) {
      return isFull && !this.isEmpty ? LIMITS.busyBufferBytes : LIMITS.idleBufferBytes;
    }
    if (!isFull && this.#at === 0) return length;
    if (this.#argumentBytes < 0) return 2 * waitingBytes; // an inline command
    return Math.max(LIMITS.busyBufferBytes, Math.min(this.#argumentBytes + 2, LARGE_GROWTH * waitingBytes));
  }

  /** Record that `count` bytes were written to the start of {@link CommandReader.space}. */
  fed(count: number): void {
    this.#end += count;
  }

  /** Returns the name and the arguments of the next command; null if more bytes are needed. @throws {ProtocolError} */
  next(): Uint8Array[] | null {
    for (;;) {
      if (this.#missing === 0) {
        if (this.#at === this.#end) return null;
        if (this.#bytes[this.#at] !== STAR) {
          const command = this.#inline();
          if (command === null || command.length > 0) return command;
          continue;
        }
        const count = this.#length("too big mbulk count string", "invalid multibulk length");
        if (count === null) return null;
        if (count <= 0) continue; // ignore empty commands, as Redis does
        if (!this.isTrusted && count > UNAUTHENTICATED_ARGUMENTS) {
          throw new ProtocolError("an unauthenticated client may not send so many arguments");
        }
        this.#missing = count;
        this.#commandBytes = 0;
        this.#charge(count * ARGUMENT_OVERHEAD_BYTES, "invalid multibulk length");
      }
      while (this.#missing > 0) if (!this.#argument()) return null;
      const words = this.#arguments;
      this.#arguments = []; // otherwise an idle connection would keep its last command in memory
      return words;
    }
  }

  /**
   * Discards all input received so far, and returns the number of commands that it completed. This needs no memory,
   * however large the commands are. Afterwards the reader can only be used for skipping.
   *
   * @throws {ProtocolError}
   */
  skip(): number {
    this.#isSkipping = true;
    this.#arguments = [];
    let count = 0;
    while (this.next() !== null) count++;
    return count;
  }

  #argument(): boolean {
    if (this.#argumentBytes < 0) {
      if (this.#at === this.#end) return false;
      const first = this.#bytes[this.#at]!;
      if (first !== DOLLAR) throw new ProtocolError(`expected '$', got '${formatByte(first)}'`);
      const sizeBytes = this.#length("too big bulk count string", "invalid bulk length");
      if (sizeBytes === null) return false;
      if (!this.isTrusted && sizeBytes > UNAUTHENTICATED_ARGUMENT_BYTES) {
        throw new ProtocolError("an unauthenticated client may not send such a long argument");
      }
      if (sizeBytes < 0) throw new ProtocolError("invalid bulk length");
      this.#charge(sizeBytes, "invalid bulk length");
      this.#argumentBytes = sizeBytes;
    }
    if (this.#isSkipping) {
      const skippedBytes = Math.min(this.#argumentBytes, this.#end - this.#at);
      this.#at += skippedBytes;
      this.#argumentBytes -= skippedBytes;
    }
    const end = this.#at + this.#argumentBytes;
    if (end + 2 > this.#end) return false;
    if (this.#bytes[end] !== CR || this.#bytes[end + 1] !== LF) {
      throw new ProtocolError("invalid bulk length");
    }
    if (!this.#isSkipping) this.#arguments.push(this.#take(this.#at, end));
    this.#at = end + 2;
    this.#argumentBytes = -1;
    this.#missing--;
    return true;
  }

  /** Returns a copy of an argument, unless it has the buffer to itself. */
  #take(from: number, to: number): Uint8Array {
    const fillsBuffer = to - from > LIMITS.busyBufferBytes && to - from + 2 === this.#bytes.length;
    if (fillsBuffer) return this.#bytes.subarray(from, to);
    const copy = this.#slab.take(to - from);
    putPart(copy, 0, this.#bytes, from, to);
    return copy;
  }

  #charge(sizeBytes: number, problem: string): void {
    this.#commandBytes += sizeBytes;
    if (this.#commandBytes <= LIMITS.commandBytes) return;
    throw new ProtocolError(
      `${problem}: a command may have at most ${LIMITS.commandBytes} bytes, ` +
        `and each argument counts ${ARGUMENT_OVERHEAD_BYTES} bytes more than its length`,
    );
  }

  /** Read the number in a line such as `*2`. Returns null if the line is not complete. */
  #length(tooLong: string, invalid: string): number | null {
    const end = this.#lineEnd(LENGTH_LINE_BYTES, tooLong);
    if (end === null) return null;
    const isNegative = this.#bytes[this.#at + 1] === MINUS;
    const first = this.#at + (isNegative ? 2 : 1);
    let number = 0;
    for (let at = first; at < end; at++) {
      const digit = this.#bytes[at]! - ZERO;
      if (digit < 0 || digit > 9) throw new ProtocolError(invalid);
      number = 10 * number + digit;
    }
    if (end === first || end - first > MAX_DIGITS) throw new ProtocolError(invalid);
    this.#at = end + 2;
    return isNegative ? -number : number;
  }

  /** Returns the position of the line's end (`\r\n`); null if it has not arrived yet. */
  #lineEnd(maxBytes: number, tooLong: string): number | null {
    let end = this.#at;
    while (end < this.#end && this.#bytes[end] !== LF && end - this.#at <= maxBytes) end++;
    if (end - this.#at > maxBytes) throw new ProtocolError(tooLong);
    if (end === this.#end) return null;
    if (this.#bytes[end - 1] !== CR) throw new ProtocolError("a line must end with CR LF");
    return end - 1;
  }

  /** Read an inline command. Returns null if its line is not complete, and an empty array for an empty line. */
  #inline(): Uint8Array[] | null {
    const first = this.#bytes[this.#at]!;
    const isControl = first < 32 && first !== CR && first !== LF;
    // The line does not begin with a printable character. Perhaps the client has begun a TLS handshake.
    if (isControl || first > 126) {
      throw new ProtocolError(`expected a Redis command, got the byte ${first}`);
    }
    const end = this.#bytes.subarray(0, this.#end).indexOf(LF, this.#at);
    if (
      (end < 0 ? this.#end : end) - this.#at >
      (this.isTrusted ? INLINE_BYTES : UNAUTHENTICATED_ARGUMENT_BYTES)
    ) {
      throw new ProtocolError("too big inline request");
    }
    if (end < 0) return null;
    const line = decodeLatin1(this.#bytes.subarray(this.#at, end)).replace(/\r$/, "");
    this.#at = end + 1;
    // A web page can make a browser send an HTTP request to this port. Its lines must not run as commands.
    if (/ HTTP\/\d/.test(line)) throw new ProtocolError("this port speaks the Redis protocol, not HTTP");
    return splitLine(line).map((text) => Uint8Array.from(text, (character) => character.charCodeAt(0)));
  }
}

const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07" };

/**
 * Split an inline command at its spaces. Arguments may stand in quotes: `"` with escapes such as `\n` and `\xff`, or
 * `'`. Each character stands for one byte.
 */
function splitLine(line: string): string[] {
  const parts: string[] = [];
  const pattern = /[ \t]*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^ \t"']+))(?=[ \t]|$)/y;
  let end = line.length;
  // The expression /[ \t]+$/ would find the same end, but take quadratic time if there are many spaces in the middle.
  while (line[end - 1] === " " || line[end - 1] === "\t") end--;
  while (pattern.lastIndex < end) {
    const found = pattern.exec(line);
    if (found === null) throw new ProtocolError("unbalanced quotes in request");
    const [, double, single, bare] = found;
    if (double !== undefined) parts.push(unescaped(double));
    else parts.push(single?.replaceAll("\\'", "'") ?? bare!);
  }
  return parts;
}

function unescaped(text: string): string {
  return text.replaceAll(/\\(?:x([\da-f]{2})|(.))/gi, (_, hex, character) => {
    return hex === undefined ? ESCAPES[character] ?? character : String.fromCharCode(parseInt(hex, 16));
  });
}

function formatByte(byte: number): string {
  return byte > 32 && byte < 127 ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, "0")}`;
}
