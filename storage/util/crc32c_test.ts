import * as fc from "fast-check";
import { assertEquals, assertNotEquals } from "./testing/assert.ts";
import { crc32c } from "./crc32c.ts";

/** CRC-32C by its definition, one bit at a time. */
function bitwise(bytes: Uint8Array): number {
  let crc = 0xffffffff;
  for (const byte of bytes) {
    for (let bit = 0; bit < 8; bit++) {
      const carry = (crc ^ (byte >>> bit)) & 1;
      crc = crc >>> 1 ^ (carry ? 0x82f63b78 : 0);
    }
  }
  return ~crc >>> 0;
}

const utf8 = new TextEncoder();

Deno.test("crc32c: the checksums equal those in RFC 3720 B.4, and those of RLDB, denamo's predecessor", () => {
  assertEquals(crc32c(new Uint8Array(32)), 0x8a9136aa);
  assertEquals(crc32c(new Uint8Array(32).fill(0xff)), 0x62a8ab43);
  assertEquals(crc32c(Uint8Array.from({ length: 32 }, (_, i) => i)), 0x46dd794e);
  assertEquals(crc32c(Uint8Array.from({ length: 32 }, (_, i) => 31 - i)), 0x113fdb5c);
  const known: Record<string, number> = {
    "": 0,
    "123456789": 0xe3069283,
    bar: 179770161,
    bar1: 1383588930,
    bar2: 1093081014,
    bar3: 3008140469,
    conflicts_resolved: 3289643150,
  };
  for (const [text, crc] of Object.entries(known)) assertEquals(crc32c(utf8.encode(text)), crc, text);
});

const bytes = fc.uint8Array({ maxLength: 200 });

Deno.test("crc32c: the checksum equals that of a bitwise calculation, in one chunk or in two", async () => {
  await fc.assert(fc.property(bytes, bytes, (head, tail) => {
    const whole = Uint8Array.of(...head, ...tail);
    assertEquals(crc32c(whole), bitwise(whole));
    assertEquals(crc32c(tail, crc32c(head)), bitwise(whole));
  }));
});

Deno.test("crc32c: a single flipped bit always changes the checksum", async () => {
  await fc.assert(fc.property(fc.uint8Array({ minLength: 1, maxLength: 100 }), fc.nat(), (message, at) => {
    const damaged = message.slice();
    const bit = at % (message.length * 8);
    damaged[bit >> 3]! ^= 1 << (bit & 7);
    assertNotEquals(crc32c(damaged), crc32c(message));
  }));
});

Deno.test("crc32c: a long message has the checksum of its short chunks, at any offset and with any seed", async () => {
  let state = 1;
  const noise = Uint8Array.from({ length: 70_000 }, () => (state = Math.imul(state, 1_664_525) + 1) >>> 24);
  assertEquals(crc32c(noise), bitwise(noise));
  const check = (seed: number, start: number, length: number) => {
    const end = start + length;
    let expected = seed;
    for (let at = start; at < end; at += 200) {
      expected = crc32c(noise, expected, at, Math.min(end, at + 200));
    }
    assertEquals(crc32c(noise, seed, start, end), expected);
    assertEquals(crc32c(noise.subarray(start, end), seed), expected);
  };
  // Folding begins at the first size. At the others, the message needs one more chunk.
  for (const edge of [640, 224 + 16_384, 224 + 32_768]) {
    for (let length = edge - 17; length <= edge + 33; length++) check(length, 3, length);
  }
  await fc.assert(fc.property(fc.nat(2 ** 32 - 1), fc.nat(100), fc.nat(69_900), check));
});
