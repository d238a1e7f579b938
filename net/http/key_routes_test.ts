import * as fc from "fast-check";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { encodeUtf8, toHex } from "../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";
import { keyRoutes } from "./key_routes.ts";
import { ENVELOPE_TYPE } from "./negotiation.ts";
import { pageRoutes } from "./page_files.ts";
import { FakeStore, percentEncode, sender } from "./testing/api.ts";

function begin() {
  const store = new FakeStore();
  const send = sender(keyRoutes(store, fake().environment));
  return { store, send };
}

const CONTEXT = "x-denamo-context";

Deno.test("a key is written, read and deleted, and every answer has the new context", async () => {
  const { send, store } = begin();
  const missing = await send("GET", "/v1/keys/a");
  assertEquals([missing.status, missing.headers[CONTEXT]], [404, "00"]);
  const written = await send("PUT", "/v1/keys/a?w=3&timeout=70&strict=true&ttl=2", { body: "x" });
  assertEquals([written.status, written.headers[CONTEXT]], [204, "01"]);
  assertEquals(store.last, { w: 3, timeoutMs: 70, sloppy: false, ttlMs: 2000, kind: "set" });
  const found = await send("GET", "/v1/keys/a");
  assertEquals([found.status, found.text, found.headers[CONTEXT]], [200, "x", "01"]);
  assertEquals([typeof found.headers["etag"], written.headers["etag"]], ["string", undefined]);
  assertEquals(found.headers["last-modified"], "Thu, 01 Jan 1970 00:00:01 GMT");
  assertEquals((await send("DELETE", "/v1/keys/a")).headers[CONTEXT], "02");
  const deleted = await send("GET", "/v1/keys/a");
  assertEquals([deleted.status, deleted.headers[CONTEXT]], [404, "02"]);
});

Deno.test("a key in a path can have any bytes if they are percent-encoded, and a path with an additional slash is refused", async () => {
  const { send, store } = begin();
  const anyKey = fc.uint8Array({ minLength: 1, maxLength: 20 });
  await fc.assert(fc.property(anyKey, fc.uint8Array({ maxLength: 20 }), async (key, value) => {
    assertEquals((await send("PUT", `/v1/keys/${percentEncode(key)}`, { body: value })).status, 204);
    const found = await store.getAsync(null, storedKeyOf(key));
    assert(found.ok);
    assertEquals(found.values.map((sibling) => toHex(sibling.value)), [toHex(value)]);
  }));
  assertMatch((await send("PUT", "/v1/keys/a/b")).text, /after \/v1\/keys\/, write each \/ as %2F/);
  assertMatch((await send("PUT", "/v1/keys/100%")).text, /the key is not percent-encoded/);
  assertMatch((await send("PUT", "/v1/keys/")).text, /the key is empty; it needs at least 1 byte/);
});

Deno.test("a write with a context replaces only what the client has read; siblings are listed until one value replaces them", async () => {
  const { send } = begin();
  await send("PUT", "/v1/keys/a", { body: "old" });
  for (const body of ["one", "two"]) await send("PUT", "/v1/keys/a", { body, headers: { [CONTEXT]: "01" } });
  const both = await send("GET", "/v1/keys/a");
  assertEquals([both.status, both.headers["content-type"]], [300, ENVELOPE_TYPE]);
  assertEquals(JSON.parse(both.text), {
    context: "03",
    values: [
      { value: "one", crc32c: 0, writtenMs: 2000 },
      { value: "two", crc32c: 0, writtenMs: 3000 },
    ],
  });
  const parts = await send("GET", "/v1/keys/a", { headers: { accept: "multipart/mixed" } });
  const [, boundary] = /boundary=(\w+)$/.exec(parts.headers["content-type"]!)!;
  assertEquals(
    parts.text.split(`--${boundary}`).slice(1, -1).map((part) => part.split("\r\n\r\n")[1]),
    ["one\r\n", "two\r\n"],
  );
  await send("PUT", "/v1/keys/a", { body: "merged", headers: { [CONTEXT]: both.headers[CONTEXT]! } });
  assertEquals((await send("GET", "/v1/keys/a")).text, "merged");
  assertMatch(
    (await send("PUT", "/v1/keys/a", { headers: { [CONTEXT]: "0" } })).text,
    /"code":"bad-context"/,
  );
});

