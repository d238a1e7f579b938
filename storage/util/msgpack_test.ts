import * as std from "@std/msgpack";
import fc from "fast-check";
import { equalBytes } from "./bytes.ts";
import { LIMITS } from "./limits.ts";
import { decodeMsgpack, encodeMsgpack, MsgpackError } from "./msgpack.ts";
import { anyText } from "./testing/any_text.ts";
import { assert, assertEquals, assertThrows } from "./testing/assert.ts";

function refuses(bytes: number[] | Uint8Array, problem: string): void {
  assertThrows(() => decodeMsgpack(Uint8Array.from(bytes)), MsgpackError, problem);
}

function refusesValue(value: unknown, problem: string): void {
  assertThrows(() => encodeMsgpack(value), MsgpackError, problem);
}

const text = anyText.filter((text) => !text.startsWith("\ufeff"));
const number = fc.oneof(fc.maxSafeInteger(), fc.double({ min: -1e15, max: 1e15, noNaN: true }))
  .map((x) => x === 0 ? 0 : x);
const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { depthSize: "small" },
    fc.constantFrom(null, true, false),
    number,
    text,
    fc.uint8Array({ maxLength: 300 }),
    fc.array(tie("value"), { maxLength: 20 }),
    fc.dictionary(text.filter((key) => key !== "__proto__"), tie("value"), { noNullPrototype: true }),
  ),
}));

Deno.test("msgpack: decoding an encoded value returns an equal value", () => {
  fc.assert(fc.property(value, (value) => assertEquals(decodeMsgpack(encodeMsgpack(value)), value)));
});

Deno.test("msgpack: the encoder produces the same bytes as @std/msgpack", () => {
  const { encode } = std as unknown as { encode(value: unknown): Uint8Array }; // the package ships no types
  const edges = [7, 8, 15, 16, 31, 32, 53].flatMap((bits) => [2 ** bits - 1, 2 ** bits, 2 ** bits + 1])
    .flatMap((number) => [number, -number]).filter(Number.isSafeInteger);
  for (const number of edges) assertEquals(encodeMsgpack(number), encode(number), String(number));
  for (const length of [15, 16, 31, 32, 33, 255, 256, 65_535, 65_536]) {
    const list = new Array(length).fill(1);
    const map = Object.fromEntries(list.map((_, i) => [`${i}`, i]));
    for (const value of ["x".repeat(length), "ä".repeat(length), new Uint8Array(length), list, map]) {
      assert(equalBytes(encodeMsgpack(value), encode(value)), `length ${length}`);
    }
  }
  fc.assert(fc.property(value, (value) => assertEquals(encodeMsgpack(value), encode(value))));
});

Deno.test("msgpack: random bytes decode or cause a MsgpackError, and truncated values always cause one", () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => {
      try {
        decodeMsgpack(bytes);
      } catch (error) {
        assert(error instanceof MsgpackError, String(error));
      }
    }),
    { numRuns: 2000 },
  );
  fc.assert(
    fc.property(value, fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true }), (value, part) => {
      const bytes = encodeMsgpack(value);
      refuses(bytes.subarray(0, Math.floor(part * bytes.length)), "cut short");
    }),
  );
});

Deno.test("FAULTS 5: msgpack refuses arrays, maps, bytes and texts that announce a huge size", () => {
  for (const type of [0xdd, 0xdf, 0xc6, 0xdb]) {
    refuses([type, 0xff, 0xff, 0xff, 0xff], "cut short");
    refuses([type, 0x7f, 0xff, 0xff, 0xff, 0xc0], "cut short");
  }
  const manySmall = new Uint8Array(LIMITS.msgpackItems + 5).fill(0xc0);
  manySmall.set([0xdd, 0, 0x10, 0, 0]);
  refuses(manySmall, "too many values");
  refuses([0xc0, 0xc0], "too many");
  refuses([], "cut short");
});

Deno.test("FAULTS 6: msgpack refuses values that are nested more than 32 levels deep", () => {
  refuses(new Uint8Array(1_000_000).fill(0x91), "nested deeper");
  const maps = Uint8Array.from({ length: 999_999 }, (_, i) => [0x81, 0xa1, 0x61][i % 3]!);
  refuses(maps, "nested deeper");
  const nest = (depth: number): unknown => depth === 0 ? null : [nest(depth - 1)];
  assertEquals(decodeMsgpack(encodeMsgpack(nest(LIMITS.msgpackDepth))), nest(LIMITS.msgpackDepth));
  refusesValue(nest(LIMITS.msgpackDepth + 1), "nested deeper");
  const cycle: unknown[] = [];
  cycle.push(cycle);
  refusesValue(cycle, "nested deeper");
});

