/**
 * Writes a collection's members as JSON directly from their encoded bytes. Creating a string for each of a million
 * members would take seconds.
 */

import { ByteWriter } from "../util/byte_writer.ts";

const BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const QUOTE = 34, EQUALS = 61, BACKSLASH = 92;
const ESCAPES = Array.from(
  { length: 128 },
  (_, byte) => JSON.stringify(String.fromCharCode(byte)).slice(1, -1),
);

export class JsonWriter extends ByteWriter {
  ascii(text: string): void {
    const at = this.advance(text.length);
    const { target } = this;
    for (let index = 0; index < text.length; index++) target[at + index] = text.charCodeAt(index);
  }

  /** Writes a part of `bytes` as a string if it is valid UTF-8, and otherwise as `{"base64":"…"}`. */
  member(bytes: Uint8Array, from: number, to: number): void {
    if (!isUtf8(bytes, from, to)) return this.#base64(bytes, from, to);
    this.u8(QUOTE);
    for (let at = from; at < to; at++) {
      const byte = bytes[at]!;
      if (byte < 32 || byte === QUOTE || byte === BACKSLASH) this.ascii(ESCAPES[byte]!);
      else this.u8(byte);
    }
    this.u8(QUOTE);
  }

  #base64(bytes: Uint8Array, from: number, to: number): void {
    this.ascii('{"base64":"');
    for (let at = from; at < to; at += 3) {
      const bits = bytes[at]! << 16 | (at + 1 < to ? bytes[at + 1]! << 8 : 0) |
        (at + 2 < to ? bytes[at + 2]! : 0);
      for (let digit = 0; digit < 4; digit++) {
        this.u8(at + digit > to ? EQUALS : BASE64.charCodeAt(bits >> 18 - 6 * digit & 63));
      }
    }
    this.ascii('"}');
  }
}

/** Whether a range of `bytes` is valid UTF-8, according to the grammar in RFC 3629, section 4. */
function isUtf8(bytes: Uint8Array, at: number, to: number): boolean {
  while (at < to) {
    const first = bytes[at++]!;
    if (first < 0x80) continue;
    const end = at + (first < 0xe0 ? 1 : first < 0xf0 ? 2 : 3);
    if (first < 0xc2 || first > 0xf4 || end > to) return false;
    const minSecond = first === 0xe0 ? 0xa0 : first === 0xf0 ? 0x90 : 0x80;
    const maxSecond = first === 0xed ? 0x9f : first === 0xf4 ? 0x8f : 0xbf;
    if (bytes[at]! < minSecond || bytes[at]! > maxSecond) return false;
    while (++at < end) if (bytes[at]! >> 6 !== 2) return false;
  }
  return true;
}
