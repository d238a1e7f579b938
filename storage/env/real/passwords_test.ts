import { assert, assertEquals } from "../../util/testing/assert.ts";
import { isRight, verifierOf } from "./passwords.ts";

Deno.test("passwords: only the right password is accepted, and the stored text does not contain it", () => {
  const verifier = verifierOf("secret");
  assert(!verifier.includes("secret") && verifier !== verifierOf("secret"));
  assertEquals(["secret", "guess", ""].map((password) => isRight(password, verifier)), [true, false, false]);
  assertEquals([isRight("", ""), isRight("secret", "")], [false, false]);
});
