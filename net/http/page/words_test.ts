import * as fc from "fast-check";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { percentDecode } from "../parameters.ts";
import { duration, keyOf, keyPath, keyText, number, segmentsOf, sentence, size, valueText } from "./words.js";

const encode = (text: string) => new TextEncoder().encode(text);

/** Names that could deceive a reader, or do harm in a page that shows them carelessly. */
const HOSTILE: readonly (readonly [Uint8Array, string])[] = [
  [encode("<script>alert(1)</script>"), "<script>alert(1)</script>"],
  [encode('"><img src=x onerror=alert(1)>'), '"><img src=x onerror=alert(1)>'],
  [encode("a\0b\r\nc\x1b[31m"), "a\\x00b\\x0d\\x0ac\\x1b[31m"],
  [encode("user\u202egnp.exe"), "user\\xe2\\x80\\xaegnp.exe"],
  [encode("a\u00a0b\u200bc"), "a\\xc2\\xa0b\\xe2\\x80\\x8bc"],
  [encode("\\x00"), "\\\\x00"],
  [Uint8Array.of(0xff, 0x41, 0xc3), "\\xffA\\xc3"],
  [Uint8Array.of(0xef, 0xbb, 0xbf, 0x41), "\\xef\\xbb\\xbfA"],
  [encode("naïve 鍵 🗝"), "naïve 鍵 🗝"],
];

Deno.test("dashboard: in a key that is not plain text, every invisible byte is shown as an escape sequence", () => {
  for (const [key, text] of HOSTILE) assertEquals(keyText(key), text);
  assertEquals(segmentsOf(encode("a\0\x01b")), [
    { text: "a", isEscaped: false },
    { text: "\\x00\\x01", isEscaped: true },
    { text: "b", isEscaped: false },
  ]);
});

Deno.test("dashboard: if the text that is shown for a key is typed as input, it gives the same key, byte for byte", async () => {
  const character = fc.oneof(fc.nat(0x2fff), fc.nat(0x10ffff)).map((code) => String.fromCodePoint(code));
  const segments = fc.oneof(fc.uint8Array({ maxLength: 6 }), character.map(encode));
  await fc.assert(fc.property(fc.array(segments, { maxLength: 12 }), (parts) => {
    const key = Uint8Array.from(parts.flatMap((part) => [...part]));
    const text = keyText(key);
    assertEquals(keyOf(text), key);
    assert(!/[\p{Cc}\p{Cf}]/u.test(text), "no control characters are left");
    assertMatch(keyPath(key), /^([A-Za-z0-9]|%[0-9A-F]{2})*$/);
    assertEquals(percentDecode(keyPath(key)), key);
  }));
});

Deno.test("dashboard: a value is shown as JSON, as text or as bytes, and a long one is cut", () => {
  assertEquals(valueText(encode('{"a":[1]}')).text, '{\n  "a": [\n    1\n  ]\n}');
  assertEquals(valueText(encode('{"id":9007199254740993}')).text, '{"id":9007199254740993}');
  assertEquals(valueText(encode("{no JSON")), { kind: "text", text: "{no JSON", isCut: false });
  assertEquals(valueText(Uint8Array.of(0, 255, 16)), { kind: "bytes", text: "00 ff 10", isCut: false });
  // The cut is in the middle of a character of two bytes.
  assertEquals(valueText(encode("éé"), 3), { kind: "text", text: "é", isCut: true });
});

Deno.test("dashboard: durations, sizes and numbers are rounded, and sentences end with a full stop", () => {
  assertEquals([0.01, 0.4, 9.96, 240, 3_200, 61_000, 7_500_000].map(duration), [
    "<0.1 ms",
    "0.4 ms",
    "10 ms",
    "240 ms",
    "3.2 s",
    "1 min",
    "2 h 5 min",
  ]);
  assertEquals([12, 1_536, 131e6].map(size), ["12 B", "1.5 KiB", "125 MiB"]);
  assertEquals([0, 0.44, 12.5, 1_204.4].map(number), ["0", "0.4", "12.5", "1,204"]);
  assertEquals(sentence("the key does not exist"), "The key does not exist.");
  assertEquals(sentence("node1.example:3001 is down"), "node1.example:3001 is down.");
});
