import * as fc from "fast-check";
import { assert, assertEquals } from "../util/testing/assert.ts";
import type { Change } from "../engine/engine.ts";
import { BY_REFERENCE_BYTES } from "../journal/batch.ts";
import { REMOVED } from "../journal/log_records.ts";
import { changeBytes, createDrop, decodeChanges, encodeChanges, isChange, NOTHING } from "./change_codec.ts";

const change: fc.Arbitrary<Change> = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      partition: fc.nat(65535),
      key: fc.uint8Array({ minLength: 1, maxLength: 40 }),
      record: fc.option(fc.uint8Array({ maxLength: 300 })),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.integer({ min: 32_700, max: 32_800 }).map((size) => ({
      partition: 1,
      key: Uint8Array.of(1),
      record: new Uint8Array(size).fill(size),
    })),
  },
  { weight: 1, arbitrary: fc.nat(65535).map(createDrop) },
  { weight: 1, arbitrary: fc.constant(NOTHING) },
);

/** Join the parts, as a journal does when it writes them. */
function joined(parts: readonly Uint8Array[]): Uint8Array {
  return Uint8Array.from(parts.flatMap((part) => [...part]));
}

Deno.test("bitcask codec: decoding returns the encoded changes with their sequence numbers and offsets", async () => {
  const sequences = fc.oneof(fc.nat(10), fc.integer({ min: 2 ** 32 - 5, max: 2 ** 53 - 200 }));
  const property = fc.property(fc.array(change, { maxLength: 12 }), sequences, (changes, first) => {
    const decoded = decodeChanges(joined(encodeChanges(changes, first)));
    assert(decoded);
    let offset = 0;
    const expected = changes.map(({ partition, key, record }, i) => {
      const recordBytes = record === null ? REMOVED : record.length;
      const placed = { sequence: first + i, partition, key, recordBytes, offset, record };
      offset += changeBytes(key.length, recordBytes);
      return placed;
    });
    assertEquals(decoded, expected);
  });
  await fc.assert(property);
});

Deno.test("bitcask codec: encoding a batch does not overwrite the large buffers returned for an earlier batch", () => {
  const large = (fill: number) => {
    return [4000, 4000, BY_REFERENCE_BYTES, BY_REFERENCE_BYTES].map((sizeBytes, i) => ({
      partition: i,
      key: Uint8Array.of(i),
      record: new Uint8Array(sizeBytes).fill(fill),
    }));
  };
  const kept = encodeChanges(large(1), 1).filter((part) => part.length >= BY_REFERENCE_BYTES);
  assertEquals(kept.length, 2);
  encodeChanges(large(2), 1);
  assert(kept.every((part) => part.every((byte) => byte === 1)));
});

Deno.test("FAULTS 42: a record is rejected if a bit is flipped, or if it belongs to another version, partition or key", () => {
  const key = Uint8Array.of(1, 2, 3);
  const record = new Uint8Array(40).fill(7);
  const encode = (change: Change, sequence: number) => joined(encodeChanges([change], sequence));
  const bytes = encode({ partition: 9, key, record }, 77);
  assert(isChange(bytes, 77, 9, key));
  for (let bit = 0; bit < 8 * bytes.length; bit++) {
    assert(!isChange(bytes.with(bit >> 3, bytes[bit >> 3]! ^ 1 << bit % 8), 77, 9, key), `bit ${bit}`);
  }
  assert(!isChange(encode({ partition: 9, key, record }, 76), 77, 9, key), "an older version");
  assert(
    !isChange(encode({ partition: 9, key, record }, 77 + 2 ** 32), 77, 9, key),
    "4 billion changes later",
  );
  assert(!isChange(encode({ partition: 8, key, record }, 77), 77, 9, key), "another partition");
  assert(!isChange(encode({ partition: 9, key: key.with(0, 9), record }, 77), 77, 9, key), "another key");
  const longer = encode({ partition: 9, key, record: new Uint8Array(41) }, 77);
  assert(!isChange(longer.subarray(0, bytes.length), 77, 9, key), "a longer record");
  assert(!isChange(new Uint8Array(bytes.length), 0, 0, new Uint8Array(3)), "zeros");
});

Deno.test("bitcask codec: decoding returns null for payloads that are cut off, damaged or invalid", () => {
  const bytes = joined(encodeChanges([{ partition: 1, key: Uint8Array.of(1), record: Uint8Array.of(2) }], 1));
  for (let size = 1; size < bytes.length; size++) assertEquals(decodeChanges(bytes.subarray(0, size)), null);
  for (let at = 0; at < bytes.length; at++) {
    assertEquals(decodeChanges(bytes.with(at, bytes[at]! ^ 16)), null, `byte ${at}`);
  }
  const keyless = joined(
    encodeChanges([{ partition: 1, key: new Uint8Array(0), record: Uint8Array.of(2) }], 1),
  );
  assertEquals(decodeChanges(keyless), null);
});