Deno.test("a client that names the envelope gets it, and one that accepts everything gets the bytes", async () => {
  const { send } = begin();
  await send("PUT", "/v1/keys/a", { body: Uint8Array.of(255) });
  const typeFor = async (accept: string) =>
    (await send("GET", "/v1/keys/a", { headers: { accept } })).headers["content-type"];
  assertEquals(await typeFor(ENVELOPE_TYPE), ENVELOPE_TYPE);
  assertEquals(await typeFor("application/json, text/plain, */*"), "application/octet-stream");
  assertEquals(await typeFor(`${ENVELOPE_TYPE}, application/json, */*`), ENVELOPE_TYPE);
  assertEquals(await typeFor(`${ENVELOPE_TYPE}; q=0, */*`), "application/octet-stream");
  assertEquals(await typeFor("multipart/mixed"), "application/octet-stream");
  const { text } = await send("GET", "/v1/keys/a", { headers: { accept: ENVELOPE_TYPE } });
  assertEquals(JSON.parse(text).values[0].value_base64, "/w==");
});

Deno.test("Accept: application/json returns a value that is JSON, and otherwise a 406 that names the envelope", async () => {
  const { send } = begin();
  const read = (accept: string) => send("GET", "/v1/keys/a", { headers: { accept } });
  for (
    const [body, storedType, sentType] of [
      ['{"a":1}', "application/json", "application/json"],
      ['{"a":1}', "Application/JSON; charset=utf-8", "Application/JSON; charset=utf-8"],
      ['{"a":1}', "application/ld+json", "application/ld+json"],
      ['{"a":1}', "application/x-www-form-urlencoded", "application/json"],
      ['{"a":1}', "application/octet-stream", "application/json"],
      ["42", "application/octet-stream", "application/json"],
      ["42", "text/plain", null],
      ["[INFO] started", "application/octet-stream", null],
      ["", "application/octet-stream", null],
      ['{"set":["a"]}', "application/vnd.denamo.set+json", null],
    ] as const
  ) {
    await send("PUT", "/v1/keys/a", { body, headers: { "content-type": storedType } });
    for (const accept of ["application/json", "application/json, */*;q=0"]) {
      const { status, headers, text } = await read(accept);
      if (sentType === null) {
        assertEquals([status, text.includes(ENVELOPE_TYPE), headers[CONTEXT]], [406, true, undefined], body);
      } else assertEquals([status, headers["content-type"], text], [200, sentType, body]);
    }
  }
  await send("PUT", "/v1/keys/a", { body: "1", headers: { [CONTEXT]: "00" } });
  assertMatch((await read("application/json")).text, /"not-acceptable".*2 values.*denamo\.values\+json/);
  assertEquals((await read("application/json, text/plain, */*")).status, 300);
});

Deno.test("an envelope that is written back with its content type is refused", async () => {
  const { send } = begin();
  await send("PUT", "/v1/keys/a", { body: "x" });
  const { text, headers } = await send("GET", "/v1/keys/a", { headers: { accept: ENVELOPE_TYPE } });
  const written = await send("PUT", "/v1/keys/a", {
    body: text,
    headers: { "content-type": headers["content-type"] },
  });
  assertEquals([written.status, (await send("GET", "/v1/keys/a")).text], [415, "x"]);
});

