import * as fc from "fast-check";
import { decodeUtf8Strict, encodeUtf8 } from "../util/bytes.ts";
import { assertEquals, assertThrows } from "../util/testing/assert.ts";
import { COLLECTIONS, encodeField, encodeScored } from "./collections.ts";
import { encodeEntries, Entries } from "./entries.ts";
import { COLLECTION_CONTENT_TYPES, type CollectionType } from "./key_value.ts";
import { findFormatError, InvalidCollection, readCollection, showCollection, showValue } from "./readable.ts";

const anyBytes = fc.oneof(
  fc.uint8Array({ maxLength: 3 }),
  fc.uint8Array({ minLength: 126, maxLength: 130 }),
  fc.constantFrom("__proto__", "\ufeff", "\ufffd", "é", "inf", "").map(encodeUtf8),
);
const anyScore = fc.oneof(fc.double({ noNaN: true }), fc.constantFrom(0, -0, Infinity, -Infinity));

Deno.test("a collection that the commands have made comes back from its JSON, byte for byte", async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(anyBytes, anyBytes, anyScore), { minLength: 1 }), (members) => {
      const hash = new COLLECTIONS.hash(Entries.empty());
      const set = new COLLECTIONS.set(Entries.empty());
      const zset = new COLLECTIONS.zset(Entries.empty());
      const list = new COLLECTIONS.list(Entries.empty());
      for (const [member, value, score] of members) {
        hash.set(member, value);
        if (set.add(member)) zset.insert({ member, score });
        list.entries.splice(0, 0, [member]);
      }
      for (const [name, { entries }] of Object.entries({ hash, set, zset, list })) {
        const type = name as CollectionType;
        const stored = { value: entries.encode(), contentType: COLLECTION_CONTENT_TYPES[type] };
        const shown = JSON.parse(JSON.stringify(showCollection(stored.value, stored.contentType)))[type];
        assertEquals(readCollection(type, type === "list" ? shown : shown.reverse()), stored);
      }
    }),
  );
});

Deno.test("bytes that are almost a collection have a format error, and are shown as bytes", () => {
  const [a, b] = [encodeUtf8("a"), encodeUtf8("b")];
  const scored = (member: Uint8Array, score: number) => encodeScored({ member, score });
  const cases: [CollectionType, Uint8Array[], string][] = [
    ["list", [], "it is empty"],
    ["set", [b, a], "its members are not sorted"],
    ["set", [a, b, b], "a member occurs twice"],
    ["hash", [encodeField(b, a), encodeField(a, b)], "its members are not sorted"],
    ["hash", [encodeField(a, a), encodeField(a, b)], "a member occurs twice"],
    ["hash", [Uint8Array.of(2, 97)], "the size of a field is wrong"],
    ["hash", [Uint8Array.of(128)], "the size of a field is wrong"],
    ["hash", [Uint8Array.of(129, 0, 97)], "the size of a field is wrong"],
    ["zset", [scored(a, 2), scored(b, 1)], "its members are not sorted"],
    ["zset", [scored(b, -0), scored(a, 0)], "its members are not sorted"],
    ["zset", [scored(a, 1), scored(b, 2), scored(a, 3)], "a member occurs twice"],
    ["zset", [scored(a, NaN)], "a score is not a number"],
    ["zset", [a], "its bytes do not have the layout of a collection"],
  ];
  for (const [type, entries, formatError] of cases) {
    const value = encodeEntries(entries);
    assertEquals(
      [findFormatError(type, value), showCollection(value, COLLECTION_CONTENT_TYPES[type])],
      [formatError, null],
    );
  }
  assertEquals(showValue(a, COLLECTION_CONTENT_TYPES.set), { value: "a" });
});

Deno.test("JSON that is almost a collection is refused", () => {
  const cases: Record<CollectionType, string[]> = {
    list: ["[]", '"a"', "[1]", "[null]", '["\\ud800"]', '[{"base64":"*"}]', '[{"base64":"","x":1}]'],
    set: ['["a",{"base64":"YQ=="}]'],
    hash: ['{"a":"b"}', '["ab"]', '[["a"]]', '[["a","b","c"]]', '[["a","b"],["a","c"]]'],
    zset: ['[["a","1"]]', '[["a","nan"]]', '[["a",null]]', '[["a",1e999]]', '[["a",1],["a",2]]'],
  };
  for (const [type, texts] of Object.entries(cases)) {
    for (const text of texts) {
      assertThrows(() => readCollection(type as CollectionType, JSON.parse(text)), InvalidCollection);
    }
  }
});

Deno.test("a member is shown as text exactly if it is UTF-8, and otherwise in base64", () => {
  const firsts = [0, 34, 92, 0x7f, 0x80, 0xc1, 0xc2, 0xdf, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5];
  const seconds = [10, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0];
  const ends = [[], [0x80], [0xc0], [0xbf, 0x80], [0x80, 0x7f]];
  const members = firsts.flatMap((a) =>
    seconds.flatMap((b) => ends.map((end) => Uint8Array.of(a, b, ...end)))
  );
  const list = members.map((member) => decodeUtf8Strict(member) ?? { base64: member.toBase64() });
  assertEquals(showCollection(encodeEntries(members), COLLECTION_CONTENT_TYPES.list), { list });
});
