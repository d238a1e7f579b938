import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { entityTagOf } from "./conditions.ts";
import { type SendToNode, simulatedHttp } from "./testing/simulated.ts";

const KEY = "/v1/keys/a";
const CLUSTER = { seed: 1, node: { partitions: 16 } };
const CREATE = { "if-none-match": "*" };

const put = (
  send: SendToNode,
  node: number,
  body: string,
  headers: Record<string, string> = {},
  query = "",
) => send(node, "PUT", KEY + query, { body, headers });
const read = (send: SendToNode, node: number) => send(node, "GET", `${KEY}?linearizable=true`);

Deno.test("an entity tag depends on every field of each value, and not on the order of the values", () => {
  const single = { value: Uint8Array.of(1), crc32c: 1, writtenMs: 1 };
  const changes = [{ value: Uint8Array.of(1, 1) }, { crc32c: 2 }, { writtenMs: 2 }, { expiresMs: 1 }];
  const others = [...changes, { contentType: "a/b" }].map((change) => ({ ...single, ...change }));
  const keys = [[single], [single, others[0]!], ...others.map((other) => [other])];
  assertEquals(new Set(keys.map(entityTagOf)).size, keys.length);
  assertEquals(entityTagOf([single, others[0]!]), entityTagOf([others[0]!, single]));
});

Deno.test("conditions follow RFC 9110: lists, the star, weak tags, and both headers together", () =>
  simulatedHttp(CLUSTER, async (send) => {
    assertEquals((await put(send, 0, "x", { "if-match": "*" })).status, 412);
    assertEquals((await send(0, "DELETE", KEY, { headers: { "if-match": '"x"' } })).status, 412);
    let tag = (await put(send, 0, "x", { "if-none-match": '"x"' })).headers["etag"]!;
    for (
      const [ifMatch, ifNoneMatch, status] of [
        ["TAG", null, 204],
        ['"a,b" ,, TAG', null, 204],
        ["*", null, 204],
        ["W/TAG", null, 412],
        ['"other"', null, 412],
        [null, "*", 412],
        [null, '"other", TAG', 412],
        [null, "W/TAG", 412],
        [null, '"other"', 204],
        ["TAG", '"other"', 204],
        ["TAG", "TAG", 412],
        ["*", "*", 412],
        ...["", "TAG, *", "TAG TAG", "plain", 'TAG, "', "w/TAG"].map((tags) => [null, tags, 400] as const),
      ] as const
    ) {
      const headers = {
        ...(ifMatch !== null && { "if-match": ifMatch.replaceAll("TAG", tag) }),
        ...(ifNoneMatch !== null && { "if-none-match": ifNoneMatch.replaceAll("TAG", tag) }),
      };
      const answer = await put(send, 1, "x", headers);
      const before = tag;
      tag = (await read(send, 2)).headers["etag"]!;
      assertEquals([answer.status, tag !== before], [status, status === 204], JSON.stringify(headers));
    }
    assertEquals((await send(0, "DELETE", KEY, { headers: { "if-match": tag } })).status, 204);
    assertEquals((await read(send, 1)).status, 404);
    assertEquals((await put(send, 2, "again", CREATE)).status, 204);
  }));

Deno.test("the ETag of a conditional PUT is that of the next GET, also with a content type and a time to live", () =>
  simulatedHttp(CLUSTER, async (send, cluster) => {
    let headers: Record<string, string> = CREATE;
    for (const [node, query] of ["", "?ttl=100", "?ttl=50&strict=true"].entries()) {
      const { headers: { etag } } = await put(send, node, "x", { ...headers, "content-type": "a/b" }, query);
      const found = await read(send, (node + 1) % 3);
      assertEquals([found.headers["etag"], found.headers["content-type"]], [etag, "a/b"]);
      headers = { "if-match": etag! };
    }
    await cluster.sleep(51_000);
    assertEquals((await put(send, 0, "x", headers)).status, 412);
    assertEquals((await put(send, 0, "x", CREATE)).status, 204);
  }));

Deno.test("an ETag stays valid when a new leader writes the value again", async () => {
  let rewrites = 0;
  for (const victim of [0, 1, 2]) {
    await simulatedHttp(CLUSTER, async (send, cluster) => {
      const node = (victim + 1) % 3;
      const { headers: first } = await put(send, node, "x", CREATE);
      cluster.kill(victim);
      await cluster.sleep(3_000);
      assertEquals((await put(send, node, "y", CREATE)).status, 412);
      const { headers: second } = await read(send, node);
      if (second["x-denamo-context"] !== first["x-denamo-context"]) rewrites++;
      assertEquals(second["etag"], first["etag"]);
      assertEquals((await put(send, node, "y", { "if-match": first["etag"]! })).status, 204);
    });
  }
  assert(rewrites > 0, "no leader has written the value again");
});