Deno.test("a value keeps its content type, also as one of several siblings", async () => {
  const { send } = begin();
  const put = (key: string, type?: string, more: Record<string, string> = {}) =>
    send("PUT", `/v1/keys/${key}`, {
      body: "x",
      headers: { ...(type && { "content-type": type }), ...more },
    });
  const typeOf = async (key: string, accept = "*/*") =>
    (await send("GET", `/v1/keys/${key}`, { headers: { accept } })).headers["content-type"];
  await put("a", "text/html; charset=utf-8");
  assertEquals(await typeOf("a"), "text/html; charset=utf-8");
  assertEquals(await typeOf("a", "text/html"), "text/html; charset=utf-8");
  assertEquals(await typeOf("a", "image/png"), "text/html; charset=utf-8");
  assertEquals(await typeOf("a", ENVELOPE_TYPE), ENVELOPE_TYPE);
  assertEquals(await typeOf("a", "application/json, text/html"), "text/html; charset=utf-8");
  await put("a");
  assertEquals(await typeOf("a"), "application/octet-stream");
  for (const type of ["image/png", "image/gif"]) await put("two", type, { [CONTEXT]: "00" });
  const { text } = await send("GET", "/v1/keys/two", { headers: { accept: "multipart/mixed" } });
  assertEquals(text.match(/(?<=Content-Type: ).*(?=\r)/g), ["image/png", "image/gif"]);
  assertMatch((await put("a", "x".repeat(256))).text, /the content type must have 1 to 255 printable/);
});

Deno.test("If-Match and If-None-Match: a write happens only if the value is the expected one", async () => {
  const { send } = begin();
  const put = async (body: string, headers: Record<string, string>) =>
    (await send("PUT", "/v1/keys/a", { body, headers })).status;
  assertEquals(await put("x", { "if-match": "*" }), 412);
  assertEquals(await put("first", { "if-none-match": "*" }), 204);
  assertEquals(await put("second", { "if-none-match": "*" }), 412);
  const { headers: { etag = "" }, text } = await send("GET", "/v1/keys/a");
  assertEquals(text, "first");
  assertEquals((await send("GET", "/v1/keys/a", { headers: { "if-none-match": etag } })).status, 304);
  assertEquals(await put("second", { "if-match": `"other", ${etag}` }), 204);
  assertEquals(await put("third", { "if-match": etag }), 412);
  assertEquals((await send("DELETE", "/v1/keys/a", { headers: { "if-match": etag } })).status, 412);
  assertEquals((await send("GET", "/v1/keys/a")).text, "second");
});

Deno.test("if another client writes after a condition was checked, the condition is checked again", async () => {
  const { send, store } = begin();
  const put = async (headers: Record<string, string>) => {
    store.onPut = () => void store.putAsync(null, encodeUtf8("a"), encodeUtf8("theirs"), { kind: "set" });
    const { status } = await send("PUT", "/v1/keys/a", { body: "mine", headers });
    return [status, (await send("GET", "/v1/keys/a")).text];
  };
  assertEquals(await put({ "if-none-match": "*" }), [412, "theirs"]);
  assertEquals(await put({ "if-match": (await send("GET", "/v1/keys/a")).headers["etag"]! }), [
    412,
    "theirs",
  ]);
  assertEquals(await put({ "if-match": "*" }), [204, "mine"]);
});

Deno.test("a conditional write that always loses gives up at its deadline, and says that it wrote nothing", async () => {
  const store = new FakeStore();
  const { environment } = fake();
  let nowMs = 0;
  const send = sender(
    keyRoutes(store, { ...environment, clock: { ...environment.clock, now: () => nowMs } }),
  );
  const interfere = () => {
    nowMs += 10;
    void store.putAsync(null, encodeUtf8("a"), encodeUtf8("theirs"), { kind: "set" });
    store.onPut = interfere;
  };
  interfere();
  const { status, text } = await send("PUT", "/v1/keys/a?timeout=50", { headers: { "if-match": "*" } });
  assertEquals([status, JSON.parse(text).error.definite, nowMs], [503, true, 60]);
});

