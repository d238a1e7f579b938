/**
 * Decodes the text files that people give to denamo: configurations, secrets, users, certificates and imports. A file
 * is UTF-8, unless its byte order mark says UTF-16, as Windows PowerShell's does. Anything else is rejected, because a
 * replaced or guessed character would silently name another directory, zone or secret.
 */

// This is an optional peer of `@exodus/bytes`. If Deno 2.9 resolves it later than that package, the first run of a
// project without a lock file fails with `ERR_MODULE_NOT_FOUND`.
import "@noble/hashes/utils.js";
import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";
import { concatBytes } from "./bytes.ts";

/** The size of the byte order mark of UTF-16. The encoding is chosen once this many bytes have arrived. */
const MARK_BYTES = 2;

/** A file is not text in a supported encoding. The message names the line and the remedy, but quotes nothing. */
export class InvalidTextError extends TypeError {
  /** @param line the number of the line with the first invalid byte; the first line is 1 */
  constructor(readonly line: number, problem: string) {
    super(`line ${line} ${problem}; save the file as UTF-8`);
  }
}

/** Decodes a whole file, and drops its byte order mark. Throws an {@link InvalidTextError}. */
export function decodeTextFile(bytes: Uint8Array): string {
  return new TextFileDecoder().decode(bytes);
}

/** Decodes one file that arrives in chunks. */
export class TextFileDecoder {
  #head: Uint8Array = new Uint8Array();
  #line = 1;
  /**
   * A `TextDecoder` does not report where it failed. So `checker` reads each chunk first, and `reader`, which is then
   * still at the start of that chunk, can search for the invalid byte.
   */
  #decoders: { readonly checker: TextDecoder; readonly reader: TextDecoder } | undefined;

  /** `utf-8`, `utf-16le` or `utf-16be`. Undefined until the first two bytes have arrived. */
  get encoding(): string | undefined {
    return this.#decoders?.reader.encoding;
  }

  /**
   * Works like `TextDecoder.decode`: pass `stream: true` with every chunk, and end the file with a call without it.
   * Throws an {@link InvalidTextError}.
   */
  decode(chunk: Uint8Array = new Uint8Array(), { stream = false }: TextDecodeOptions = {}): string {
    if (this.#decoders === undefined) {
      chunk = concatBytes(this.#head, chunk);
      if (stream && chunk.length < MARK_BYTES) {
        this.#head = chunk;
        return "";
      }
      const encoding = getBOMEncoding(chunk) ?? "utf-8";
      const create = (): TextDecoder => new TextDecoder(encoding, { fatal: true });
      this.#decoders = { checker: create(), reader: create() };
    }
    const { checker, reader } = this.#decoders;
    if (tryDecode(checker, chunk, stream) !== null) return this.#accept(reader.decode(chunk, { stream }));
    for (const byte of chunk) {
      const text = tryDecode(reader, Uint8Array.of(byte), true);
      if (text === null) break;
      this.#accept(text);
    }
    throw new InvalidTextError(this.#line, `is not valid ${reader.encoding.toUpperCase()}`);
  }

  /** Counts the lines of decoded text. Rejects NUL, which is valid Unicode, but occurs in no text file. */
  #accept(text: string): string {
    const nul = text.indexOf("\0");
    const end = nul < 0 ? text.length : nul;
    for (let at = text.indexOf("\n"); at >= 0 && at < end; at = text.indexOf("\n", at + 1)) this.#line++;
    if (nul < 0) return text;
    const problem = "has a NUL character, as in binary data, UTF-32, or UTF-16 without a byte order mark";
    throw new InvalidTextError(this.#line, problem);
  }
}

function tryDecode(decoder: TextDecoder, bytes: Uint8Array, stream: boolean): string | null {
  try {
    return decoder.decode(bytes, { stream });
  } catch {
    return null;
  }
}
