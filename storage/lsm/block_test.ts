import * as fc from "fast-check";
import { compareBytes, toHex, varintAt, varintBytes } from "../util/bytes.ts";
import { assert, assertEquals, assertRejects } from "../util/testing/assert.ts";
import { BlockBuilder, BlockIterator, findInBlock } from "./block.ts";
import { REMOVED } from "./cursor.ts";

/** Many of these keys share a prefix, and some are prefixes of others. */
const key = fc.uint8Array({ minLength: 1, maxLength: 6 }).map((bytes) => bytes.map((byte) => byte % 3));
const entry = fc.tuple(key, fc.option(fc.uint8Array({ maxLength: 200 })));
const entries = fc.uniqueArray(entry, {
  selector: ([key]) => toHex(key),
  minLength: 1,
  maxLength: 80,
  size: "max",
})
  .map((entries) => entries.toSorted(([a], [b]) => compareBytes(a, b)));

type TestEntries = readonly (readonly [Uint8Array, Uint8Array | null])[];

/** Builds a block with these entries, and puts it in the middle of a larger array. */
function blockOf(
  entries: TestEntries,
): { readonly bytes: Uint8Array; readonly from: number; readonly to: number } {
  const builder = new BlockBuilder();
  for (const [key, record] of entries) {
    builder.add(key, key.length, record ?? key, 0, record === null ? REMOVED : record.length);
  }
  const { sizeBytes } = builder;
  const block = builder.finish();
  assertEquals(block.length, sizeBytes);
  const bytes = new Uint8Array(block.length + 20).fill(0xee);
  bytes.set(block, 7);
  return { bytes, from: 7, to: 7 + block.length };
}

/** The key and the record of the iterator's current entry. */
function currentEntry(
  { key, keyBytes, bytes, recordAt, recordBytes }: BlockIterator,
): [Uint8Array, Uint8Array | null] {
  const record = recordBytes === REMOVED ? null : bytes.slice(recordAt, recordAt + recordBytes);
  return [key.slice(0, keyBytes), record];
}

function found(bytes: Uint8Array, at: number): Uint8Array | null | undefined {
  if (at < 0) return undefined;
  const tag = varintAt(bytes, at);
  const recordAt = at + varintBytes(tag);
  return tag === 0 ? null : bytes.slice(recordAt, recordAt + tag - 1);
}

async function matchesModel(numRuns: number): Promise<void> {
  await fc.assert(
    fc.property(entries, fc.array(key, { maxLength: 20 }), (entries, others) => {
      const { bytes, from, to } = blockOf(entries);
      const iterator = new BlockIterator();
      iterator.enter(bytes, from, to);
      for (const entry of entries) {
        assert(iterator.next());
        assertEquals(currentEntry(iterator), [...entry]);
      }
      assertEquals(iterator.next(), false);
      for (const wanted of [...others, ...entries.map(([key]) => key)]) {
        const exact = entries.find(([key]) => compareBytes(key, wanted) === 0);
        assertEquals(found(bytes, findInBlock(bytes, from, to, wanted, wanted.length)), exact?.[1]);
        const next = entries.find(([key]) => compareBytes(key, wanted) >= 0);
        assertEquals(iterator.enterAt(bytes, from, to, wanted, wanted.length), next !== undefined);
        if (next) assertEquals(currentEntry(iterator), [...next]);
      }
    }),
    { numRuns },
  );
}

Deno.test("block: iterating and searching find exactly the entries that were added", () => matchesModel(300));

Deno.test("planted bug is caught: the block builder stores a wrong byte of some keys", async () => {
  const { add } = BlockBuilder.prototype;
  BlockBuilder.prototype.add = function (key, ...rest) {
    add.call(this, key.length > 2 ? key.with(1, 0) : key, ...rest);
  };
  try {
    await assertRejects(() => matchesModel(300));
  } finally {
    BlockBuilder.prototype.add = add;
  }
});
