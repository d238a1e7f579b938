import * as fc from "fast-check";
import { concatBytes, equalBytes, u32At } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { WireError } from "./frame.ts";
import { FrameReader } from "./frame_reader.ts";
import { FrameWriter, LARGE_BYTES } from "./frame_writer.ts";
import * as crcModule from "../../../storage/util/crc32c.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

const LIMIT = 1 << 20;

interface Content {
  readonly message: number;
  readonly number: number;
  readonly remainingMs: number;
  readonly trace: Uint8Array | undefined;
  readonly body: Uint8Array;
}

const content: fc.Arbitrary<Content> = fc.record({
  message: fc.integer({ min: 0, max: 255 }),
  number: fc.maxSafeNat(),
  remainingMs: fc.integer({ min: 0, max: 0xffff_ffff }),
  trace: fc.option(fc.uint8Array({ minLength: 25, maxLength: 25 }), { nil: undefined }),
  body: fc.oneof(
    { weight: 8, arbitrary: fc.uint8Array({ maxLength: 300 }) },
    {
      weight: 2,
      arbitrary: fc.integer({ min: 0, max: 200_000 }).map((size) => new Uint8Array(size).fill(7)),
    },
  ),
});

function write(writer: FrameWriter, { message, number, remainingMs, trace, body }: Content): boolean {
  writer.begin(message, number, remainingMs, trace);
  writer.bytes(body);
  return writer.end();
}

function encode(contents: readonly Content[]): Uint8Array<ArrayBuffer> {
  const writer = new FrameWriter(LIMIT);
  for (const each of contents) assert(write(writer, each));
  return concatBytes(...writer.take());
}

/** Read a stream that arrives in chunks. `size` gives the size of each chunk. Returns the messages. */
function decode(stream: Uint8Array, size: () => number, reader = new FrameReader(LIMIT)): Content[] {
  const contents: Content[] = [];
  for (let at = 0; at < stream.length;) {
    const space = reader.space();
    const count = Math.min(size(), space.length, stream.length - at);
    space.set(stream.subarray(at, at + count));
    reader.fed(count);
    at += count;
    for (let frame = reader.next(); frame; frame = reader.next()) {
      const { message, number, remainingMs, trace } = frame;
      contents.push({ message, number, remainingMs, trace, body: frame.rest() });
    }
  }
  return contents;
}

Deno.test("the reader returns frames as they were written, however the stream is split", async () => {
  await fc.assert(
    fc.property(
      fc.array(content, { maxLength: 20 }),
      fc.iterator(fc.nat(70_000), { minLength: Infinity }),
      (contents, sizes) => {
        assertEquals(decode(encode(contents), () => sizes.next().value! + 1), contents);
      },
    ),
    { numRuns: 100 },
  );
});

Deno.test("FAULTS 11: frames are read correctly if the stream is split anywhere or comes byte by byte", () => {
  const body = new Uint8Array(90).fill(1);
  const contents = [1, 2, 3].map((number) => ({
    message: 9,
    number,
    remainingMs: 5,
    trace: undefined,
    body,
  }));
  const stream = encode(contents);
  for (let split = 1; split < stream.length; split++) {
    let first = true;
    const sizes = () => first ? (first = false, split) : stream.length;
    assertEquals(decode(stream, sizes), contents);
  }
  assertEquals(decode(stream, () => 1), contents);
});

Deno.test("FAULTS 1: a length of 2^32 - 1 is refused before anything is allocated", () => {
  const reader = new FrameReader(LIMIT);
  const before = reader.space().buffer.byteLength;
  reader.space().set([255, 255, 255, 255, 0, 0, 0, 0]);
  reader.fed(8);
  const error = assertThrows(() => reader.next(), WireError);
  assertEquals(error.code, "bad-length");
  assertEquals(reader.space().buffer.byteLength, before);
});

Deno.test("a frame length is refused if it is smaller than a header or one byte over the limit", () => {
  for (const length of [0, 1, 13, LIMIT - 8 + 1]) {
    const reader = new FrameReader(LIMIT);
    new DataView(reader.space().buffer).setUint32(0, length);
    reader.fed(8);
    assertEquals(assertThrows(() => reader.next(), WireError).code, "bad-length");
  }
});

