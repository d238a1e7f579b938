import {
  array,
  checked,
  constant,
  flag,
  type Layout,
  noneAs,
  nullable,
  option,
  optional,
  published,
  rest,
  sentence,
  since,
  sized,
  struct,
  text,
  u16,
  u8,
  variants,
  word,
} from "./binary.ts";
import { ByteReader, LayoutError } from "./byte_reader.ts";
import { ByteWriter } from "./byte_writer.ts";
import { assertEquals, assertThrows } from "./testing/assert.ts";

function written<T>(layout: Layout<T>, value: T, minor = 0): number[] {
  const writer = Object.assign(new ByteWriter(), { minor });
  layout.write(writer, value);
  return [...writer.result];
}

function read<T>(layout: Layout<T>, bytes: readonly number[], minor = 0): T {
  const reader = Object.assign(new ByteReader(Uint8Array.from(bytes)), { minor });
  const value = layout.read(reader);
  reader.done();
  return value;
}

/** Checks that a value is written as exactly these bytes, and that the bytes are read as this value. */
function assertBytes<T>(layout: Layout<T>, value: NoInfer<T>, bytes: readonly number[], minor = 0): void {
  assertEquals([written(layout, value, minor), read(layout, bytes, minor)], [bytes, value]);
}

Deno.test("layouts: the flags of a struct say which fields follow, and absent fields stay absent", () => {
  const layout = struct({
    first: u8,
    flags: u8,
    isOn: flag(1),
    choice: option(2, 4),
    limit: optional(8, u16),
    context: nullable(16, "follows", u8),
    value: nullable(32, "null", rest),
  });
  assertBytes(layout, { first: 9, isOn: false, context: null, value: null }, [9, 32]);
  assertBytes(layout, { first: 9, isOn: false, choice: false, context: 0, value: null }, [9, 52, 0]);
  const value = Uint8Array.of(7);
  assertBytes(layout, { first: 9, isOn: true, choice: true, limit: 0, context: null, value }, [
    9,
    11,
    0,
    0,
    7,
  ]);
  assertThrows(() => read(layout, [9, 64]), LayoutError, "flags 64");
});

Deno.test("layouts: a field of a later protocol version is not sent to an older peer", () => {
  const layout = struct({
    flags: u8,
    zone: since(1, text(u8), ""),
    age: since(2, optional(1, u8), undefined),
  });
  assertEquals([0, 1, 2].map((minor) => written(layout, { zone: "a", age: 5 }, minor)), [
    [0],
    [0, 1, 97],
    [1, 1, 97, 5],
  ]);
  assertEquals(read(layout, [0]), { zone: "" });
  assertBytes(layout, { zone: "", age: 5 }, [1, 0, 5], 2);
  assertEquals(
    read(layout, [1, 5]),
    { zone: "", age: 5 },
    "the flag counts, so that later fields are not misread",
  );
});

Deno.test("binary layouts: a value of a union type is encoded as the first variant that matches the value", () => {
  const layout = variants(struct({ object: rest }), struct({ object: constant(null) }));
  assertBytes(layout, { object: new Uint8Array(0) }, [0]);
  assertBytes(layout, { object: null }, [1]);
  assertThrows(() => read(layout, [2]), LayoutError, "unknown code 2");
  assertThrows(() => written(word<string>(["a", "b"]), "c"), RangeError, 'cannot encode "c"');
});

Deno.test("layouts: lists, byte arrays and placeholders for missing values are read as they were written", () => {
  assertBytes(array(u8, sized(u8)), [Uint8Array.of(4), new Uint8Array(0)], [2, 1, 4, 0]);
  assertBytes(array(null, u8), [1, 2], [1, 2]);
  assertBytes(struct({ a: noneAs(u8, null, 255), b: noneAs(u8, undefined, 255) }), { a: null }, [255, 255]);
  assertThrows(() => read(array(u8, u8), [200, 1]), LayoutError, "cut short");
  assertThrows(() => read(checked(u8, (n) => n > 0, "a count of 0"), [0]), LayoutError, "a count of 0");
});

Deno.test("layouts: `sentence` cuts a text off at 1 KiB, but never in the middle of a character", () => {
  assertEquals(read(sentence, written(sentence, "€".repeat(400))), "€".repeat(341));
});

Deno.test("binary layouts: published<T>() compiles only if the type T and the layout have exactly the same fields", () => {
  assertBytes(published<{ a: number; b?: number }>()(struct({ a: u8, b: noneAs(u8, undefined, 0) })), {
    a: 1,
  }, [1, 0]);
  // @ts-expect-error the layout would drop the optional field `b`
  published<{ a: number; b?: number }>()(struct({ a: u8 }));
});
