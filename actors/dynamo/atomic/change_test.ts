import fc from "fast-check";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import {
  type AtomicChange,
  type Current,
  decideEffect,
  type ExpiryCondition,
  ImpossibleChange,
} from "./change.ts";

const OLD = { value: encodeUtf8("old"), writtenMs: 3, expiresMs: 7_000 };
const set = { kind: "set", value: encodeUtf8("new"), when: "always", keepsExpiry: false } as const;

/** Returns the effect of a change, with its values as texts. */
function written(change: AtomicChange, current: typeof OLD | null) {
  const { write, answer, sizeBytes } = decideEffect(change, current);
  const value = write?.value && decodeUtf8(write.value);
  return { ...(write && { write: { ...write, value } }), answer: answer && decodeUtf8(answer), sizeBytes };
}

Deno.test("a set with the condition `present` writes only if the key exists, and with `absent` only if it does not", () => {
  const done = { write: { value: "new" }, answer: "old", sizeBytes: 3 };
  assertEquals(written(set, OLD), done);
  assertEquals(written({ ...set, when: "present" }, OLD), done);
  assertEquals(written({ ...set, when: "absent" }, OLD), { answer: "old", sizeBytes: 3 });
  assertEquals(written({ ...set, when: "absent" }, null), { ...done, answer: null });
  assertEquals(written({ ...set, when: "present" }, null), { answer: null, sizeBytes: 0 });
});

Deno.test("a new value expires at the given time or, with `keepsExpiry`, when the old value would have expired", () => {
  assertEquals(written({ ...set, expiresMs: 9 }, OLD).write, { value: "new", expiresMs: 9 });
  assertEquals(written({ ...set, keepsExpiry: true }, OLD).write, { value: "new", expiresMs: 7_000 });
  assertEquals(written({ ...set, keepsExpiry: true }, null).write, { value: "new" });
  assertEquals(written({ kind: "append", value: encodeUtf8("er") }, OLD).write, {
    value: "older",
    expiresMs: 7_000,
  });
});

Deno.test("a value keeps its content type when a part of it is changed, and loses it when it is replaced", () => {
  const typed = { ...OLD, contentType: "text/plain" };
  const value = encodeUtf8("er");
  const typeAfter = (change: AtomicChange) => decideEffect(change, typed).write!.contentType;
  assertEquals(typeAfter({ kind: "append", value }), "text/plain");
  assertEquals(typeAfter({ kind: "overwrite", offset: 1, value }), "text/plain");
  assertEquals(typeAfter(set), undefined);
  assertEquals(typeAfter({ ...set, contentType: "image/png" }), "image/png");
});

Deno.test("a delete of a missing key writes nothing", () => {
  assertEquals(written({ kind: "delete" }, OLD), { write: { value: null }, answer: "old", sizeBytes: 0 });
  assertEquals(written({ kind: "delete" }, null), { answer: null, sizeBytes: 0 });
});

Deno.test("overwriting a value at an offset gives the same bytes as Array.splice(), and a gap before the offset is filled with zeros", () => {
  fc.assert(
    fc.property(
      fc.uint8Array({ maxLength: 20 }),
      fc.nat(30),
      fc.uint8Array({ maxLength: 20 }),
      (held, offset, value) => {
        const { write, sizeBytes } = decideEffect({ kind: "overwrite", offset, value }, {
          value: held,
          writtenMs: 1,
        });
        const twin = Array.from(held);
        if (value.length > 0) { while (twin.length < offset) twin.push(0); }
        twin.splice(offset, value.length, ...value);
        assertEquals(Array.from(write?.value ?? held), twin);
        assertEquals(sizeBytes, twin.length);
      },
    ),
  );
});

Deno.test("a change that would make a value too large is refused before memory is allocated", () => {
  const change = { kind: "overwrite", offset: 2 ** 50, value: encodeUtf8("x") } as const;
  assertThrows(() => decideEffect(change, null), ImpossibleChange, `the limit is ${LIMITS.valueBytes}`);
});

Deno.test("an integer increment is refused if the old value or the sum is not a 64-bit integer", () => {
  const written = (held: string | null, amount: string) => {
    const current = held === null ? null : { value: encodeUtf8(held), writtenMs: 1 };
    const { value, adds } = decideEffect({ kind: "increment", amount, isWhole: true }, current).write!;
    return [decodeUtf8(value!), adds];
  };
  assertEquals(written(null, "1"), ["1", true]);
  assertEquals(written(`${2n ** 63n - 2n}`, "1"), ["1", true]);
  assertEquals(written("7", `${-(2n ** 63n)}`), [`${-(2n ** 63n)}`, true]);
  for (const held of ["", "1.5", "01", "-0", "1e3", " 1", `${2n ** 63n}`]) {
    assertThrows(() => written(held, "1"), ImpossibleChange, "not an integer");
  }
  assertThrows(() => written(`${2n ** 63n - 1n}`, "1"), ImpossibleChange, "overflow");
  const text = { ...OLD, value: encodeUtf8("text") };
  const impossible = { kind: "increment", amount: "1", isWhole: false } as const;
  assertThrows(() => decideEffect(impossible, text), ImpossibleChange, "not a valid float");
  const float = decideEffect({ kind: "increment", amount: "0.5", isWhole: false }, {
    ...OLD,
    value: encodeUtf8("1.5"),
  });
  assertEquals(float.write, { value: encodeUtf8("0.5"), adds: true });
});

Deno.test("setting a new expiry time keeps the value and its write time, and obeys conditions such as `later` and `sooner`", () => {
  const forever = { value: OLD.value, writtenMs: OLD.writtenMs };
  const allowed = (
    only: ExpiryCondition | readonly ExpiryCondition[],
    current: Current,
    expiresMs?: number,
  ) => {
    const change = {
      kind: "expire",
      only: [only].flat(),
      ...(expiresMs !== undefined && { expiresMs }),
    } as const;
    return decideEffect(change, current).write !== undefined;
  };
  assertEquals(decideEffect({ kind: "expire", only: [], expiresMs: 9 }, { ...OLD, contentType: "a/b" }), {
    write: { value: OLD.value, writtenAtMs: OLD.writtenMs, expiresMs: 9, contentType: "a/b" },
    answer: OLD.value,
    sizeBytes: 3,
  });
  assertEquals(written({ kind: "expire", only: [] }, null), { answer: null, sizeBytes: 0 });
  assertEquals([allowed("none", OLD, 9), allowed("none", forever, 9)], [false, true]);
  assertEquals([allowed("some", OLD, 9), allowed("some", forever, 9)], [true, false]);
  assertEquals([allowed("later", OLD, 7_001), allowed("later", OLD, 7_000), allowed("later", OLD)], [
    true,
    false,
    true,
  ]);
  assertEquals([allowed("later", forever, 9), allowed("sooner", forever, 9)], [false, true]);
  assertEquals([allowed("sooner", OLD, 6_999), allowed("sooner", OLD, 7_000)], [true, false]);
  assertEquals([allowed("sooner", forever, 9), allowed(["some", "sooner"], forever, 9)], [true, false]);
});