/** Check that a reader refuses a frame in which a single bit was flipped, for every bit after the length. */
function noFlippedBitPasses(): void {
  const fields = {
    message: 17,
    number: 1,
    remainingMs: 1,
    trace: undefined,
    body: new Uint8Array(40).fill(3),
  };
  const stream = encode([fields]);
  for (let bit = 32; bit < stream.length * 8; bit++) { // the first 32 bits are the length, which has no checksum
    const damaged = stream.slice();
    damaged[bit >> 3]! ^= 1 << (bit & 7);
    const error = assertThrows(
      () => decode(damaged, () => 1000, new FrameReader(LIMIT)),
      WireError,
    );
    assertEquals(error.code, "bad-crc");
  }
}

Deno.test("no flipped bit passes the checksum", () => noFlippedBitPasses());

testWithSubstitutes("planted bug: a reader that skips the checksum is caught", () => {
  // A checksum function with a planted bug: it returns the checksum in front of the bytes, which always matches.
  substitute(crcModule, () => ({ crc32c: (bytes, _seed, start = 0) => u32At(bytes, start - 4) }));
  assertThrows(noFlippedBitPasses, Error, "Expected function to throw");
});

Deno.test("a frame with an unknown flag is refused", () => {
  const stream = encode([{
    message: 1,
    number: 1,
    remainingMs: 0,
    trace: undefined,
    body: new Uint8Array(3),
  }]);
  stream[9] = 4;
  new DataView(stream.buffer).setUint32(4, crc32c(stream.subarray(8)));
  assertEquals(assertThrows(() => decode(stream, () => 100), WireError).code, "bad-flags");
});

Deno.test("a frame whose request number is over 2^53 - 1 is refused, and the number is not rounded", () => {
  const stream = encode([{
    message: 1,
    number: 1,
    remainingMs: 0,
    trace: undefined,
    body: new Uint8Array(3),
  }]);
  stream[10] = 1;
  new DataView(stream.buffer).setUint32(4, crc32c(stream.subarray(8)));
  assertEquals(assertThrows(() => decode(stream, () => 100), WireError).code, "bad-body");
});

Deno.test("a frame over the size limit is removed from the output, and the other frames stay intact", async () => {
  const large = fc.constantFrom(100, LARGE_BYTES - 1, LARGE_BYTES, LIMIT, LIMIT + LARGE_BYTES);
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(3), large, large), { maxLength: 12 }), (frames) => {
      const writer = new FrameWriter(LIMIT);
      const kept: Content[] = [];
      for (const [number, first, second] of frames) {
        const parts = [new Uint8Array(first).fill(1), new Uint8Array(second).fill(2)];
        writer.begin(5, number, 0);
        for (const part of parts) writer.bytes(part);
        const whole = first + second + 22 <= LIMIT;
        assertEquals(writer.end(), whole);
        if (whole) {
          kept.push({ message: 5, number, remainingMs: 0, trace: undefined, body: concatBytes(...parts) });
        }
      }
      const sizeBytes = writer.sizeBytes;
      const stream = concatBytes(...writer.take());
      assertEquals(stream.length, sizeBytes);
      const found = decode(stream, () => 60_000);
      assertEquals(found.length, kept.length);
      found.forEach(({ body }, i) => assert(equalBytes(body, kept[i]!.body)));
    }),
    { numRuns: 60 },
  );
});

Deno.test("a large value is sent without being copied, and is received in its own buffer", () => {
  const body = new Uint8Array(300_000).fill(9);
  const writer = new FrameWriter(LIMIT);
  write(writer, { message: 1, number: 1, remainingMs: 0, trace: undefined, body });
  const chunks = writer.take();
  assert(chunks.includes(body));
  const [content] = decode(concatBytes(...chunks), () => 65_536);
  assertEquals(content!.body.buffer.byteLength, body.length + 26);
});

