import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { batchRoute } from "./batch_route.ts";
import { FakeStore, reservationOf, sender } from "./testing/api.ts";

Deno.test("a batch has one result for each operation, and operations on one key are made in their order", async () => {
  const send = sender([batchRoute(new FakeStore())]);
  const run = async (operations: unknown) =>
    JSON.parse((await send("POST", "/v1/batch", { body: JSON.stringify(operations) })).text);
  const results = await run([
    { op: "put", key: "a", value: "1" },
    { op: "get", key_base64: "/w==" },
    { op: "get", key: "a" },
    { op: "put", key: "a", value_base64: "/w==", context: "01" },
    { op: "get", key: "a" },
    { op: "delete", key: "a" },
    { op: "get", key: "a" },
    { op: "get", key: "" },
  ]);
  assertEquals(results.slice(0, 7), [
    { context: "01" },
    { context: "00", values: [] },
    { context: "01", etag: results[2].etag, values: [{ value: "1", crc32c: 0, writtenMs: 1000 }] },
    { context: "02" },
    { context: "02", etag: results[4].etag, values: [{ value_base64: "/w==", crc32c: 0, writtenMs: 2000 }] },
    { context: "03" },
    { context: "03", values: [] },
  ]);
  assertEquals(results[7].error.code, "bad-request");
  for (
    const [wrong, problem] of [
      [{ op: "get" }, /^value: expected a list of at most 1000/],
      [[{ op: "get" }], /^\[0\]: expected key as text, or key_base64/],
      [[{ op: "put", key: "a" }], /^\[0\]: expected value as text/],
      [[{ op: "put", key: "a", value: "1", value_base64: "/w==" }], /^\[0\]: expected value as text/],
      [[{ op: "put", key: "a", value_base64: "hello world" }], /^\[0\]: .* value_base64 as base64/],
      [[{ op: "get", key_base64: "user42" }], /^\[0\]: .* key_base64 as base64/],
      [[{ op: "get", kee: "a" }], /^\[0\]\.kee: expected no field but/],
      [[{ op: "put", key: "a", value: "1", ttl: 0 }], /^\[0\]\.ttl: expected a whole number from 1/],
    ] as const
  ) assertMatch((await run(wrong)).error.message, problem);
});

Deno.test("a batch in which a write or a delete fails has the status 422, and the results of all operations", async () => {
  const send = sender([batchRoute(new FakeStore())]);
  const isStale = (key?: Uint8Array) => key?.at(-1) === "s".charCodeAt(0);
  for (
    const [second, status, code] of [
      [{ op: "delete", key: "b" }, 200, undefined],
      [{ op: "get", key: "" }, 200, "bad-request"],
      [{ op: "put", key: "b", value: "1", context: "ff" }, 422, "bad-context"],
      [{ op: "delete", key: "" }, 422, "bad-request"],
      [{ op: "put", key: "s", value: "1" }, 422, "held-up"],
    ] as const
  ) {
    const body = JSON.stringify([{ op: "put", key: "a", value: "1" }, second]);
    const answer = await send("POST", "/v1/batch", { body, isStale });
    const codes = JSON.parse(answer.text).map(({ error }: { error?: { code: string } }) => error?.code);
    assertEquals(
      [answer.status, codes, answer.headers["retry-after"]],
      [status, [undefined, code], undefined],
    );
  }
});

Deno.test("a batch that turns stale tells which of its operations have run", async () => {
  const send = sender([batchRoute(new FakeStore())]);
  const body = JSON.stringify(["1", "2"].map((value) => ({ op: "put", key: "a", value })));
  let checks = 0; // the first check follows the parsing of the body
  const [first, second] = JSON.parse(
    (await send("POST", "/v1/batch", { body, isStale: () => ++checks > 2 })).text,
  );
  assertEquals([first, second.error.code], [{ context: "01" }, "held-up"]);
});

Deno.test("a batch refuses only the writes to the keys that are stale", async () => {
  const send = sender([batchRoute(new FakeStore())]);
  const body = JSON.stringify(["a", "b"].map((key) => ({ op: "put", key, value: "1" })));
  const isStale = (key?: Uint8Array) => key?.at(-1) === "b".charCodeAt(0);
  const [first, second] = JSON.parse((await send("POST", "/v1/batch", { body, isStale })).text);
  assertEquals([first, second.error.code], [{ context: "01" }, "held-up"]);
});

Deno.test("a JSON body with too many values is refused before it is parsed, because parsing it could take many seconds", async () => {
  const send = sender([batchRoute(new FakeStore())]);
  const problemOf = async (body: string) =>
    JSON.parse((await send("POST", "/v1/batch", { body })).text).error?.message ?? "none";
  for (const part of ["[", '{"a":', '"\\\\",', "0,"]) {
    assertEquals(await problemOf(`[${part.repeat(20_000)}`), "the body has more than 16000 JSON values");
  }
  const value = `${",[{".repeat(20_000)}\\"`;
  assertEquals(await problemOf(JSON.stringify([{ op: "put", key: "a", value }])), "none");
});

Deno.test("a batch answers with at most 32 MiB of values, and refuses further reads", async () => {
  const store = new FakeStore();
  const value = new Uint8Array(8 * 1024 * 1024);
  for (const key of "abcde") await store.putAsync(null, new TextEncoder().encode(key), value);
  const send = sender([batchRoute(store)]);
  const body = JSON.stringify([..."abcde"].map((key) => ({ op: "get", key })));
  const results = JSON.parse((await send("POST", "/v1/batch", { body })).text);
  const codes = results.map((result: { error?: { code: string } }) => result.error?.code ?? "ok");
  assertEquals(codes, ["ok", "ok", "ok", "ok", "too-much-memory"]);
});

Deno.test("if a batch runs out of memory for read results, its remaining reads are refused, but its writes still run", async () => {
  const store = new FakeStore();
  await store.putAsync(null, new TextEncoder().encode("a"), new Uint8Array(1_000));
  const hold = reservationOf(32_000); // a request may take 20,000 bytes
  const body = JSON.stringify([...Array(10).fill({ op: "get", key: "a" }), {
    op: "put",
    key: "a",
    value: "",
  }]);
  const answer = await sender([batchRoute(store)])("POST", "/v1/batch", { body, hold });
  const codes = JSON.parse(answer.text).map((result: { error?: { code: string } }) => result.error?.code);
  assertEquals(codes, [...Array(3).fill(undefined), ...Array(7).fill("too-much-memory"), undefined]);
});

Deno.test("a batch is refused if an operation has a field that it would ignore, or has a field twice", async () => {
  const send = sender([batchRoute(new FakeStore())]);
  for (
    const [fields, problem] of [
      ['"op":"get","value":"x"', /get takes no value/],
      ['"op":"get","ttl":5', /get takes no ttl/],
      ['"op":"delete","ttl":5', /delete takes no ttl/],
      ['"op":"delete","value":"only this one"', /delete takes no value/],
      ['"op":"get","\\u006fp":"delete"', /the field op is given twice/],
    ] as const
  ) assertMatch((await send("POST", "/v1/batch", { body: `[{"key":"a:{\\"",${fields}}]` })).text, problem);
});
