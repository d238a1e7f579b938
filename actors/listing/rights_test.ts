import fc from "fast-check";
import { mayDo, type User } from "../access/users.ts";
import { compareBytes, decodeUtf8, encodeUtf8 } from "../runtime/bytes.ts";
import { assert, assertEquals } from "../runtime/testing/assert.ts";
import type { Listed, ListRequest, Place } from "./listing_protocol.ts";
import { rangeOf } from "./range.ts";
import { narrowed, readable } from "./rights.ts";

function userWith(...prefixes: string[]): User {
  return { name: "ann", role: "read", prefixes, verifier: "", version: 1, stamp: "" };
}

/** Lists all keys for a user, from a cluster with one partition. Returns them, and all places that the user saw. */
function listAll(user: User, keys: readonly string[], prefix = "", most = 1) {
  const sorted = keys.map(encodeUtf8).sort(compareBytes);
  const found: string[] = [];
  const places: Place[] = [];
  let looked = 0;
  const list = ({ place, prefix, most }: ListRequest): Listed => {
    if (place !== null && place.partition > 0) return { ok: true, keys: [], next: null };
    const { after, upTo } = rangeOf(prefix);
    const rest = sorted.filter((key) =>
      (place === null || place.after === null || compareBytes(key, place.after) > 0) &&
      (after === null || compareBytes(key, after) > 0) && (upTo === null || compareBytes(key, upTo) <= 0)
    );
    const some = rest.slice(0, most).map((key) => ({ key, hasValue: true }));
    looked += some.length;
    const next = rest.length > most ? { partition: 0, after: some.at(-1)!.key } : null;
    return { ok: true, keys: some, next };
  };
  for (let place: Place | null = null;;) {
    const own = narrowed(user, { place, prefix: encodeUtf8(prefix), most, timeoutMs: 1 });
    const answer = "ok" in own ? own : readable(user, list(own));
    if (!answer.ok) return { code: answer.code, found, places, looked };
    found.push(...answer.keys.map(({ key }) => decodeUtf8(key)));
    place = answer.next;
    if (place === null) return { code: "", found, places, looked };
    places.push(place);
  }
}

Deno.test("listing: a user gets all keys that he may read, and learns of no other key", () => {
  const word = fc.string({ unit: fc.constantFrom("a", "b", "c"), minLength: 1, maxLength: 4 });
  const words = fc.uniqueArray(word, { maxLength: 12 });
  const prefixes = fc.array(fc.string({ unit: fc.constantFrom("a", "b"), maxLength: 2 }), { maxLength: 3 });
  fc.assert(fc.property(words, prefixes, prefixes, (keys, own, [prefix = ""]) => {
    const user = userWith(...own);
    const { code, found, places } = listAll(user, keys, prefix);
    const expected = keys.filter((key) => key.startsWith(prefix) && mayDo(user, "read", encodeUtf8(key)));
    if (code === "forbidden") assertEquals(expected, []);
    assertEquals(found, expected.sort());
    const isKnown = (key: string) => expected.includes(key) || !keys.includes(key);
    assert(
      places.every(({ after }) => after === null || isKnown(decodeUtf8(after))),
      "a place names a hidden key",
    );
  }));
});

Deno.test("listing: keys between the prefixes of a user are skipped, not read", () => {
  const hidden = Array.from({ length: 100 }, (_, n) => `m${n}`);
  const { found, looked } = listAll(userWith("a", "z"), ["a1", ...hidden, "z1"]);
  assertEquals(found, ["a1", "z1"]);
  assertEquals(looked, 3);
});

Deno.test("listing: a user who may read no key with the prefix gets an error", () => {
  assertEquals(listAll(userWith("app/"), ["app/1", "b"], "b").code, "forbidden");
  assertEquals(listAll(userWith("app/"), ["app/1", "b"], "app/1").found, ["app/1"]);
});