Deno.test("a reference to a small part of a received message keeps at most 64 KiB in memory, not a whole large frame", () => {
  const reader = new FrameReader(LIMIT);
  const writer = new FrameWriter(LIMIT);
  for (const size of [100, 200_000]) {
    writer.begin(1, 1, 0);
    writer.bytes(new Uint8Array(16));
    writer.bytes(new Uint8Array(size));
    writer.end();
  }
  const stream = concatBytes(...writer.take());
  const chunks: Uint8Array[] = [];
  for (let at = 0; at < stream.length;) {
    const space = reader.space();
    const count = Math.min(space.length, stream.length - at);
    space.set(stream.subarray(at, at + count));
    reader.fed(count);
    at += count;
    for (let frame = reader.next(); frame; frame = reader.next()) chunks.push(frame.bytes(16));
  }
  assertEquals(chunks.length, 2);
  for (const chunk of chunks) assert(chunk.buffer.byteLength <= 64 * 1024);
});

Deno.test("what was read from a message stays the same when further messages arrive", () => {
  const reader = new FrameReader(LIMIT);
  const contents = Array.from({ length: 2_000 }, (_, number) => sized(1 + number % 90, number));
  assertEquals(decode(encode(contents), () => 300, reader), contents);
});

Deno.test("the frame writer reuses its buffer, but never overwrites bytes that have not been sent yet", () => {
  const writer = new FrameWriter(LIMIT);
  const body = new Uint8Array(10).fill(1);
  const fields = { message: 1, number: 1, remainingMs: 0, trace: undefined, body };
  write(writer, fields);
  const [first] = writer.take();
  const before = first!.slice();
  write(writer, { ...fields, number: 2 });
  writer.written(); // the second frame is in the buffer already, behind the first one
  assertEquals(first, before);
  const [second] = writer.take();
  writer.written();
  write(writer, { ...fields, number: 3 });
  assertEquals(writer.take()[0]!.buffer, second!.buffer);
});

// --- messages of several frames ---------------------------------------------------------------------------

const FRAME = 300;
const MESSAGE = 5_000;

/** Write messages in frames of 300 bytes, and read them from a stream that arrives in chunks of these sizes. */
function throughSmallFrames(contents: readonly Content[], size: () => number): Content[] {
  const writer = new FrameWriter(FRAME, MESSAGE);
  for (const each of contents) assert(write(writer, each));
  const sizeBytes = writer.sizeBytes;
  const stream = concatBytes(...writer.take());
  assertEquals(stream.length, sizeBytes);
  return decode(stream, size, new FrameReader(FRAME, MESSAGE));
}

const sized = (size: number, number = 7): Content => ({
  message: 9,
  number,
  remainingMs: 3,
  trace: undefined,
  body: Uint8Array.from({ length: size }, (_, i) => i * 7),
});

Deno.test("a message of several frames is read whole, however the stream is split", async () => {
  const some = fc.tuple(content, fc.integer({ min: 0, max: MESSAGE - 51 })).map(([each, size]) => {
    return { ...each, body: sized(size).body };
  });
  await fc.assert(
    fc.property(
      fc.array(some, { maxLength: 8 }),
      fc.iterator(fc.nat(700), { minLength: Infinity }),
      (contents, sizes) => {
        assertEquals(throughSmallFrames(contents, () => sizes.next().value! + 1), contents);
      },
    ),
    { numRuns: 200 },
  );
  for (let size = FRAME - 34; size < 2 * FRAME; size++) { // all sizes near the limits of one and two frames
    assertEquals(throughSmallFrames([sized(size), sized(3)], () => 64), [sized(size), sized(3)]);
  }
});

Deno.test("a message of several large frames is sent without copying its large parts", () => {
  const parts = [1, 2, 3].map((fill) => new Uint8Array(400_000).fill(fill));
  const writer = new FrameWriter(LIMIT, 4 * LIMIT);
  write(writer, sized(10));
  writer.begin(5, 8, 9, new Uint8Array(25).fill(6));
  writer.u8(1);
  for (const part of parts) writer.bytes(part);
  assert(writer.end());
  write(writer, sized(10));
  const chunks = writer.take();
  assert(
    chunks.every(({ buffer, length }) => length < 70_000 || parts.some((part) => part.buffer === buffer)),
  );
  const [, large, last] = decode(
    concatBytes(...chunks),
    () => 50_000,
    new FrameReader(LIMIT, 4 * LIMIT),
  );
  assert(equalBytes(large!.body, concatBytes(Uint8Array.of(1), ...parts)));
  assertEquals([large!.number, large!.remainingMs, large!.trace], [8, 9, new Uint8Array(25).fill(6)]);
  assertEquals(last, sized(10));
});

