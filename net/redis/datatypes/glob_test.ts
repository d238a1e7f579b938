import * as fc from "fast-check";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { matches, prefixOf } from "./glob.ts";

const does = (pattern: string, key: string) => matches(encodeUtf8(pattern), encodeUtf8(key));

Deno.test("patterns match keys as in Redis", () => {
  const cases:
    readonly (readonly [pattern: string, matching: readonly string[], others: readonly string[]])[] = [
      ["h?llo", ["hello", "hallo"], ["hllo", "heello"]],
      ["h*llo", ["hllo", "heeeello"], ["hell"]],
      ["h[ae]llo", ["hello", "hallo"], ["hillo"]],
      ["h[^e]llo", ["hallo"], ["hello"]],
      ["h[a-b]llo", ["hallo", "hbllo"], ["hcllo"]],
      ["a\\*b", ["a*b"], ["aab"]],
      ["*", ["", "x"], []],
      ["", [""], ["x"]],
      ["a[", [], ["a", "a["]],
      ["a[b-]", ["ab", "a]", "a_"], ["a-"]],
      ["a[_-]*", ["a_", "a*"], ["a-", "a_1", "a-1"]],
      ["[\\a-c]", ["a", "-", "c"], ["b"]],
      ["a\\", ["a\\"], ["a"]],
    ];
  for (const [pattern, matching, others] of cases) {
    for (const key of matching) assertEquals([pattern, key, does(pattern, key)], [pattern, key, true]);
    for (const key of others) assertEquals([pattern, key, does(pattern, key)], [pattern, key, false]);
  }
});

Deno.test("patterns match the same keys as the regular expression that they stand for", async () => {
  const text = fc.string({ unit: fc.constantFrom("a", "b"), maxLength: 8 });
  const pattern = fc.array(fc.constantFrom("a", "b", "?", "*", "[ab]", "[^a]"), { maxLength: 8 });
  await fc.assert(
    fc.property(pattern, text, (parts, key) => {
      const model = parts.join("").replaceAll("?", ".").replaceAll("*", ".*");
      assertEquals(does(parts.join(""), key), new RegExp(`^${model}$`).test(key));
    }),
    { numRuns: 3_000 },
  );
});

Deno.test("FAULTS 20: a pattern that would keep a regular expression busy for years is matched at once", () => {
  assertEquals(does("*a".repeat(300) + "b", "a".repeat(1_000)), false);
});

Deno.test("the prefix of a pattern is its text before the first wildcard", () => {
  assertEquals(
    ["user:*", "a?", "a\\*", "abc"].map((pattern) => new TextDecoder().decode(prefixOf(encodeUtf8(pattern)))),
    [
      "user:",
      "a",
      "a*",
      "abc",
    ],
  );
});
