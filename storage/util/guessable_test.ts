import { createHash } from "node:crypto";
import { isGuessable } from "./guessable.ts";
import { assertEquals } from "./testing/assert.ts";

Deno.test("guessable: repetitions, sequences and common words are no secrets, however long they are", () => {
  const weak = [
    "a".repeat(32),
    "ab".repeat(100),
    "password".repeat(4),
    "PasswordPASSWORDpassword12345678",
    "0123456789abcdef".repeat(2),
    "abcdefghijklmnopqrstuvwxyz012345",
    "zyxwvutsrqponmlkjihgfedcba987654",
    "qwertyuiopasdfghjklzxcvbnm123456",
    "denamo-cluster-secret-changeme-1",
    "x7Kq".padEnd(32, "0"),
    "x7Kq9ZpL2mWv8RtB4nYc6HsD1fGj3Ae", // one character is missing
  ];
  assertEquals(weak.filter((text) => !isGuessable(text, 32)), []);
});

Deno.test("guessable: random texts of the minimum length are accepted, in hex and in base64", () => {
  for (let n = 0; n < 1_000; n++) {
    for (const encoding of ["hex", "base64url"] as const) {
      const text = createHash("sha256").update(`${n}`).digest(encoding);
      for (const chars of [24, 32]) assertEquals(isGuessable(text.slice(0, chars), chars), false, text);
    }
  }
});
