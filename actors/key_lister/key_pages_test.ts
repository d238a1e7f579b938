import * as fc from "fast-check";
import { encodeObject } from "../dynamo/object/codec.ts";
import { encodeHash, objectHash } from "../dynamo/object/hash.ts";
import { merge } from "../dynamo/object/merge.ts";
import { createVersion, type StoredObject } from "../dynamo/object/object.ts";
import { compareBytes, equalBytes, toHex } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { storedKeyOf } from "../dynamo/object/stored_key.ts";
import {
  agreeOnSkipped,
  first,
  joined,
  keepExisting,
  keepWinners,
  type KeyBatch,
  lookahead,
  mergePages,
  mergeRanges,
  type OwnerPage,
} from "./key_pages.ts";
import { rangesAfter } from "./range.ts";

const keyOf = (n: number) => Uint8Array.of(n);

const WHOLE: OwnerPage = { keys: [], next: null, hasSkipped: false, root: null };

/** The copy of one owner: maps keys to small numbers, which stand for objects. */
const copy = fc.dictionary(fc.integer({ min: 1, max: 30 }).map(String), fc.integer({ min: 1, max: 3 }));

/** The first keys of a copy, as an owner sends them. */
function pageOf(held: Record<string, number>, count: number): OwnerPage {
  const all = Object.entries(held).map(([key, object]) => ({
    key: keyOf(Number(key)),
    hash: Uint8Array.of(object),
    object: Uint8Array.of(object),
  }));
  all.sort((a, b) => compareBytes(a.key, b.key));
  const keys = all.slice(0, count);
  return { ...WHOLE, keys, next: keys.length < all.length ? keys.at(-1)!.key : null };
}

Deno.test("listing: the merged page has the keys from all replicas' pages, and all versions of each key", async () => {
  const copies = fc.array(fc.tuple(copy, fc.integer({ min: 1, max: 40 })), { minLength: 1, maxLength: 4 });
  await fc.assert(fc.property(copies, (copies) => {
    const { keys, next } = mergePages(copies.map(([held, count]) => pageOf(held, count)));
    const end = next === null ? Infinity : next[0]!;
    const expected = new Set(copies.flatMap(([held]) => Object.keys(held).map(Number)));
    assertEquals(
      keys.map(({ key }) => key[0]!),
      [...expected].filter((key) => key <= end).sort((a, b) => a - b),
    );
    for (const { key, objects, isAgreed } of keys) {
      const all = new Set(copies.map(([held]) => held[key[0]!]));
      assertEquals(isAgreed, all.size === 1);
      all.delete(undefined);
      assertEquals(new Set(objects.map((object) => object[0])), all);
    }
  }));
});

/** An object whose only version is a value, or a tombstone if `text` is null. */
function objectOf(actor: string, text: string | null, over?: StoredObject): StoredObject {
  const value = text === null ? null : new TextEncoder().encode(text);
  const outcome = createVersion(over ?? null, {
    context: over?.vector ?? [],
    value,
    crc32c: value === null ? 0 : crc32c(value),
    requestId: toHex(crypto.getRandomValues(new Uint8Array(16))),
    wallMs: 1,
    dot: { writerId: actor.repeat(32), counter: 1 },
  });
  assert(outcome.ok);
  return outcome.object;
}

/** The page of an owner that has these objects, by the numbers of their keys. */
function answer(objects: Record<number, StoredObject>): OwnerPage {
  const keys = Object.entries(objects).map(([n, held]) => {
    const [key, object] = [keyOf(Number(n)), encodeObject(held)];
    return { key, hash: encodeHash(objectHash(key, object)), object };
  });
  return { ...WHOLE, keys };
}

Deno.test("listing: a key is left out if any of its replicas knows that its values were deleted", () => {
  const old = objectOf("a", "old");
  const deleted = objectOf("b", null, old);
  const rewritten = objectOf("c", "new", deleted);
  const pages = [answer({ 1: old, 2: old, 3: deleted }), answer({ 2: deleted, 3: rewritten })];
  const { keys, next } = keepExisting(mergePages(pages), () => null);
  assertEquals([keys.map(({ key }) => key[0]), next], [[1, 3], null]);
});

Deno.test("strict listing: owners that have left out deleted keys agree only if their partitions are equal", () => {
  const skipped = (root: number | null) => ({
    ...WHOLE,
    hasSkipped: true,
    root: root === null ? null : keyOf(root),
  });
  assertEquals([agreeOnSkipped([WHOLE, WHOLE]), agreeOnSkipped([skipped(1), skipped(1)])], [true, true]);
  for (const other of [WHOLE, skipped(2), skipped(null)]) {
    assertEquals([agreeOnSkipped([skipped(1), other]), agreeOnSkipped([other, skipped(1)])], [false, false]);
  }
  assertEquals(agreeOnSkipped([skipped(null), skipped(null)]), false);
});

