import { inspect } from "node:util";
import { winningValue } from "../../actors/dynamo/object/conflicts.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals, assertNotEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { DenamoError } from "./errors.ts";
import { ListResult } from "./list.ts";
import { GetResult } from "./results.ts";

const context = new Uint8Array(0);

function foundWith(...texts: string[]) {
  return { values: texts.map((text) => ({ value: encodeUtf8(text), crc32c: 0, writtenMs: 0 })), context };
}

function assertNeedsMerge(result: GetResult): void {
  assertThrows(() => result.json(), DenamoError, "siblings: ");
  assertThrows(() => result.text(), DenamoError, "siblings: ");
  assertThrows(() => result.bytes(), DenamoError, "siblings: ");
}

Deno.test("the client and the Redis port both show the winner that the node has named, whatever the times say", () => {
  const values = [4, 5, 3].map((writtenMs, at) => ({ value: encodeUtf8(`${at}`), crc32c: 0, writtenMs }));
  assertEquals(new GetResult({ values, winner: 2, context }).text(([winner]) => winner), "2");
  assertEquals(winningValue({ values, winner: 2 }), values[2]);
});

Deno.test("text() and bytes() need a merge for siblings, even for equal ones, and give it the winner first", () => {
  assertNeedsMerge(new GetResult(foundWith("6", "6")));
  const result = new GetResult({ ...foundWith("a", "b", "c"), winner: 2 });
  assertNeedsMerge(result);
  assertEquals(result.text((siblings) => siblings.join()), "c,a,b");
  assertEquals(result.bytes((siblings) => Uint8Array.from(siblings, ([byte]) => byte!)), encodeUtf8("cab"));
  assertEquals([result.exists, result.texts()], [true, ["a", "b", "c"]]);
  assertThrows(() => result.text(() => undefined as never), TypeError, "merge must return");
  assertThrows(() => result.bytes(() => Promise.resolve() as never), TypeError, "merge must not be async");
});

Deno.test("without siblings no merge is called, and exists tells an empty value or JSON's null from a missing key", () => {
  const merge = (): never => {
    throw new Error("there is nothing to merge");
  };
  const read = (
    result: GetResult,
  ) => [result.exists, result.json(merge), result.text(merge), result.bytes(merge)];
  assertEquals(read(new GetResult(foundWith())), [false, undefined, undefined, undefined]);
  assertEquals(read(new GetResult(foundWith(""))), [true, "", "", new Uint8Array(0)]);
  const value = encodeUtf8("null");
  const values = [{ value, crc32c: 0, writtenMs: 0, contentType: "application/json" }];
  assertEquals(read(new GetResult({ values, context })), [true, undefined, "null", value]);
});

Deno.test("a value that has lost to a delete is a conflict for an atomic call, and the value for a plain read", () => {
  const found = { ...foundWith("1"), isDeleted: true };
  const atomic = new GetResult(found, true);
  assertNeedsMerge(atomic);
  assertEquals([atomic.exists, atomic.text(([survivor]) => survivor), atomic.texts()], [true, "1", ["1"]]);
  assertEquals(new GetResult(found).text(), "1");
});

/** Returns results of both classes with no value, one value, and siblings. */
function allKinds(): GetResult[] {
  return [foundWith(), foundWith("a"), foundWith("a", "b")].flatMap((found) => [
    new GetResult(found),
    new ListResult({ key: encodeUtf8("k"), ...found }),
  ]);
}

Deno.test("the fields of a Deno KV entry do not compile, and throw an error that says what to write instead", () => {
  for (const entry of allKinds()) {
    // @ts-expect-error: a result has no `value`
    assertThrows(() => entry.value !== null, TypeError, "json(), text() or bytes()");
    // @ts-expect-error: a result has no `versionstamp`
    assertThrows(() => entry.versionstamp !== null, TypeError, "use exists");
  }
});

Deno.test("a result can be printed, copied, serialized and compared, although reading its value throws", () => {
  const twins = allKinds();
  for (const [at, result] of allKinds().entries()) {
    assertEquals(result, twins[at]);
    assertNotEquals(result, twins.at(at - 2));
    assertThrows(() => assertEquals(result, twins.at(at - 2)), Error, "Values are not equal");
    assertEquals<object>(structuredClone(result), { ...result });
    assertEquals(JSON.parse(JSON.stringify(result)).values.length, result.values.length);
    for (const show of [Deno.inspect, inspect]) {
      assertEquals(show(result, { getters: true }), show(twins[at]));
    }
  }
});