Deno.test("FAULTS 22: a compressed body is refused before it is read", async () => {
  const { send } = begin();
  const headers = { "content-encoding": "gzip" };
  const { status, text } = await send("PUT", "/v1/keys/a", { headers, body: "bomb" });
  assertEquals(status, 415);
  assertMatch(text, /send it uncompressed/);
  assertEquals((await send("GET", "/v1/keys/a")).status, 404);
});

Deno.test("a 404 for a key that never existed has a context, so a write in between is kept as a sibling", async () => {
  const { send } = begin();
  const context = (await send("GET", "/v1/keys/a")).headers[CONTEXT];
  await send("PUT", "/v1/keys/a", { body: "theirs" });
  // Like curl, leave out a header without a value.
  await send("PUT", "/v1/keys/a", { body: "mine", headers: context ? { [CONTEXT]: context } : {} });
  const { status, text } = await send("GET", "/v1/keys/a");
  assertEquals(status, 300);
  assertEquals(JSON.parse(text).values.map(({ value }: { value: string }) => value), ["theirs", "mine"]);
});

const LONG_AGO = "Thu, 01 Jan 1970 00:00:00 GMT";

for (
  const [name, value] of Object.entries({
    "content-range": "bytes 3-5/6",
    "if-unmodified-since": LONG_AGO,
    "if-modified-since": LONG_AGO,
    "if-range": '"x"',
    "range": "bytes=3-",
    "content-md5": "AAAA",
    "content-digest": "sha-256=:AAAA:",
    "digest": "md5=AAAA",
    "x-http-method-override": "GET",
    "x-denamo-contxt": "01",
    "x-denamo-ttl": "5",
    "idempotency-key": "1",
    "expires": LONG_AGO,
    "if-none-match": '"*"',
  })
) {
  Deno.test(`a write or a delete with ${name}: ${value} is refused, and changes nothing`, async () => {
    const { send } = begin();
    await send("PUT", "/v1/keys/a", { body: "foobar" });
    for (const method of ["PUT", "DELETE"]) {
      const { status, text } = await send(method, "/v1/keys/a", { body: "bar", headers: { [name]: value } });
      assertEquals([status, text.includes(name)], [400, true], text);
    }
    assertEquals((await send("GET", "/v1/keys/a")).text, "foobar");
  });
}

Deno.test("a request with a body that its route does not read is refused, but an empty chunked body is not", async () => {
  const { send } = begin();
  await send("PUT", "/v1/keys/a", { body: "x" });
  const chunked = { "transfer-encoding": "chunked" };
  for (const headers of [chunked, { "content-length": "16" }]) {
    assertMatch(
      (await send("DELETE", "/v1/keys/a", { body: '{"context":"01"}', headers })).text,
      /takes no body/,
    );
  }
  assertEquals((await send("GET", "/v1/keys/a", { headers: chunked })).text, "x");
});

