import * as fc from "fast-check";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals, assertRejects, assertThrows } from "../../storage/util/testing/assert.ts";
import { replaced, systemError } from "../../storage/util/testing/replaced.ts";
import { AtomicFileWriter, Lines } from "./text_files.ts";

/** A stream that delivers the bytes in chunks of `size`. */
function streamOf(bytes: Uint8Array, size: number): ReadableStream<Uint8Array> {
  const count = Math.ceil(bytes.length / size);
  return ReadableStream.from(
    Array.from({ length: count }, (_, i) => bytes.subarray(i * size, (i + 1) * size)),
  );
}

Deno.test("Lines: the lines are the same, however the stream is divided", async () => {
  const text = fc.string({ unit: fc.constantFrom("a", "ü", "𝄞", "\n", "\r"), maxLength: 30 });
  await fc.assert(fc.property(text, fc.integer({ min: 1, max: 9 }), async (text, size) => {
    const bytes = encodeUtf8(text);
    const lines = new Lines(streamOf(bytes, size), bytes.length);
    const expected = text.split("\n");
    if (expected.at(-1) === "") expected.pop();
    assertEquals(await Array.fromAsync(lines), expected);
    assertEquals(lines.readBytes, bytes.length);
  }));
});

Deno.test("Lines: text that is not UTF-8 is refused, also if it ends within a character", async () => {
  for (const bytes of [Uint8Array.of(97, 255, 10), Uint8Array.of(97, 0xc3)]) {
    await assertRejects(() => Array.fromAsync(new Lines(streamOf(bytes, 9), null)), TypeError);
  }
});

Deno.test("Lines: the byte order mark of UTF-8 is dropped, and that of UTF-16 is refused by name", async () => {
  const read = (...bytes: number[]) => Array.fromAsync(new Lines(streamOf(Uint8Array.from(bytes), 9), null));
  assertEquals(await read(0xef, 0xbb, 0xbf, 97), ["a"]);
  await assertRejects(() => read(0xff, 0xfe, 97, 0), TypeError, "the text is UTF-16");
  await assertRejects(() => read(0xfe, 0xff, 0, 97), TypeError, "the text is UTF-16");
});

Deno.test("AtomicFileWriter: a missing sync is named, and a file whose sync or rename has failed can be abandoned", () => {
  const directory = Deno.makeTempDirSync();
  const fail = () => {
    throw systemError("ENOTSUP");
  };
  const faults = {
    "does not support sync for files": () => replaced(Deno.FsFile.prototype, "syncDataSync", fail),
    "cannot write": () => {
      Deno.mkdirSync(`${directory}/export`); // no system renames a file over a directory that has files
      Deno.writeTextFileSync(`${directory}/export/other`, "");
      return { [Symbol.dispose]: () => Deno.removeSync(`${directory}/export`, { recursive: true }) };
    },
  };
  for (const [message, plant] of Object.entries(faults)) {
    using _fault = plant();
    const file = new AtomicFileWriter(`${directory}/export`);
    assertThrows(() => file.finish(), Error, message);
    file.abandon();
  }
  Deno.removeSync(directory); // fails unless it is empty
});
