import * as fc from "fast-check";
import { mayDo, type User } from "../admin_rules/users.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import type { NarrowedRequest } from "../messages/listing_protocol.ts";
import { narrowed } from "./rights.ts";
import { NO_PASSWORD } from "../admin_rules/testing/users.ts";

function userWith(...prefixes: string[]): User {
  return { name: "ann", role: "read", prefixes, ...NO_PASSWORD };
}

/** Returns the prefixes that the lister searches for a user, or the code of the refusal. */
function searched(user: User, prefix: string): string[] | string {
  const own = narrowed<NarrowedRequest>(user, {
    place: null,
    prefix: encodeUtf8(prefix),
    limit: 1,
    timeoutMs: 1,
  });
  return "ok" in own ? own.code : (own.within ?? [own.prefix]).map(decodeUtf8);
}

Deno.test("listing: the lister searches all keys that a user may read, and no other key", async () => {
  const word = fc.string({ unit: fc.constantFrom("a", "b", "c"), minLength: 1, maxLength: 4 });
  const words = fc.uniqueArray(word, { maxLength: 12 });
  const prefixes = fc.array(fc.string({ unit: fc.constantFrom("a", "b"), maxLength: 2 }), { maxLength: 3 });
  await fc.assert(fc.property(words, prefixes, prefixes, (keys, own, [prefix = ""]) => {
    const user = userWith(...own);
    const within = searched(user, prefix);
    assertEquals(
      keys.filter((key) => Array.isArray(within) && within.some((allowed) => key.startsWith(allowed))),
      keys.filter((key) => key.startsWith(prefix) && mayDo(user, "read", encodeUtf8(key))),
    );
  }));
});

Deno.test("listing: a user who may read no key with the prefix gets an error", () => {
  assertEquals(searched(userWith("app/"), "b"), "forbidden");
  assertEquals(searched(userWith("app/"), "app/1"), ["app/1"]);
});
