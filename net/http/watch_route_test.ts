import { fake } from "../../actors/runtime/testing/fake.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals, assertMatch, fail } from "../../storage/util/testing/assert.ts";
import type { HttpAnswer } from "./http_message.ts";
import { sender, textOf } from "./testing/api.ts";
import { simulatedHttp } from "./testing/simulated.ts";
import { watchRoute } from "./watch_route.ts";

const OPTIONS = { seed: 1, node: { partitions: 4 } };

/** Begins a stream. `heard` gets the values of each state, `failure` and `end`. `taken` stands for the socket. */
function listen({ begin }: Pick<HttpAnswer, "begin">, taken: () => Promise<void> | void = () => {}) {
  const heard: string[] = [];
  const leave = begin!((text) => {
    const [, name, data] = /^event: (\w+)\ndata: (.*)\n\n$/.exec(textOf(text)) ?? [];
    if (name === "state") {
      heard.push(JSON.parse(data!).values.map(({ value }: { value: string }) => value).join());
    } else if (name !== undefined) heard.push(name);
    return taken();
  }, () => void heard.push("end"));
  return { heard, leave };
}

Deno.test("HTTP watch: changes of both ports arrive at once, and a slow reader skips to the newest state", () =>
  simulatedHttp(OPTIONS, async (send, cluster) => {
    const client = await cluster.connect();
    const socket = Promise.withResolvers<void>();
    const fast = listen(await send(0, "GET", "/v1/watch/a%2Fb"));
    const slow = listen(await send(0, "GET", "/v1/watch/a%2Fb"), () => socket.promise);
    const writes = [
      () => send(1, "PUT", "/v1/keys/a%2Fb", { body: "two\nlines" }),
      () => client.delete("a/b"),
      () => client.increment("a/b"),
      () => socket.resolve(),
    ];
    await cluster.sleep(100);
    for (const write of writes) {
      await write();
      await cluster.sleep(100);
    }
    assertEquals([fast.heard, slow.heard], [["", "two\nlines", "", "1"], ["", "1"]]);
    fast.leave();
    slow.leave();
  }));

Deno.test("HTTP watch: a node that has lost the majority says so, and ends the stream", () =>
  simulatedHttp(OPTIONS, async (send, cluster) => {
    const { heard, leave } = listen(await send(0, "GET", "/v1/watch/k"));
    await cluster.sleep(100);
    cluster.kill(1);
    cluster.kill(2);
    await cluster.sleep(10_000);
    assertEquals(heard, ["", "failure", "end"]);
    leave();
  }));

Deno.test("HTTP watch: a new node that does not know the users yet sends a failure event instead of a 503", async () => {
  const route = watchRoute({ ask: () => fail() }, { environment: fake().environment, crash: () => fail() });
  const send = sender([route], { hasSecret: true, whyNotJoined: () => "this node has not joined a cluster" });
  const headers = { authorization: `Basic ${btoa("ann:password")}` };
  const { status, text } = await send("GET", "/v1/watch/k", { headers });
  assertEquals(status, 200);
  assertMatch(text, /^event: failure\ndata: .*"code":"unavailable".*\n\n$/);
  assertEquals((await send("GET", "/v1/watch/k")).status, 401);
});

Deno.test("HTTP watch: rights and the limit apply, and a stream ends with its user or its client", async () => {
  const { clock, environment } = fake();
  const route = watchRoute(
    { ask: () => Promise.resolve({ ok: true, values: [], context: new Uint8Array(0) } as never) },
    { environment, crash: () => fail() },
  );
  let isCurrent = true;
  const ann = { name: "ann", role: "read", prefixes: ["own:"] } as never;
  const send = sender([route], { hasSecret: true, access: { logIn: () => ann, isCurrent: () => isCurrent } });
  const watch = (key: string) =>
    send("GET", `/v1/watch/${key}`, { headers: { authorization: `Basic ${btoa("ann:password")}` } });
  assertEquals([(await watch("other")).status, (await watch("")).status], [403, 400]);
  const streams = [];
  while (streams.length < LIMITS.httpWatches) streams.push(listen(await watch("own:k")));
  assertEquals((await watch("own:k")).status, 503);
  await clock.advance(1);
  for (const { leave } of streams.splice(1)) leave();
  assertEquals((await watch("own:k")).status, 200);
  isCurrent = false;
  await clock.advance(LIMITS.watchReadMs);
  assertEquals(streams[0]!.heard, ["", "end"]);
  streams[0]!.leave();
  assertEquals(clock.pending, 0);
});
