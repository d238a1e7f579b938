/**
 * Tests the counts and size limits of hints, and the format of their records.
 *
 * @module
 */

import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { hasRoom, HintUsage } from "./hint_usage.ts";
import { decodeHint, encodeHint } from "./hint_record.ts";

Deno.test("FAULTS 58: a hint is refused if it exceeds the limit for its target or the limit for all hints", () => {
  const { hintTargetBytes, hintBytes } = LIMITS;
  assert(hasRoom({ targetBytes: 0, totalBytes: 0, addedBytes: hintTargetBytes }));
  assert(!hasRoom({ targetBytes: 1, totalBytes: 1, addedBytes: hintTargetBytes }));
  assert(!hasRoom({ targetBytes: 0, totalBytes: hintBytes, addedBytes: 1 }));
  assert(hasRoom({ targetBytes: 0, totalBytes: hintBytes - 1, addedBytes: 1 }));
  assert(hasRoom({ targetBytes: hintTargetBytes + 9, totalBytes: hintBytes + 9, addedBytes: 0 }));
  assert(hasRoom({ targetBytes: hintTargetBytes + 9, totalBytes: hintBytes + 9, addedBytes: -1 }));
});

Deno.test("hint counts: each target node gets its own partition of the hint store, which is freed when its last hint is deleted", () => {
  const usage = new HintUsage();
  const add = (target: string, count: number, bytes: number) =>
    usage.add(target, usage.claim(target), count, bytes);
  add("a", 1, 10);
  add("b", 1, 20);
  add("a", 1, 5);
  assertEquals([usage.slotOf("a"), usage.slotOf("b"), usage.claim("b"), usage.claim("c")], [0, 1, 1, 2]);
  assertEquals([usage.bytesOf("a"), usage.bytes, usage.count], [15, 35, 3]);
  add("a", -2, -15);
  assertEquals([usage.slotOf("a"), usage.claim("c")], [undefined, 0]);
  assertEquals(usage.targets(), [{ node: "b", count: 1, bytes: 20 }]);
  add("b", -1, -20);
  assertEquals([usage.count, usage.bytes, usage.targets()], [0, 0, []]);
});

Deno.test("hint counts: if the hints for a member are in two partitions of the store, all of them are counted", () => {
  const usage = new HintUsage();
  usage.add("a", 1, 1, 10);
  usage.add("a", 0, 2, 5);
  assertEquals([usage.slotOf("a"), usage.bytesOf("a"), usage.claim("b")], [1, 15, 2]);
  assertEquals(usage.targets(), [{ node: "a", count: 3, bytes: 15 }]);
  usage.add("a", 1, -1, -10);
  assertEquals([usage.slotOf("a"), usage.targets()], [0, [{ node: "a", count: 2, bytes: 5 }]]);
});

Deno.test("hint record: it can be decoded at any position of a buffer; an invalid record gives null", () => {
  const hint = {
    target: "ab".repeat(16),
    partition: 65_535,
    gcRound: 2 ** 53 - 1,
    object: encodeUtf8("object"),
  };
  const bytes = encodeHint(hint);
  const buffer = new Uint8Array(bytes.length + 7);
  buffer.set(bytes, 7);
  assertEquals(decodeHint(buffer.subarray(7)), hint);
  assertEquals(decodeHint(bytes.subarray(0, 26)), null);
  assertEquals(decodeHint(Uint8Array.of(1, ...bytes.subarray(1))), null);
});