Deno.test("a message over the size limit is neither written nor read", () => {
  const writer = new FrameWriter(FRAME, MESSAGE);
  assert(!write(writer, sized(MESSAGE - 25)));
  assertEquals(writer.sizeBytes, 0);
  assert(write(writer, sized(MESSAGE - 26)));
  const stream = concatBytes(...writer.take());
  const error = assertThrows(
    () => decode(stream, () => 64, new FrameReader(FRAME, MESSAGE - 1)),
    WireError,
  );
  assertEquals(error.code, "bad-length");
  assertEquals(decode(stream, () => 64, new FrameReader(FRAME, MESSAGE)).length, 1);
  // A reader that allows one frame for each message refuses the second frame by its length alone.
  const strict = new FrameReader(FRAME);
  assertThrows(() => decode(stream.subarray(0, FRAME + 8), () => 64, strict), WireError, "a message of");
});

/** Encode a message as one frame, with these additional flags. */
function frameWith(flags: number, each: Content): Uint8Array<ArrayBuffer> {
  const bytes = encode([each]);
  bytes[9]! |= flags;
  new DataView(bytes.buffer).setUint32(4, crc32c(bytes.subarray(8)));
  return bytes;
}

Deno.test("a message of several frames is refused if a frame before the last is not full, or if the headers differ", () => {
  const full = frameWith(2, sized(FRAME - 26));
  const refused = (...frames: Uint8Array[]) => {
    const reader = new FrameReader(FRAME, MESSAGE);
    return assertThrows(() => decode(concatBytes(...frames), () => 99, reader), WireError).code;
  };
  // Frames of one byte each would cost the receiver a hundred times as much as the sender.
  assertEquals(refused(frameWith(2, sized(1))), "bad-flags");
  assertEquals(refused(full, frameWith(0, sized(5, 8))), "unexpected-message");
  assertEquals(refused(full, frameWith(0, { ...sized(5), message: 8 })), "unexpected-message");
  assertEquals(refused(full, frameWith(0, { ...sized(5), trace: new Uint8Array(25) })), "bad-flags");
  assertEquals(refused(full, frameWith(4, sized(5))), "bad-flags");
});

Deno.test("frame reader: memory grows with the bytes that have arrived, not with the announced length", () => {
  const whole = encode([sized(1_000_000)]);
  const reader = new FrameReader(2 * LIMIT);
  let largest = 0;
  for (let at = 0; at < whole.length;) {
    assertEquals(reader.next(), null);
    const space = reader.space();
    largest = Math.max(largest, space.buffer.byteLength / Math.max(64 * 1024, at));
    const count = Math.min(space.length, 5_000, whole.length - at);
    space.set(whole.subarray(at, at += count));
    reader.fed(count);
  }
  assertEquals(reader.next()?.left, 1_000_000);
  assert(largest <= 4, `${largest} times as much as has arrived`);
});

Deno.test("frame reader: the buffers that a large frame outgrows have less than half of its size together", () => {
  for (const frameBytes of [2 ** 20 + 100, 3_000_000, 2 ** 22 + 100]) {
    for (const method of ["space", "smallSpace"] as const) {
      const reader = new FrameReader(frameBytes);
      new DataView(reader.space().buffer).setUint32(0, frameBytes - 8);
      const buffers = new Set<ArrayBuffer>();
      while (reader.waitingBytes < frameBytes) {
        assertEquals(reader.next(), null);
        const space = reader[method]();
        buffers.add(space.buffer);
        reader.fed(Math.min(space.length, 100));
      }
      const outgrownBytes = buffers.values().reduce((sum, { byteLength }) => sum + byteLength, -frameBytes);
      assert(outgrownBytes < frameBytes / 2, `${outgrownBytes} bytes for a frame of ${frameBytes}`);
    }
  }
});
