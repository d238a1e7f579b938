import { assertEquals } from "../../storage/util/testing/assert.ts";
import { ContextSeal } from "./context_seal.ts";

const [OLD, NEW] = [Uint8Array.of(1), Uint8Array.of(2)];
const CONTEXT = Uint8Array.of(7, 8, 9);

Deno.test("a context that a node has signed is accepted, and one that was changed or is not signed is refused", () => {
  const seal = new ContextSeal(() => [OLD]);
  const sealed = seal.close(CONTEXT);
  assertEquals(seal.open(sealed), CONTEXT);
  for (const at of sealed.keys()) {
    const forged = sealed.slice();
    forged[at]! ^= 1;
    assertEquals(seal.open(forged), null);
  }
  assertEquals([seal.open(CONTEXT), seal.open(sealed.subarray(1))], [null, null]);
  const nothing = new Uint8Array(0);
  assertEquals([seal.close(nothing), seal.open(nothing)], [nothing, nothing]);
});

Deno.test("contexts signed with an old secret are accepted until that secret is removed; without secrets, none are signed", () => {
  const sealed = new ContextSeal(() => [OLD]).close(CONTEXT);
  assertEquals(new ContextSeal(() => [NEW, OLD]).open(sealed), CONTEXT);
  assertEquals(new ContextSeal(() => [NEW]).open(sealed), null);
  const none = new ContextSeal(() => []);
  assertEquals([none.close(CONTEXT), none.open(CONTEXT)], [CONTEXT, CONTEXT]);
});
