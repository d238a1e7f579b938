import * as fc from "fast-check";
import { decodeLatin1, encodeUtf8 } from "../util/bytes.ts";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { RedisHash, RedisSet, RedisSortedSet } from "./collections.ts";
import { encodeEntries, Entries } from "./entries.ts";
import { call, valueAfter } from "../../net/redis/datatypes/testing/heavy_steps.ts";

const encoded = (texts: readonly string[]) => encodeEntries(texts.map(encodeUtf8));
/** A chunk has 512 entries, and is cut at 1,024. */
const nearBorder = fc.oneof(fc.nat(3), fc.constantFrom(511, 512, 513, 1_023, 1_024, 1_025), fc.nat(2_000));

Deno.test("entries behave like an array, also across the borders of chunks", async () => {
  const splices = fc.array(fc.tuple(nearBorder, nearBorder, nearBorder), { maxLength: 8 });
  await fc.assert(
    fc.property(nearBorder, splices, (length, splices) => {
      let next = 0;
      const fresh = (length: number) => Array.from({ length }, () => next++ % 97 === 0 ? "" : String(next));
      const model = fresh(length);
      const entries = Entries.decode(encoded(model))!;
      for (const [place, limit, count] of splices) {
        const [index, added] = [Math.min(place, model.length), fresh(count)];
        entries.splice(index, model.splice(index, limit, ...added).length, added.map(encodeUtf8));
        const isFromEnd = place % 2 === 0;
        const found = [...model.keys()].filter((at) => model[at]!.length === count % 5);
        const removed = (isFromEnd ? found.reverse() : found).slice(0, limit).sort((a, b) => b - a);
        for (const at of removed) model.splice(at, 1);
        assertEquals(
          entries.removeIf((_, from, to) => to - from === count % 5, limit, isFromEnd),
          removed.length,
        );
        const wanted = model[limit] ?? "missing";
        assertEquals(entries.indexOf(encodeUtf8(wanted)), model.indexOf(wanted));
      }
      assertEquals(entries.slice().map(decodeLatin1).join(), model.join());
      assertEquals(entries.encode().toHex(), encoded(model).toHex());
      assertEquals(entries.sizeBytes, encoded(model).length);
    }),
    { numRuns: 60 },
  );
});

Deno.test("a damaged encoding is refused, or its entries make up exactly its bytes", () => {
  const bytes = encoded(["a", "", "bcd", "ef"]);
  for (let at = 0; at < bytes.length; at++) {
    assertEquals(Entries.decode(bytes.subarray(0, at)), null);
    for (let bit = 0; bit < 8; bit++) {
      const damaged = bytes.with(at, bytes[at]! ^ 1 << bit);
      const entries = Entries.decode(damaged);
      if (entries !== null) assertEquals(encodeEntries(entries.slice()), damaged);
    }
  }
  assertEquals(Entries.decode(Uint8Array.of(...bytes, 0)), null);
});

Deno.test("a hash, a set and a sorted set behave like a map, also when they are encoded in between", async () => {
  const change = fc.tuple(fc.nat(2_500), fc.constantFrom(null, -Infinity, -1, 0, 0.5, 7, Infinity));
  const steps = fc.array(fc.array(change, { maxLength: 1_500, size: "max" }), { minLength: 3, maxLength: 3 });
  await fc.assert(
    fc.property(steps, (steps) => {
      const model = new Map<string, number>();
      let all = [Entries.empty(), Entries.empty(), Entries.empty()];
      for (const changes of steps) {
        const [hash, set, sorted] = [
          new RedisHash(all[0]!),
          new RedisSet(all[1]!),
          new RedisSortedSet(all[2]!),
        ];
        for (const [number, score] of changes) {
          const name = String(number).repeat(number % 50 === 0 ? 40 : 1); // a long field has a longer varint
          const [member, had] = [encodeUtf8(name), model.has(name)];
          assert(sorted.scoreOf(member) === (model.get(name) ?? null));
          if (had) sorted.remove(sorted.rankOf(member));
          if (score === null) {
            assert(hash.delete(member) === had && set.delete(member) === had && model.delete(name) === had);
            continue;
          }
          assert(hash.set(member, encodeUtf8(String(score))) !== had && set.add(member) !== had);
          sorted.insert({ member, score });
          model.set(name, score);
        }
        const byName = [...model].sort(([a], [b]) => a < b ? -1 : 1);
        assertEquals(
          hash.entries.slice().map((_, index) => hash.at(index).map(decodeLatin1)).join(),
          byName.join(),
        );
        assertEquals(set.entries.slice().map(decodeLatin1).join(), byName.map(([name]) => name).join());
        assertEquals(
          sorted.slice().map(({ member, score }) => [decodeLatin1(member), score]).join(),
          byName.sort(([, a], [, b]) => Number(a > b) - Number(a < b)).join(),
        );
        all = all.map((entries) => Entries.decode(entries.encode())!);
      }
    }),
    { numRuns: 4, endOnFailure: true },
  );
});

Deno.test("the examples of collections in storage/FORMAT.md are correct", () => {
  const page = Deno.readTextFileSync(new URL("../FORMAT.md", import.meta.url));
  const examples = [...page.matchAll(/After `(.+)`:\n\n((?: {4}.+\n)+)/g)];
  assertEquals(examples.length, 3);
  for (const [, command, lines] of examples) {
    assertEquals(valueAfter(call(command!)).value.toHex(), lines!.replace(/(?<=\S) {2}.*|\s/g, ""));
  }
});
