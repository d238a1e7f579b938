import * as fc from "fast-check";
import { toHex } from "./bytes.ts";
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

Deno.test("msgpack: decoding an encoded value returns an equal value", async () => {
  await fc.assert(fc.property(value, (value) => assertEquals(decodeMsgpack(encodeMsgpack(value)), value)));
});

// Nodes compare digests of encoded values, so a new version of the encoder must not choose other bytes.
Deno.test("msgpack: the bytes of a value stay the same at each size where its form changes", () => {
  const numbers = {
    ...{ "7f": 127, "cc80": 128, "ccff": 255, "cd0100": 256, "cdffff": 65_535, "ce00010000": 65_536 },
    ...{ "ceffffffff": 2 ** 32 - 1, "cb41f0000000000000": 2 ** 32, "cb3fe0000000000000": 0.5, "00": -0 },
    ...{ "e0": -32, "d0df": -33, "d080": -128, "d1ff7f": -129, "d18000": -32_768, "d2ffff7fff": -32_769 },
    ...{ "d280000000": -(2 ** 31), "cbc1e0000000200000": -(2 ** 31) - 1 },
  };
  for (const [hex, number] of Object.entries(numbers)) assertEquals(toHex(encodeMsgpack(number)), hex);
  const heads = [
    [15, "af c40f 9f 8f"],
    [16, "b0 c410 dc0010 de0010"],
    [31, "bf c41f dc001f de001f"],
    [32, "d920 c420 dc0020 de0020"],
    [255, "d9ff c4ff dc00ff de00ff"],
    [256, "da0100 c50100 dc0100 de0100"],
    [65_535, "daffff c5ffff dcffff deffff"],
    [65_536, "db00010000 c600010000 dd00010000 df00010000"],
  ] as const;
  for (const [length, expected] of heads) {
    const list = new Array(length).fill(1);
    const values = ["x".repeat(length), new Uint8Array(length), list, { ...list }];
    for (const [i, head] of expected.split(" ").entries()) {
      assertEquals(toHex(encodeMsgpack(values[i]).subarray(0, head.length / 2)), head);
    }
  }
  assertEquals(toHex(encodeMsgpack({ b: "ä", a: [null, true, false] })), "82a162a2c3a4a16193c0c3c2");
});

Deno.test("msgpack: random bytes decode or cause a MsgpackError, and truncated values always cause one", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => {
      try {
        decodeMsgpack(bytes);
      } catch (error) {
        assert(error instanceof MsgpackError, String(error));
      }
    }),
    { numRuns: 2000 },
  );
  await fc.assert(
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
  refuses([0x82, 0xa1, 0x31, 0x01, 0x01, 0x02], "a map key that is not text");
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
  refusesValue("\ud800", "a lone surrogate");
  refusesValue({ "\ud800": 1 }, "a lone surrogate");
  refusesValue("\ufeffx", "begins with U+FEFF");
});