Deno.test("a read honours Range, If-Range and If-Match, and ignores If-Modified-Since", async () => {
  const { send } = begin();
  await send("PUT", "/v1/keys/a", { body: "foobar" });
  const etag = (await send("GET", "/v1/keys/a")).headers["etag"]!;
  for (
    const [headers, status, body, part] of [
      [{ range: "bytes=3-" }, 206, "bar", "bytes 3-5/6"],
      [{ range: "bytes=1-2" }, 206, "oo", "bytes 1-2/6"],
      [{ range: "bytes=4-99" }, 206, "ar", "bytes 4-5/6"],
      [{ range: "bytes=-99" }, 206, "foobar", "bytes 0-5/6"],
      [{ range: "bytes=-1", "if-range": etag }, 206, "r", "bytes 5-5/6"],
      [{ range: "bytes=-1", "if-range": '"older"' }, 200, "foobar"],
      [{ range: "bytes=6-" }, 416, null, "bytes */6"],
      [{ range: "bytes=-0" }, 416, null, "bytes */6"],
      [{ range: "bytes=3-18446744073709551615" }, 206, "bar", "bytes 3-5/6"],
      [{ range: "BYTES=, 1-2 ," }, 206, "oo", "bytes 1-2/6"],
      [{ range: "bytes=-1", "if-range": `W/${etag}` }, 200, "foobar"],
      [{ range: "bytes=-1", "if-range": LONG_AGO }, 200, "foobar"],
      [{ range: "items=0-1" }, 200, "foobar"],
      [{ range: "bytes=0-1,3-4" }, 200, "foobar"],
      [{ range: "bytes=one" }, 400, null],
      [{ range: "bytes=0-1", accept: ENVELOPE_TYPE }, 200, null],
      [{ "if-none-match": "*", accept: ENVELOPE_TYPE }, 304, ""],
      [{ "if-match": '"older"' }, 412, null],
      [{ "if-match": etag, "if-unmodified-since": LONG_AGO }, 200, "foobar"],
      [{ "if-none-match": etag, "if-modified-since": LONG_AGO }, 304, ""],
      [{ "if-modified-since": LONG_AGO }, 200, "foobar"],
      [{ [CONTEXT]: "01" }, 400, null],
      [{ "x-request-id": "7", "cache-control": "no-cache" }, 200, "foobar"],
    ] as const
  ) {
    const answer = await send("GET", "/v1/keys/a", { headers });
    const seen = [answer.status, body === null ? null : answer.text, answer.headers["content-range"]];
    assertEquals(seen, [status, body, part], JSON.stringify(headers));
  }
});

Deno.test("Range is ignored for HEAD, for an empty value, and by a route that has no ranges", async () => {
  const store = new FakeStore();
  const send = sender([...keyRoutes(store, fake().environment), ...pageRoutes()]);
  await send("PUT", "/v1/keys/a", { body: "foobar" });
  await send("PUT", "/v1/keys/empty");
  for (const [method, path] of [["HEAD", "/v1/keys/a"], ["GET", "/v1/keys/empty"], ["GET", "/"]] as const) {
    const { status, headers } = await send(method, path, { headers: { range: "bytes=-1" } });
    assertEquals([status, headers["content-range"]], [200, undefined], path);
  }
});

Deno.test("Last-Modified is never in the future, even if the writer's clock is ahead", async () => {
  const { send } = begin();
  for (const body of ["written at 1 s", "written at 2 s"]) await send("PUT", "/v1/keys/a", { body });
  assertEquals((await send("GET", "/v1/keys/a")).headers["last-modified"], "Thu, 01 Jan 1970 00:00:01 GMT");
});

Deno.test("an empty context is refused, because a delete with it would delete nothing", async () => {
  const { send } = begin();
  const { status, text } = await send("DELETE", "/v1/keys/a", { headers: { [CONTEXT]: "" } });
  assertEquals(status, 400);
  assertMatch(text, /the context is empty/);
});

Deno.test("every answer to a sloppy read says so, and no other does", async () => {
  const value = { value: encodeUtf8("xy"), crc32c: 0, writtenMs: 0 };
  const cases = [
    [404, [], {}],
    [200, [value], {}],
    [206, [value], { range: "bytes=1-" }],
    [304, [value], { "if-none-match": "*" }],
    [412, [value], { "if-match": '"other"' }],
    [300, [value, value], {}],
  ] as const;
  for (const sloppy of [true, undefined]) {
    for (const [status, values, headers] of cases) {
      const ask = () => Promise.resolve({ ok: true, values, context: Uint8Array.of(1), sloppy } as never);
      const answer = await sender(keyRoutes({ ask }, fake().environment))("GET", "/v1/keys/a", { headers });
      assertEquals([answer.status, answer.headers["x-denamo-sloppy"]], [status, sloppy && "true"]);
      if (status === 300) assertEquals(JSON.parse(answer.text).sloppy, sloppy);
    }
  }
});
