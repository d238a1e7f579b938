import * as fc from "fast-check";
import { anyText } from "./testing/any_text.ts";
import { assert, assertEquals } from "./testing/assert.ts";
import {
  compareBytes,
  concatBytes,
  decodeUtf8,
  decodeUtf8Strict,
  encodeUtf8,
  equalBytes,
  fromHex,
  putVarint,
  toHex,
  varintAt,
  varintBytes,
} from "./bytes.ts";

const bytes = fc.uint8Array({ maxLength: 20 });

Deno.test("bytes: compareBytes() orders arrays like their hex texts, and equalBytes() agrees with it", async () => {
  await fc.assert(fc.property(bytes, bytes, fc.boolean(), (a, other, same) => {
    const b = same ? a.slice() : other;
    const [x, y] = [toHex(a), toHex(b)];
    assertEquals(Math.sign(compareBytes(a, b)), x < y ? -1 : x > y ? 1 : 0);
    assertEquals(equalBytes(a, b), x === y);
  }));
});

Deno.test("bytes: fromHex() reverses toHex(), and returns null for text that is not hex", async () => {
  await fc.assert(fc.property(bytes, (a) => {
    const hex = Array.from(a, (byte) => byte.toString(16).padStart(2, "0")).join("");
    assertEquals(toHex(a), hex);
    assertEquals(fromHex(hex), a);
    assertEquals(fromHex(hex.toUpperCase()), a);
  }));
  for (const wrong of ["0", "0g", " 00", "00 ", "0x00", "é0"]) assertEquals(fromHex(wrong), null, wrong);
});

Deno.test("bytes: concatBytes() joins byte arrays in order", async () => {
  await fc.assert(fc.property(fc.array(bytes), (parts) => {
    assertEquals([...concatBytes(...parts)], parts.flatMap((part) => [...part]));
  }));
});

Deno.test("bytes: any text survives UTF-8, and the strict decoder returns null for invalid UTF-8", async () => {
  await fc.assert(fc.property(anyText, (text) => {
    assertEquals(decodeUtf8(encodeUtf8(text)), text);
    assertEquals(decodeUtf8Strict(encodeUtf8(text)), text);
  }));
  assertEquals(decodeUtf8Strict(Uint8Array.of(0xef, 0xbb, 0xbf, 65)), "\ufeffA");
  assertEquals(decodeUtf8Strict(Uint8Array.of(0xff)), null);
  assertEquals(decodeUtf8(Uint8Array.of(0xff)), "\ufffd");
});

Deno.test("bytes: varints have the shortest encoding, and decoding returns the value", async () => {
  await fc.assert(fc.property(fc.oneof(fc.nat(300), fc.nat(2 ** 21 + 5), fc.nat(2 ** 32 - 1)), (value) => {
    const bytes = new Uint8Array(8);
    const end = putVarint(bytes, 1, value);
    assertEquals(end - 1, varintBytes(value));
    assertEquals(varintAt(bytes, 1), value);
    assert(end === 2 || bytes[end - 1] !== 0);
  }));
  for (const value of [0, 127, 128, 16383, 16384, 2 ** 21, 2 ** 28 - 1, 2 ** 28, 2 ** 32 - 1]) {
    const bytes = new Uint8Array(5);
    assertEquals(putVarint(bytes, 0, value), varintBytes(value));
    assertEquals(varintAt(bytes, 0), value);
  }
});
