import { crc32c } from "../../../storage/util/crc32c.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import {
  findObsoleteMetadata,
  hasLongHistory,
  isDeleted,
  withoutHistory,
  withoutOldHistory,
} from "./pruning.ts";
import { createVersion, type StoredObject } from "./object.ts";

/** Write a key `times` times through different nodes. With `sizeBytes` null, the last write is a delete. */
function writtenBy(times: number, sizeBytes: number | null): StoredObject {
  let object: StoredObject | null = null;
  for (let n = 1; n <= times; n++) {
    const id = `${n}`.padStart(32, "0");
    const value = n === times && sizeBytes === null ? null : new Uint8Array(sizeBytes ?? 1);
    const write = {
      context: object?.vector ?? [],
      value,
      crc32c: value ? crc32c(value) : 0,
      requestId: id,
      wallMs: n,
    };
    const created = createVersion(object, { ...write, dot: { writerId: id, counter: 1 } });
    assert(created.ok);
    object = created.object;
  }
  return object!;
}

Deno.test("a key's metadata about overwritten writes needs pruning only if it has many entries and is either very long or not tiny compared to the value (simulator seed 6000579)", () => {
  const isLong = (times: number, sizeBytes: number | null) => hasLongHistory(writtenBy(times, sizeBytes));
  // Each write but the last leaves a vector entry of 24 bytes.
  assertEquals([isLong(8, 10), isLong(9, 10)], [false, true]);
  assertEquals([isLong(17, 8 * 16 * 24), isLong(17, 8 * 16 * 24 + 1)], [true, false]);
  assertEquals(
    [isLong(128, 1_000_000), isLong(129, 1_000_000)],
    [false, true],
    "a vector must not grow too large",
  );
  assertEquals(isLong(17, null), false, "a tombstone is collected as a whole");
});

Deno.test("an object's version vector needs no pruning if its many entries all belong to current siblings", () => {
  let object: StoredObject | null = null;
  for (let n = 1; n <= 20; n++) {
    const writerId = `${n}`.padStart(32, "0");
    const value = new Uint8Array(0);
    const write = { context: [], value, crc32c: crc32c(value), requestId: writerId, wallMs: n };
    const created = createVersion(object, { ...write, dot: { writerId, counter: 1 } });
    assert(created.ok);
    object = created.object;
  }
  assertEquals([object!.siblings.length, hasLongHistory(object!)], [20, false]);
});

Deno.test("metadata pruning: withoutHistory() keeps an object's siblings, and removes all metadata about overwritten writes", () => {
  const object = writtenBy(3, 10);
  const last = { writerId: "3".padStart(32, "0"), counter: 1 };
  assertEquals(withoutHistory(object), { vector: [last], siblings: object.siblings });
  const deleted = writtenBy(3, null);
  assertEquals([isDeleted(object), isDeleted(deleted), withoutHistory(deleted)], [false, true, null]);
});

const id = (n: number) => `${n}`.padStart(32, "0");

Deno.test("metadata pruning: entries from an earlier snapshot of the vector are removed, and newer ones stay", () => {
  const old = findObsoleteMetadata(writtenBy(3, 10));
  const object = writtenBy(5, 10);
  const left = withoutOldHistory(object, old);
  assertEquals(left, {
    vector: [3, 4, 5].map((n) => ({ writerId: id(n), counter: 1 })),
    siblings: object.siblings,
  });
  assert(withoutOldHistory(left, old) === left);
  assert(withoutOldHistory(object, { vector: [] }) === object);
});

Deno.test("metadata pruning: an old version vector entry stays if its writer has written again, or if a sibling still needs the entry", () => {
  const object = writtenBy(3, 10);
  const [first, ...others] = object.vector;
  const raised = { ...object, vector: [{ ...first!, counter: 2 }, ...others] };
  const { vector } = withoutOldHistory(raised, { vector: object.vector });
  assertEquals(vector, [{ writerId: id(1), counter: 2 }, { writerId: id(3), counter: 1 }]);
});
