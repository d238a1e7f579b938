import * as fc from "fast-check";
import { equalBytes, toHex } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { decodeGossip, encodeGossip } from "./gossip_codec.ts";
import type { Gossip, Rumour } from "./rumour.ts";

const u32 = fc.nat(0xffffffff);
const id = (sizeBytes: number) => fc.uint8Array({ minLength: sizeBytes, maxLength: sizeBytes }).map(toHex);
const rumour: fc.Arbitrary<Rumour> = fc.record({
  node: id(16),
  startNumber: fc.integer({ min: 1, max: 0xffffffff }),
  boot: id(8),
  incarnation: u32,
  heartbeat: fc.maxSafeNat(),
  liveness: fc.constantFrom("alive", "suspect", "down"),
});
const gossips: fc.Arbitrary<Gossip> = fc.record({
  digest: fc.record({ epoch: fc.maxSafeNat(), checksum: u32 }),
  isAnswer: fc.boolean(),
  rumours: fc.array(rumour, { maxLength: 64, size: "max" }),
});

Deno.test("gossip codec: decoding restores an encoded message, and never throws", async () => {
  await fc.assert(fc.property(gossips, fc.nat(), fc.integer({ min: 1, max: 255 }), (gossip, where, mask) => {
    const bytes = encodeGossip(gossip);
    assertEquals(decodeGossip(bytes), gossip);
    const at = where % bytes.length;
    assertEquals(decodeGossip(bytes.subarray(0, at)), null);
    bytes[at]! ^= mask;
    const other = decodeGossip(bytes);
    if (other !== null) assert(equalBytes(encodeGossip(other), bytes), "canonical");
  }));
  await fc.assert(fc.property(fc.uint8Array(), (bytes) => void decodeGossip(bytes)));
});

const RUMOURS = await fc.sample(rumour, { numRuns: 65 });
const message = (count: number): Gossip => {
  return { digest: { epoch: 1, checksum: 1 }, isAnswer: false, rumours: RUMOURS.slice(0, count) };
};

Deno.test("gossip codec: a message can contain up to 64 rumours, and is refused if it contains more", () => {
  for (const gossip of [message(0), message(64)]) assertEquals(decodeGossip(encodeGossip(gossip)), gossip);
  assertEquals(decodeGossip(encodeGossip(message(65))), null);
});

Deno.test("gossip codec: a message that breaks a rule of the format is rejected", () => {
  const first = 15;
  const broken: Record<string, [at: number, bytes: number[]]> = {
    "another format": [0, [2]],
    "neither question nor answer": [1, [2]],
    "an epoch past 2^53-1": [2, [0xff]],
    "more rumours than there are": [14, [2]],
    "a start number of 0": [first + 16, [0, 0, 0, 0]],
    "a heartbeat past 2^53-1": [first + 32, [0xff]],
    "an unknown liveness": [first + 40, [3]],
  };
  for (const [what, [at, bytes]] of Object.entries(broken)) {
    const encoded = encodeGossip(message(1));
    encoded.set(bytes, at);
    assertEquals(decodeGossip(encoded), null, what);
  }
});