Deno.test("of concurrent writes with the same ETag one succeeds, and with If-Match: * all do", () =>
  simulatedHttp(CLUSTER, async (send) => {
    const race = async (headers: Record<string, string>) => {
      const answers = await Promise.all([0, 0, 1, 1, 2, 2].map((node) => put(send, node, "x", headers)));
      return answers.map(({ status }) => status).sort();
    };
    await put(send, 0, "x");
    const { headers: { etag } } = await read(send, 0);
    assertEquals(await race({ "if-match": etag! }), [204, 412, 412, 412, 412, 412]);
    assertEquals(await race({ "if-match": "*" }), Array(6).fill(204));
    assertEquals((await read(send, 0)).status, 200);
  }));

Deno.test("a conditional write and a linearizable read refuse the parameters that they cannot honour", () =>
  simulatedHttp(CLUSTER, async (send) => {
    for (
      const [answer, name] of [
        [await put(send, 0, "x", CREATE, "?w=2"), "w"],
        [await put(send, 0, "x", CREATE, "?strict=false"), "strict=false"],
        [await put(send, 0, "x", { ...CREATE, "x-denamo-context": "00" }), "x-denamo-context"],
        [await send(0, "DELETE", `${KEY}?w=1`, { headers: CREATE }), "w"],
        [await send(0, "GET", `${KEY}?linearizable=true&r=1`), "r"],
        [await send(0, "GET", `${KEY}?linearizable=true&strict=false`), "strict=false"],
      ] as const
    ) {
      const refused = /does not accept the (?:parameter|header) (.+?)"/.exec(answer.text)?.[1];
      assertEquals([answer.status, refused], [400, name], answer.text);
    }
    assertEquals((await send(0, "GET", `${KEY}?linearizable=false&r=1`)).status, 404);
  }));

Deno.test("without a majority, conditional writes and linearizable reads fail with 503, and plain ones go on", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16, quorum: { r: 1, w: 1 } } }, async (send, cluster) => {
    for (const node of [1, 2]) cluster.kill(node);
    await cluster.sleep(3_000);
    const refused = await put(send, 0, "x", CREATE);
    assertEquals([refused.status, JSON.parse(refused.text).error.definite], [503, true]);
    assertEquals((await put(send, 0, "y")).status, 204);
    assertEquals([(await read(send, 0)).status, (await send(0, "GET", KEY)).text], [503, "y"]);
  }));

Deno.test("if the leader dies during a conditional write, the answer is 504 and says that the write is in doubt", () =>
  simulatedHttp(CLUSTER, async (send, cluster) => {
    const keys = Array.from({ length: 30 }, (_, i) => `/v1/keys/k${i}`);
    await Promise.all(keys.map((key) => send(0, "DELETE", key, { headers: CREATE }))); // the leaders take their terms
    const pending = Promise.all(keys.map((key) => send(0, "PUT", key, { body: "x", headers: CREATE })));
    await cluster.sleep(1);
    cluster.kill(1);
    const failures = (await pending).filter(({ status }) => status !== 204);
    assert(failures.length > 0);
    for (const { status, text } of failures) {
      assertEquals(status, 504);
      assertMatch(text, /may have taken effect anyway","definite":false/);
    }
  }));

Deno.test("a write that gets 412 leaves a version, which ends the failed writes before it, and keeps the ETag", () =>
  simulatedHttp(CLUSTER, async (send) => {
    for (const status of [404, 200]) {
      const { headers: before } = await read(send, 0);
      assertEquals((await send(0, "DELETE", KEY, { headers: { "if-match": '"x"' } })).status, 412);
      const after = await read(send, 0);
      assertEquals([after.status, after.headers["etag"]], [status, before["etag"]]);
      assert(after.headers["x-denamo-context"] !== before["x-denamo-context"]);
      await put(send, 0, "x");
    }
  }));

Deno.test("a 412 shows no values, so it has no context, and no entity tag that would replace siblings", () =>
  simulatedHttp(CLUSTER, async (send) => {
    const stale = { "if-match": '"older"' };
    for (
      const expected of [/has a value with the entity tag "/, /^the key has 2 values \(siblings\)[^"]*$/]
    ) {
      await put(send, 0, "x", { "x-denamo-context": "00" });
      for (const method of ["GET", "PUT", "DELETE"]) {
        const { status, headers, text } = await send(1, method, KEY, { headers: stale });
        assertEquals(
          [status, headers["x-denamo-context"], headers["etag"]],
          [412, undefined, undefined],
          method,
        );
        assertMatch(JSON.parse(text).error.message, expected);
      }
    }
  }));