Deno.test("FAULTS 7: msgpack refuses the map key __proto__ and duplicate keys; no prototype changes", () => {
  const proto = [0xa9, ...new TextEncoder().encode("__proto__")];
  refuses([0x81, ...proto, 0x81, 0xa1, 0x78, 0x01], "the key __proto__");
  refuses([0x81, 0xd9, 9, ...proto.slice(1), 0x80], "the key __proto__");
  refuses([0x82, 0xa1, 0x61, 0x01, 0xa1, 0x61, 0x02], "comes twice");
  refuses([0x82, 0xa1, 0x61, 0x01, 0xd9, 0x01, 0x61, 0x02], "comes twice");
  refuses([0x82, 0xa1, 0x31, 0x01, 0x01, 0x02], "a map key that is no text");
  assertEquals(({} as Record<string, unknown>)["x"], undefined);
  refusesValue(JSON.parse('{"__proto__": 1}'), "the key __proto__");
  const odd = decodeMsgpack(encodeMsgpack({ constructor: 1, toString: 2 })) as Record<string, unknown>;
  assertEquals(Object.keys(odd), ["constructor", "toString"]);
});

Deno.test("FAULTS 8: msgpack refuses NaN, extension types and integers of 2^53 or more; it never rounds", () => {
  refuses([0xcb, 0x7f, 0xf8, 0, 0, 0, 0, 0, 0], "2^53-1");
  refuses([0xca, 0x7f, 0xc0, 0, 0], "2^53-1");
  refuses([0xcb, 0x7f, 0xf0, 0, 0, 0, 0, 0, 0], "2^53-1");
  refuses([0xcf, 0, 0x20, 0, 0, 0, 0, 0, 0], "2^53-1");
  refuses([0xcf, 0, 0x20, 0, 0, 0, 0, 0, 1], "2^53-1");
  refuses([0xcf, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff], "2^53-1");
  refuses([0xd3, 0x80, 0, 0, 0, 0, 0, 0, 0], "2^53-1");
  refuses([0xcb, 0x43, 0x40, 0, 0, 0, 0, 0, 0], "2^53-1");
  assertEquals(decodeMsgpack(Uint8Array.of(0xcf, 0, 0x1f, 255, 255, 255, 255, 255, 255)), 2 ** 53 - 1);
  assertEquals(decodeMsgpack(Uint8Array.of(0x92, 0xd3, 255, 255, 255, 255, 255, 255, 255, 255, 1)), [-1, 1]);
  for (const type of [0xc1, 0xc7, 0xc8, 0xc9, 0xd4, 0xd5, 0xd6, 0xd7, 0xd8]) {
    refuses([type, 1, 1, 1, 1, 1, 1, 1, 1, 1], "type");
  }
  for (const wrong of [NaN, Infinity, 2 ** 53, -(2 ** 53), 1e300]) refusesValue([wrong], "2^53-1");
  refusesValue(1n, "a bigint cannot be encoded");
  refusesValue({ a: undefined }, "a undefined cannot be encoded");
  refusesValue(new Date(0), "not plain");
});

Deno.test("msgpack: invalid UTF-8 is refused, even if its bytes equal the character codes of a cached string", () => {
  // No pair of these bytes is valid UTF-8. Some pairs share a place in the cache with the text of these two codes.
  for (let first = 0xe0; first <= 0xff; first++) {
    for (let second = 0x80; second <= 0xff; second++) {
      decodeMsgpack(encodeMsgpack(String.fromCharCode(first, second)));
      refuses([0xa2, first, second], "not UTF-8");
    }
  }
});

Deno.test("msgpack: invalid UTF-8, lone surrogates and texts with a leading byte order mark are refused", () => {
  refuses([0xa2, 0xc3, 0x28], "not UTF-8");
  refuses([0xa3, 0xef, 0xbb, 0xbf], "begins with U+FEFF");
  refusesValue("\ud800", "half a surrogate pair");
  refusesValue("\ufeffx", "begins with U+FEFF");
});
