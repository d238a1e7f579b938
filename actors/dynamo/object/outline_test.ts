import * as fc from "fast-check";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { encodeObject } from "./codec.ts";
import { objectHash } from "./hash.ts";
import { buildVersion, type StoredObject } from "./object.ts";
import { isLoneTombstone, makeOutline } from "./outline.ts";

const version = fc.record({
  value: fc.option(fc.uint8Array({ maxLength: 30 })),
  expiresMs: fc.option(fc.nat(), { nil: undefined }),
  contentType: fc.constantFrom(undefined, "text/plain"),
});

const anyObject = fc.array(version, { minLength: 1, maxLength: 3 }).map((versions): StoredObject => {
  const siblings = versions.map((version, n) => {
    const dot = { writerId: `${n}`.repeat(32), counter: 1 };
    const checksum = version.value === null ? 0 : crc32c(version.value);
    return buildVersion({ ...version, dot, requestId: "f".repeat(32), crc32c: checksum }, 5, false);
  });
  return { vector: siblings.map(({ dot }) => dot), siblings };
});

Deno.test("outline: any head that reaches the last value gives the object with empty values, and its hash", async () => {
  await fc.assert(fc.property(anyObject, (object) => {
    const [key, record] = [Uint8Array.of(1), encodeObject(object)];
    const siblings = object.siblings.map((sibling) => ({ ...sibling, value: new Uint8Array(0), crc32c: 0 }));
    const outline = encodeObject({ ...object, siblings }).slice();
    const lastValueAt = record.length - object.siblings.at(-1)!.value.length;
    for (let length = 40; length <= record.length; length++) {
      const head = record.subarray(0, length);
      assertEquals(makeOutline(head), length < lastValueAt ? null : outline);
      if (length >= lastValueAt) assertEquals(objectHash(key, head), objectHash(key, record));
    }
  }));
});

Deno.test("outline: a lone tombstone is recognised without decoding, unless its record is cut off", async () => {
  await fc.assert(fc.property(anyObject, (object) => {
    const record = encodeObject(object);
    assertEquals(isLoneTombstone(record), object.siblings.length === 1 && object.siblings[0]!.tombstone);
    assertEquals(isLoneTombstone(record.subarray(0, -1)), false);
  }));
});
