import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { differences, keyDifferences, type KeyPage } from "./difference.ts";
import { isSameCut } from "./digest.ts";

const byte = (n: number) => Uint8Array.of(n);

/** The keys of one side, with the hashes of their objects. */
const side = fc.uniqueArray(fc.record({ key: fc.nat({ max: 9 }), hash: fc.nat({ max: 1 }) }), {
  selector: ({ key }) => key,
});

/** Returns the page that follows the key `after`, with at most `count` keys. */
function pageOf(held: readonly { key: number; hash: number }[], after: number, count: number): KeyPage {
  const rest = held.filter(({ key }) => key > after).sort((a, b) => a.key - b.key);
  const keys = rest.slice(0, count).map(({ key, hash }) => ({ key: byte(key), hash: byte(hash) }));
  return { ok: true, isDamaged: false, keys, next: rest.length > count ? keys.at(-1)!.key : null };
}

Deno.test("differences: a comparison page by page finds exactly the keys whose hashes differ", async () => {
  const size = fc.integer({ min: 1, max: 4 });
  await fc.assert(fc.property(side, side, size, size, (mine, theirs, ours, others) => {
    const found: unknown[] = [];
    for (let after: number | null = -1; after !== null;) {
      const { differing, next } = keyDifferences(pageOf(mine, after, ours), pageOf(theirs, after, others));
      found.push(...differing.map(({ key, mine, theirs }) => [key[0], mine?.[0], theirs?.[0]]));
      after = next === null ? null : next[0]!;
    }
    const hashOf = (held: typeof mine, key: number) => held.find((entry) => entry.key === key)?.hash;
    const all = Array.from({ length: 10 }, (_, key) => [key, hashOf(mine, key), hashOf(theirs, key)]);
    assertEquals(found, all.filter(([, here, there]) => here !== there));
  }));
});

Deno.test("differences: the returned key ranges contain everything that differs between two trees, and nothing else", async () => {
  const digest = fc.option(fc.nat({ max: 1 }).map(byte), { nil: null });
  const chunks = fc.array(fc.tuple(digest, digest), { minLength: 1, maxLength: 8 });
  await fc.assert(fc.property(chunks, (pairs) => {
    const last = pairs.length;
    const cuts = [null, ...pairs.slice(1).map((_, n) => byte(n + 1)), null];
    const found = differences(cuts, pairs.map(([mine]) => mine), pairs.map(([, theirs]) => theirs));
    const covered = found.flatMap(({ after, upTo }) => {
      const [from, to] = [after === null ? 0 : after[0]!, upTo === null ? last : upTo[0]!];
      return Array.from({ length: to - from }, (_, n) => from + n);
    });
    const isSame = ([mine, theirs]: typeof pairs[number]) =>
      mine !== null && theirs !== null && mine[0] === theirs[0];
    assertEquals(covered, pairs.flatMap((pair, n) => isSame(pair) ? [] : [n]));
    const isKnown = ([mine, theirs]: typeof pairs[number]) => mine !== null && theirs !== null;
    for (const { after, upTo } of found) {
      const some = pairs.slice(after?.[0] ?? 0, upTo?.[0] ?? last);
      assert(some.length === 1 || !some.some(isKnown), "only chunks with an unknown digest are joined");
      const next = pairs[upTo?.[0] ?? last];
      assert(some.some(isKnown) || next === undefined || isKnown(next), "all of them are joined");
    }
  }));
});

Deno.test("differences: two positions in the key order are equal if both are null or both have the same key", () => {
  const places = [null, byte(1), byte(2)];
  const same = places.map((a) => places.map((b) => isSameCut(a, b && b.slice())));
  assertEquals(same, [[true, false, false], [false, true, false], [false, false, true]]);
});