Deno.test("strict listing: only agreeing owners decide about a key, and a winner that is deleted or expired drops it", () => {
  const live = objectOf("a", "value");
  const deleted = objectOf("b", null, live);
  const withTime = (expiresMs: number) => ({ ...live, siblings: [{ ...live.siblings[0]!, expiresMs }] });
  /** The listing of one key, of which the owners hold these objects. */
  const listed = (held: (StoredObject | null)[], nowMs: number | null = 100) => {
    const { keys } = keepWinners(
      mergePages(held.map((object) => answer(object ? { 1: object } : {}))),
      nowMs,
    );
    return keys.map(({ agreed }) => agreed ?? "unknown");
  };
  assertEquals(listed([live, live]), [{}]);
  assertEquals(listed([withTime(101), withTime(101)]), [{ expiresMs: 101 }]);
  // The concurrent delete wins, although the other ports still get the value.
  for (const gone of [deleted, withTime(100), merge(live, objectOf("f", null))]) {
    assertEquals(listed([gone, gone]), []);
  }
  for (const held of [[deleted, live], [live, deleted], [live, null], [deleted, deleted, live]]) {
    assertEquals(listed(held), ["unknown"]);
  }
  assertEquals(listed([withTime(100), withTime(100)], null), ["unknown"]);
});

Deno.test("listing: each key is listed once and in order, also if prefixes overlap", async () => {
  const byte = fc.constantFrom(0, 1, 2, 254, 255);
  const clientKey = fc.array(byte, { minLength: 1, maxLength: 2 }).map((bytes) => Uint8Array.from(bytes));
  const entry = fc.record({ key: clientKey, isDeleted: fc.boolean() });
  await fc.assert(
    fc.property(
      fc.uniqueArray(entry, { maxLength: 30, selector: ({ key }) => `${key}` }),
      fc.integer({ min: 1, max: 4 }),
      (entries, page) => {
        const stored = entries.map(({ key, isDeleted }) => ({ key: storedKeyOf(key), isDeleted })).sort((
          a,
          b,
        ) => compareBytes(a.key, b.key));
        const list = (after: Uint8Array | null) =>
          mergeRanges(
            [[], [1]].flatMap((prefix) => rangesAfter(Uint8Array.from(prefix), after)).map((range) => {
              const rest = stored.filter(({ key }) =>
                (range.after === null || compareBytes(key, range.after) > 0) &&
                (range.upTo === null || compareBytes(key, range.upTo) <= 0)
              );
              const keys = rest.slice(0, page);
              return {
                keys: keys.filter(({ isDeleted }) => !isDeleted),
                next: rest.length > page ? keys.at(-1)!.key : null,
              };
            }),
          );
        const found: string[] = [];
        for (let next: Uint8Array | null = null;;) {
          const part = list(next);
          found.push(...part.keys.map(({ key }) => toHex(key)));
          next = part.next;
          if (next === null) break;
        }
        const live = stored.filter(({ isDeleted }) => !isDeleted);
        assertEquals(found, live.map(({ key }) => toHex(key)));
      },
    ),
    { numRuns: 1_000 },
  );
});

Deno.test("listing: page by page, all keys of all partitions are returned in order, and no page is too long", async () => {
  const partitions = fc.array(fc.uniqueArray(fc.integer({ min: 1, max: 250 }), { maxLength: 12 }), {
    minLength: 1,
  });
  const sizes = fc.record({ limit: fc.integer({ min: 1, max: 9 }), page: fc.integer({ min: 1, max: 9 }) });
  await fc.assert(fc.property(partitions, sizes, (partitions, { limit, page }) => {
    const sorted = partitions.map((keys) => [...keys].sort((a, b) => a - b));
    const partOf = (partition: number, after: Uint8Array | null): KeyBatch<{ key: Uint8Array }> => {
      const rest = sorted[partition]!.filter((n) => n > (after?.[0] ?? 0)).map((n) => ({ key: keyOf(n) }));
      return first({ keys: rest, next: null }, page);
    };
    const found: number[][] = sorted.map(() => []);
    let place = { partition: 0, after: null as Uint8Array | null };
    while (place.partition < sorted.length) {
      const { partition, after } = place;
      const parts = sorted.slice(partition, partition + 3)
        .map((_, i) => partOf(partition + i, i === 0 ? after : null));
      const { keys, next } = joined(partition, parts, limit);
      assert(keys.length <= limit);
      assert(next.partition > partition || !equalBytes(next.after!, after ?? new Uint8Array()), "it goes on");
      // Find out from which partition each key comes: the parts follow each other.
      const all = parts.flatMap((part, i) => part.keys.map(({ key }) => ({ key, partition: partition + i })));
      keys.forEach(({ key }, at) => {
        assertEquals(key, all[at]!.key);
        found[all[at]!.partition]!.push(key[0]!);
      });
      place = next;
    }
    assertEquals(found, sorted);
  }));
});

Deno.test("listing: the fewer keys the partitions have, the more partitions are read at the same time", () => {
  assertEquals(lookahead(0, 0, 1000), 1);
  assertEquals(lookahead(1, 0, 1000), Infinity);
  assertEquals(lookahead(4, 400, 650), 6);
  assertEquals(lookahead(4, 400, 10), 1);
});
