import { Buffer } from "node:buffer";
import * as fc from "fast-check";
import { assertEquals, assertThrows } from "./testing/assert.ts";
import { decodeTextFile, InvalidTextError, TextFileDecoder } from "./text_file.ts";

const ENCODINGS: readonly ((text: string) => Uint8Array)[] = [
  (text) => Buffer.from(text),
  (text) => Buffer.from(`\ufeff${text}`),
  (text) => Buffer.from(`\ufeff${text}`, "utf16le"),
  (text) => Buffer.from(`\ufeff${text}`, "utf16le").swap16(),
];

/** One byte of U+010A is a line feed in UTF-16, and U+FFFD is valid if the file really contains it. */
const TEXT = fc.string({
  unit: fc.constantFrom("a", "é", "\u010a", "\ufffd", "𝄞", "\n", "\r"),
  maxLength: 20,
});
const CHUNK_BYTES = fc.integer({ min: 1, max: 40 });

function decodeInChunks(bytes: Uint8Array, chunkBytes: number): string {
  const decoder = new TextFileDecoder();
  let text = "";
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    text += decoder.decode(bytes.subarray(at, at + chunkBytes), { stream: true });
  }
  return text + decoder.decode();
}

Deno.test("a text file is UTF-8 unless its byte order mark says UTF-16, however it is divided into chunks", async () => {
  await fc.assert(
    fc.property(TEXT, fc.constantFrom(...ENCODINGS), CHUNK_BYTES, (text, encode, chunkBytes) => {
      assertEquals(decodeTextFile(encode(text)), text);
      assertEquals(decodeInChunks(encode(text), chunkBytes), text);
    }),
  );
});

Deno.test("a text file with an invalid byte or a NUL is rejected with the number of that line", async () => {
  await fc.assert(fc.property(TEXT, TEXT, CHUNK_BYTES, (before, after, chunkBytes) => {
    const files = [
      Buffer.concat([Buffer.from(before), Buffer.from("é", "latin1"), Buffer.from(after)]),
      Buffer.from(`\ufeff${before}\ud800${after}`, "utf16le"),
      ...ENCODINGS.map((encode) => encode(`${before}\0${after}`)),
    ];
    for (const bytes of files) {
      const error = assertThrows(() => decodeInChunks(bytes, chunkBytes), InvalidTextError);
      assertEquals(error.line, before.split("\n").length);
    }
  }));
});

Deno.test("the error for Windows-1252, or for UTF-16 without a byte order mark, says to save the file as UTF-8", () => {
  const source = '{\n"path": "Données"}';
  assertThrows(
    () => decodeTextFile(Buffer.from(source, "latin1")),
    InvalidTextError,
    "line 2 is not valid UTF-8; save the file as UTF-8",
  );
  assertThrows(
    () => decodeTextFile(Buffer.from(source, "utf16le")),
    InvalidTextError,
    "UTF-16 without a byte order mark; save the file as UTF-8",
  );
});
