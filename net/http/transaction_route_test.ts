import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import type { Kv } from "../../actors/kv/kv.ts";
import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { sender } from "./testing/api.ts";
import { type SendToNode, simulatedHttp } from "./testing/simulated.ts";
import { transactionRoute } from "./transaction_route.ts";

const CLUSTER = { seed: 1, node: { partitions: 16 } };

async function commit(send: SendToNode, body: unknown, node = 0) {
  const { status, text } = await send(node, "POST", "/v1/transaction", { body: JSON.stringify(body) });
  return { status, text, ...JSON.parse(text) };
}

async function read(send: SendToNode, key: string) {
  const { status, text, headers } = await send(0, "GET", `/v1/keys/${key}?linearizable=true`);
  return { value: status === 200 ? text : null, etag: headers.etag ?? null };
}

Deno.test("a transaction makes all its writes, and returns exact sums and the ETags that a read shows", () =>
  simulatedHttp(CLUSTER, async (send) => {
    await send(0, "PUT", "/v1/keys/old", { body: "x" });
    const { status, text, writes } = await commit(send, {
      checks: [{ key: "old", etag: (await read(send, "old")).etag }, { key: "a", etag: null }],
      writes: [
        { op: "put", key: "a", value: "first" },
        { op: "put", key: "a", value: "{}", contentType: "application/json", ttl: 60 },
        { op: "put", key_base64: "Yg==", value_base64: "Mg==" },
        { op: "delete", key: "old" },
        { op: "increment", key: "sum", amount: "9007199254740992" },
        { op: "increment", key: "sum" },
      ],
    });
    assertEquals(status, 200);
    assertMatch(text, /"sum":9007199254740993}]}\n$/);
    assertEquals([writes[0].etag, writes[3].etag], [undefined, undefined]);
    assertEquals(await Promise.all(["a", "b", "old"].map((key) => read(send, key))), [
      { value: "{}", etag: writes[1].etag },
      { value: "2", etag: writes[2].etag },
      { value: null, etag: null },
    ]);
    const single = await commit(send, { writes: [{ op: "put", key: "b", value: "3", ttl: 60 }] });
    assertEquals(single.writes[0].etag, (await read(send, "b")).etag);
    assertEquals((await commit(send, {})).writes, []);
  }));

Deno.test("failed checks get 412 with their positions, and nothing is written", () =>
  simulatedHttp(CLUSTER, async (send) => {
    await send(0, "PUT", "/v1/keys/a", { body: "1" });
    const stale = (await read(send, "a")).etag;
    await send(0, "PUT", "/v1/keys/a", { body: "1" });
    const writes = [{ op: "put", key: "b", value: "1" }, { op: "delete", key: "a" }];
    const absent = [{ key: "b", etag: null }, { key: "a", etag: null }];
    const tagged = [{ key: "a", etag: stale }, { key: "a", etag: (await read(send, "a")).etag }];
    for (const [checks, expected] of [[absent, [1]], [[...tagged, ...absent], [0, 3]]]) {
      const { status, error, failedChecks } = await commit(send, { checks, writes });
      assertEquals(
        [status, error.code, error.definite, failedChecks],
        [412, "condition-failed", true, expected],
      );
    }
    assertEquals([(await read(send, "a")).value, (await read(send, "b")).value], ["1", null]);
  }));

Deno.test("of racing transactions that check the same ETag, exactly one commits", () =>
  simulatedHttp(CLUSTER, async (send) => {
    await send(0, "PUT", "/v1/keys/a", { body: "1" });
    const body = {
      checks: [{ key: "a", etag: (await read(send, "a")).etag }],
      writes: [{ op: "put", key: "a", value: "1" }, { op: "increment", key: "wins" }],
    };
    const answers = await Promise.all([0, 1, 2].map((node) => commit(send, body, node)));
    assertEquals(answers.map(({ status }) => status).sort(), [200, 412, 412]);
    assertEquals((await read(send, "wins")).value, "1");
  }));

Deno.test("a transaction that is malformed, stale, too large or impossible changes nothing", () =>
  simulatedHttp({ ...CLUSTER, nodes: 1 }, async (send) => {
    await send(0, "PUT", "/v1/keys/word", { body: "word" });
    const put = { op: "put", key: "a", value: "1" };
    const manyChecks = Array.from({ length: 1_000 }, (_, n) => ({ key: `${n}`, etag: '"0"' }));
    for (
      const [body, status, message] of [
        [{ checks: [{ key: "a" }], writes: [put] }, 400, /^checks\[0\]\.etag: expected an ETag/],
        [{ checks: [{ key: "a", etag: "abc" }], writes: [put] }, 400, /double quotes/],
        [{ check: [{ key: "a", etag: null }], writes: [put] }, 400, /expected no field but/],
        [{ writes: [put, { op: "delete", key: "b", ttl: 1 }] }, 400, /^writes\[1\]: delete takes no ttl/],
        [{ writes: [put, { op: "put", key: "b" }] }, 400, /^writes\[1\]: expected value/],
        [{ writes: [put, { op: "increment", key: "b", amount: 2 ** 53 }] }, 400, /as text/],
        [{ writes: [put, { op: "delete", key: "" }] }, 400, /empty/],
        [{ checks: manyChecks, writes: [put] }, 413, /1001 keys/],
        [{ writes: [put, { op: "increment", key: "word" }] }, 409, /^key "word": .*not a valid float/],
      ] as const
    ) {
      const answer = await commit(send, body);
      assertEquals([answer.status, answer.error.definite], [status, true]);
      assertMatch(answer.error.message, message);
    }
    const body = JSON.stringify({ writes: [put, { op: "delete", key: "b" }] });
    const isStale = (key?: Uint8Array) => key?.at(-1) === "b".charCodeAt(0);
    assertEquals((await send(0, "POST", "/v1/transaction", { body, isStale })).status, 503);
    assertEquals((await read(send, "a")).value, null);
  }));

Deno.test("only a definite failure of a transaction has a status that invites a retry", async () => {
  const body = JSON.stringify({ writes: [{ op: "increment", key: "a" }] });
  for (const [definite, expected] of [[true, [503, "1"]], [false, [422, undefined]]] as const) {
    const failure = { ...definiteFailure("unavailable", "the leader is down"), definite };
    const kv = { ask: () => Promise.resolve(failure) } as Pick<Kv, "ask">;
    const send = sender([transactionRoute(kv, { now: () => 0 })]);
    const { status, headers, text } = await send("POST", "/v1/transaction", { body });
    assertEquals([status, headers["retry-after"]], [...expected]);
    assertEquals(JSON.parse(text).error.definite, definite);
  }
});
