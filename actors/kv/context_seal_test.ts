import { createHmac } from "node:crypto";
import * as fc from "fast-check";
import { concatBytes } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { ContextSeal } from "./context_seal.ts";

const [OLD, NEW] = [Uint8Array.of(1), Uint8Array.of(2)];
const KEY = Uint8Array.of(5, 6);
const CONTEXT = Uint8Array.of(7, 8, 9);

Deno.test("a context that a node has signed is accepted, and one that was changed or is not signed is refused", () => {
  const seal = new ContextSeal(() => [OLD]);
  const sealed = seal.close(KEY, CONTEXT);
  assertEquals(seal.open(KEY, sealed), CONTEXT);
  for (const at of sealed.keys()) {
    const forged = sealed.slice();
    forged[at]! ^= 1;
    assertEquals(seal.open(KEY, forged), null);
  }
  assertEquals([seal.open(KEY, CONTEXT), seal.open(KEY, sealed.subarray(1))], [null, null]);
  const nothing = new Uint8Array(0);
  assertEquals([seal.close(KEY, nothing), seal.open(KEY, nothing)], [nothing, nothing]);
});

Deno.test("contexts signed with an old secret are accepted until that secret is removed; without secrets, none are signed", () => {
  const sealed = new ContextSeal(() => [OLD]).close(KEY, CONTEXT);
  assertEquals(new ContextSeal(() => [NEW, OLD]).open(KEY, sealed), CONTEXT);
  assertEquals(new ContextSeal(() => [NEW]).open(KEY, sealed), null);
  const none = new ContextSeal(() => []);
  assertEquals([none.close(KEY, CONTEXT), none.open(KEY, CONTEXT)], [CONTEXT, CONTEXT]);
});

Deno.test("a sealed context is refused for another key, also if bytes move between the key and the context", () => {
  const seal = new ContextSeal(() => [OLD]);
  const sealed = seal.close(KEY, CONTEXT);
  assertEquals(seal.open(Uint8Array.of(5, 7), sealed), null);
  assertEquals(seal.open(Uint8Array.of(...KEY, sealed[0]!), sealed.subarray(1)), null);
});

Deno.test("a seal is the HMAC that node:crypto computes, whatever was sealed before it", async () => {
  const bytes = fc.uint8Array({ minLength: 1, maxLength: 300, size: "max" });
  await fc.assert(
    fc.property(fc.oneof(fc.constantFrom(OLD, NEW), bytes), bytes, bytes, (secret, key, context) => {
      const length = Uint8Array.of(key.length >> 8, key.length);
      const digest = createHmac("sha256", secret).update(length).update(key).update(context).digest();
      assertEquals(
        new ContextSeal(() => [secret]).close(key, context),
        concatBytes(context, digest.subarray(0, 8)),
      );
    }),
  );
});
