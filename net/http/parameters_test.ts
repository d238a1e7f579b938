import * as fc from "fast-check";
import { assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { HttpError } from "./http_message.ts";
import { bytes, flag, percentDecode, readQuery, required, splitTarget, text, whole } from "./parameters.ts";
import { percentEncode } from "./testing/api.ts";

const KNOWN = {
  r: whole(1, 16, ""),
  strict: flag(""),
  prefix: bytes(3, ""),
  node: required(text("n and a digit", "", (name) => /^n\d$/.exec(name)?.[0])),
};

Deno.test("the query of an HTTP request is read, and the error for a wrong parameter names it", () => {
  assertEquals(readQuery("node=n1&r=16&strict=false&prefix=%FF+a", KNOWN), {
    node: "n1",
    r: 16,
    strict: false,
    prefix: Uint8Array.of(255, 32, 97),
  });
  for (
    const [query, problem] of [
      ["", "the parameter node is missing: expected n and a digit"],
      ["node=x", "node = x: expected n and a digit"],
      ["node=n1&r=0", "r = 0: expected a whole number from 1 to 16"],
      ["node=n1&r=1e0", "r = 1e0: expected"],
      ["node=n1&r=%zz", "r = %zz: not percent-encoded"],
      ["node=n1&prefix=100%:", "prefix = 100%:: not percent-encoded; write % as %25"],
      ["node=n1&prefix=\xfc", "not percent-encoded; write % as %25, and each byte outside ASCII as"],
      ["node=n1&strict", "strict = : expected true or false"],
      ["node=n1&strict=constructor", "strict = constructor: expected true or false"],
      ["node=n1&prefix=abcd", "prefix = abcd: expected at most 3 bytes"],
      ["node=n1&node=n2", "the parameter node is given twice"],
      ["nod=n1", "unknown parameter nod; did you mean node?"],
      ["__proto__=1", "unknown parameter __proto__; expected r, strict, prefix, node"],
    ] as const
  ) assertThrows(() => readQuery(query, KNOWN), HttpError, problem);
});

Deno.test("the target of an HTTP request is split at the first question mark, and the path is not decoded", () => {
  assertEquals(splitTarget("/v1/keys/a%2Fb/../c?x=%3F?"), { path: "/v1/keys/a%2Fb/../c", query: "x=%3F?" });
  assertEquals(splitTarget("/"), { path: "/", query: "" });
  assertEquals(splitTarget("/v1/keys/?key=..&r=2"), { path: "/v1/keys/..", query: "r=2" });
  assertEquals(splitTarget("/v1/keys/?key=a+%2F"), { path: "/v1/keys/a%20%2F", query: "" });
});

Deno.test("decoding percent-encoded bytes returns the original bytes, and invalid texts are refused", async () => {
  await fc.assert(fc.property(fc.uint8Array(), (bytes) => {
    assertEquals(percentDecode(percentEncode(bytes)), bytes);
  }));
  for (const text of ["%", "%4", "%4x", "a%", "%%41", "ä", "\u0100"]) assertEquals(percentDecode(text), null);
  assertEquals(percentDecode("a+b%ff"), Uint8Array.of(97, 43, 98, 255));
});
