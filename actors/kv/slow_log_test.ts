import { simulatedHttp } from "../../net/http/testing/simulated.ts";
import { ScriptCache } from "../../net/redis/client/script_cache.ts";
import { Session } from "../../net/redis/connections/session.ts";
import { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { PORT } from "../../net/redis/testing/simulated.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../storage/util/testing/substitute.ts";
import { Access } from "../admin/access.ts";
import { KeySpace } from "../../net/redis/datatypes/key_space.ts";
import type { User } from "../admin_rules/users.ts";
import { fake } from "../runtime/testing/fake.ts";
import type { Span } from "../runtime/tracing.ts";
import { SimulatedClock } from "../../storage/env/simulated/clock.ts";
import type { LogLine } from "../../storage/env/simulated/simulation.ts";
import { Dispatcher } from "./dispatcher.ts";
import { Kv } from "./kv.ts";
import { SlowLog } from "./slow_log.ts";

const named = (command: string, key = "k") => () => ({ command, key: encodeUtf8(key), user: undefined });

Deno.test("slow requests: a thousand victims do not displace the step that delayed them, and entries end after ten minutes", async () => {
  const { environment, clock } = fake();
  const log = new SlowLog(environment);
  const commands = () => log.entries().map(({ names }) => names.command);
  log.timeStep(() => clock.jump(1), named("INCR"));
  log.timeStep(() => clock.jump(200), named("SORT"));
  for (let i = 0; i < 1_000; i++) log.add("waiting", 300 + i, named("GET"));
  assertEquals(commands(), ["SORT", ...Array(10).fill("GET")]);
  await clock.advance(600_000);
  log.add("waiting", 60, named("SET"));
  assertEquals(commands(), ["SET"]);
});

Deno.test("slow requests: a key is cut, and cannot carry control characters to a terminal", () => {
  const log = new SlowLog(fake().environment);
  for (const key of ["a\n\x1b[2J\\\u202e", "k".repeat(129)]) log.add("waiting", 60, named("GET", key));
  const keys = log.entries().map(({ names }) => names.key);
  assertEquals(keys, ["a\\x0a\\x1b[2J\\x5c\\xe2\\x80\\xae", `${"k".repeat(128)}...`]);
});

/** Simulated clocks stand still while code runs. This lets 120 ms pass within the next step, or the next call of Kv. */
function delays() {
  let aheadMs = 0;
  const delay = { next: null as "step" | "call" | null, [Symbol.dispose]: removeSubstitutes };
  const pass = (place: typeof delay.next) => {
    if (delay.next === place) [aheadMs, delay.next] = [aheadMs + 120, null];
  };
  substituteMethod(
    SimulatedClock.prototype,
    "forProcess",
    (original) =>
      function (this: SimulatedClock, ...args) {
        const clock = original.apply(this, args);
        return { ...clock, now: () => clock.now() + aheadMs };
      },
  );
  substituteMethod(ScriptCache.prototype, "remember", () => () => {}); // its trial compilation is no step
  substituteMethod(KeySpace.prototype, "spend", (original) =>
    function (this: KeySpace, ...args) {
      pass("step");
      return original.apply(this, args);
    });
  substituteMethod(Dispatcher.prototype, "send", (original) =>
    function (this: Dispatcher, ...args) {
      pass("call");
      return original.apply(this, args);
    });
  return delay;
}

Deno.test("slow requests: all ports and the leaders name the command, the key and the user, although nobody was looking", async () => {
  using delay = delays();
  // A simulated cluster cannot have a secret, and so it has no logins.
  const ann = { name: "ann", role: "write", prefixes: [] } as unknown as User;
  substituteMethod(Access.prototype, "isCurrent", () => () => true);
  substituteMethod(Session.prototype, "setUser", (original) =>
    function (this: Session) {
      original.call(this, ann);
    });
  substituteMethod(Kv.prototype, "submit", (original) =>
    function (this: Kv, _user, request, reply) {
      original.call(this, ann, request, reply);
    });
  const logged: unknown[] = [];
  const onLog = ({ message, fields }: LogLine) =>
    message.includes("request took") && logged.push(fields.command);
  const node = { partitions: 16, resp: { port: PORT }, logLevel: "info" } as const;
  await simulatedHttp({ seed: 1, node, onLog }, async (send, cluster) => {
    const native = await cluster.connect();
    const { network } = cluster.simulation!.environment("caller");
    const redis = await RedisClient.connect(network, { host: "node1", port: PORT });
    const requests = [
      ["step", () => redis.ask("RPUSH list 1"), "blocking RPUSH list"],
      ["step", () => redis.pipeline([["EVAL", "while true do end", "1", "k"]]), "blocking EVAL k"],
      ["step", () => redis.ask("SORT_RO list"), "blocking SORT_RO list"],
      ["call", () => native.set("big", "x".repeat(300_000)), "large set big"],
      ["call", () => redis.ask("MGET big k"), "large MGET big"],
      ["call", () => send(0, "GET", "/v1/keys/big"), "large get big"],
      ["call", () => native.increment("n"), "waiting increment n"],
      ["call", () => redis.ask("KEYS *"), "waiting KEYS -"],
    ] as const;
    for (const [place, request] of requests) {
      delay.next = place;
      await request();
    }
    const lists = await Promise.all([0, 1, 2].map((at) => send(at, "GET", "/v1/slow-requests")));
    const shown = lists.flatMap(({ text }): [Span][] => JSON.parse(text))
      .map(([{ name, attributes: { cause, key = "-", user } }]) => `${cause} ${name} ${key} ${user}`);
    assertEquals(requests.map(([, , line]) => `${line} ann`).filter((line) => !shown.includes(line)), []);
    assertEquals(logged, ["RPUSH", "EVAL", "SORT_RO", "set", "MGET", "get"]);
  });
});

Deno.test("slow requests: a Redis command is listed once, even if it was traced, or has blocked the node", async () => {
  using delay = delays();
  await simulatedHttp({ seed: 1, node: { partitions: 16, resp: { port: PORT } } }, async (send, cluster) => {
    const { network } = cluster.simulation!.environment("caller");
    const redis = await RedisClient.connect(network, { host: "node1", port: PORT });
    const list = async (): Promise<Span[][]> => JSON.parse((await send(0, "GET", "/v1/slow-requests")).text);
    await redis.ask("RPUSH list 1");
    await list(); // switches tracing on
    for (const [place, command] of [["call", "GET k"], ["step", "SORT_RO list"]] as const) {
      delay.next = place;
      await redis.ask(command);
    }
    const shown = (await list()).map((
      [whole, ...steps],
    ) => [whole!.attributes.cause, whole!.name, steps.length > 0]);
    assertEquals(shown, [["blocking", "SORT_RO", true], ["waiting", "GET", true]]);
  });
});

Deno.test("slow requests: the list of the cluster has those of all members, the slowest first, and names silent members", async () => {
  using delay = delays();
  await simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, cluster) => {
    for (const at of [0, 1, 1, 2]) {
      delay.next = "call";
      await send(at, "GET", "/v1/keys/k");
    }
    await cluster.kill(2);
    const { silent, requests } = JSON.parse((await send(0, "GET", "/v1/slowest")).text);
    const wholes: Span[] = requests.map(([whole]: Span[]) => whole);
    assertEquals(silent, [cluster.addressOf(2)]);
    assertEquals(wholes.map(({ node }) => node).sort(), [0, 1, 1].map((at) => cluster.addressOf(at)));
    assertEquals(wholes, wholes.toSorted((a, b) => b.durationMs - a.durationMs));
  });
});
