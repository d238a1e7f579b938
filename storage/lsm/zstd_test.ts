import * as fc from "fast-check";
import { createZstdDecompress, zstdDecompressSync } from "node:zlib";
import { concatBytes } from "../util/bytes.ts";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { compress, decompress, openContext, OUTPUT_BYTES, type StreamInternals } from "./zstd.ts";

/** A pattern that compresses poorly, so that its frames are long. */
const NOISE = Uint8Array.from(await fc.sample(fc.noBias(fc.nat(63)), { seed: 1, numRuns: OUTPUT_BYTES }));

function frameOf(sizeBytes: number, pattern: Uint8Array = Uint8Array.of(1, 2, 3)): Uint8Array {
  const content = new Uint8Array(sizeBytes);
  for (let at = 0; at < sizeBytes; at++) content[at] = pattern[at % pattern.length]! + (at >> 10);
  return new Uint8Array(compress(content));
}

Deno.test("zstd: Deno's undocumented handle still decompresses blocks up to the limit", () => {
  const context = openContext(createZstdDecompress());
  const sizes = [0, 255, 256, 8_192, 16_384, 50_000, OUTPUT_BYTES - 1, 1];
  for (const pattern of [Uint8Array.of(1), NOISE]) {
    assertEquals(sizes.map((sizeBytes) => context(frameOf(sizeBytes, pattern))?.length), sizes);
  }
});

Deno.test("zstd: a long block is left to the public function, without an attempt", () => {
  const stream = createZstdDecompress() as unknown as StreamInternals;
  const context = openContext(stream);
  let writes = 0;
  Object.defineProperty(stream._handle, "writeSync", { value: () => writes++ });
  for (const sizeBytes of [OUTPUT_BYTES, 70_000, 1_000_000]) assertEquals(context(frameOf(sizeBytes)), null);
  assertEquals(writes, 0);
  context(frameOf(OUTPUT_BYTES - 1));
  assertEquals(writes, 1);
});

Deno.test("zstd: a handle that is missing, or works differently, is not used", () => {
  const withIdle = (method: "reset" | "writeSync") => {
    const stream = createZstdDecompress() as unknown as StreamInternals;
    Object.defineProperty(stream._handle, method, { value: () => {} });
    return stream;
  };
  for (const stream of [{}, withIdle("reset"), withIdle("writeSync")]) {
    assertEquals(openContext(stream)(frameOf(100)), null);
  }
});

Deno.test("zstd: the kept context agrees with the public function, also after truncated and damaged frames", async () => {
  const size = fc.oneof(
    fc.nat(20_000),
    fc.integer({ min: OUTPUT_BYTES - 2, max: OUTPUT_BYTES + 2 }),
    fc.nat(3 * OUTPUT_BYTES),
  );
  const pattern = fc.oneof(fc.uint8Array({ minLength: 1, maxLength: 300, size: "max" }), fc.constant(NOISE));
  const good = fc.tuple(size, pattern).map(([sizeBytes, pattern]) => frameOf(sizeBytes, pattern));
  const anyFrame = fc.oneof(
    { arbitrary: good, weight: 3 },
    fc.tuple(good, fc.nat()).map(([frame, at]) => frame.subarray(0, at % frame.length)),
    fc.tuple(good, fc.nat(), fc.nat(255)).map(([frame, at, byte]) => frame.with(at % frame.length, byte)),
    fc.tuple(good, fc.oneof(good, fc.uint8Array())).map((parts) => concatBytes(...parts)),
  );
  const outcomeOf = (run: () => Uint8Array) => {
    try {
      return run();
    } catch {
      return null;
    }
  };
  await fc.assert(fc.property(fc.array(anyFrame), (frames) => {
    // The contents are compared at the end, because a later call must not change them.
    const contents = frames.map((frame) => outcomeOf(() => decompress(frame)));
    for (const [index, frame] of frames.entries()) {
      assert(
        contents[index]?.toBase64() === outcomeOf(() => zstdDecompressSync(frame))?.toBase64(),
        `${index}`,
      );
    }
  }));
});
