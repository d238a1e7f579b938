/**
 * The requests and replies of clients need more memory than a node has. The node must stay within its memory budgets by
 * delaying or refusing requests, and after each scenario all reserved memory must have been released.
 */

import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";
import { Client } from "../../../net/client/client.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { RedisServer } from "../../../net/redis/redis_port.ts";
import { type Answer, encodeCommand, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { concatBytes, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";

/** The scenarios are a quarter of the real size: a value of this size stands for 1 MiB in the smallest budget. */
const UNIT = 256 * 1024;
const KEYS = Array.from({ length: 32 }, (_, i) => `k${i}`);
const text = (sizeBytes: number) => new Uint8Array(sizeBytes).fill(120);
const times = <T>(count: number, make: (index: number) => Promise<T>) =>
  Promise.all(Array.from({ length: count }, (_, index) => make(index)));
/** The length of each value in the replies. Other replies stay as they are. */
const lengths = (answers: readonly Answer[]) =>
  answers.flat().map((answer) => typeof answer === "string" && answer[0] === "x" ? answer.length : answer);
const encoded = (lines: readonly string[]) =>
  concatBytes(...lines.map((line) => encodeCommand(line.split(" "))));

interface Scenario {
  readonly cluster: Cluster;
  /** Connects to the Redis port of the first node. */
  connect(): Promise<RedisClient>;
  fill(keys: readonly string[], sizeBytes: number): Promise<void>;
  /** The budget of the first node. */
  readonly memory: MemoryBudget;
  peakBytes(): number;
}

async function scenario(run: (scenario: Scenario) => Promise<void>): Promise<void> {
  const budgets = new Set<MemoryBudget>();
  let peakBytes = 0;
  let memory: MemoryBudget | undefined;
  const measure = () => peakBytes = Math.max(peakBytes, memory?.status().usedBytes ?? 0);
  substituteMethod(MemoryBudget.prototype, "add", (add) =>
    function (this: MemoryBudget, account, sizeBytes) {
      add.call(this, account, sizeBytes);
      budgets.add(this);
      if (account.owner.port instanceof RedisServer) memory = this;
      // A reply counts twice while it moves from its hold to the output.
      if (sizeBytes > 0) queueMicrotask(measure);
    });
  try {
    const node = { resp: { port: PORT } };
    await using cluster = await Cluster.inProcess({ seed: 1, node });
    const { network } = cluster.simulation!.environment("redis");
    const clients: RedisClient[] = [];
    const connect = async () => {
      clients.push(
        await RedisClient.connect(network, { host: cluster.addresses[0]!.split(":")[0]!, port: PORT }),
      );
      return clients.at(-1)!;
    };
    await cluster.run(async () => {
      const first = await connect();
      await first.ask("PING");
      Object.assign(memory!, { maxBytes: 64 * UNIT, maxRequestBytes: 40 * UNIT });
      const fill = async (keys: readonly string[], sizeBytes: number) => {
        for (const key of keys) assertEquals(await first.pipeline([["SET", key, text(sizeBytes)]]), ["OK"]);
      };
      await run({ cluster, connect, fill, memory: memory!, peakBytes: () => peakBytes });
      assert(peakBytes <= memory!.maxBytes, `the clients have held ${peakBytes} bytes`);
      for (const client of clients) client.close();
      await cluster.sleep(2 * LIMITS.defaultDeadlineMs);
      for (const budget of budgets) {
        assertEquals([budget.status().usedBytes, budget.status().waiting], [0, 0]);
      }
    });
  } finally {
    removeSubstitutes();
  }
}

const READERS = {
  "pipelined GETs": KEYS.map((key) => `GET ${key}`),
  "one MGET": [`MGET ${KEYS.join(" ")}`],
  "pipelined GETEXs": KEYS.map((key) => `GETEX ${key}`),
  "a transaction": ["MULTI", ...KEYS.map((key) => `GET ${key}`), "EXEC"],
};

for (const [name, commands] of Object.entries(READERS)) {
  Deno.test(`clients that each read half the budget with ${name} all get their values, beside some that read nothing`, () =>
    scenario(async ({ connect, fill }) => {
      await fill(KEYS, UNIT);
      await times(2, async () => (await connect()).write(encoded(READERS["pipelined GETs"])));
      await times(5, async () => {
        const found = lengths(await (await connect()).pipeline(commands));
        assertEquals(found.slice(-KEYS.length), KEYS.map(() => UNIT));
      });
    }));
}

Deno.test("native clients that each read half the budget at one node all get their values", () =>
  scenario(async ({ cluster, fill, peakBytes }) => {
    await fill(KEYS, UNIT);
    await times(5, async (index) => {
      const environment = cluster.simulation!.environment(`native${index}`);
      await using client = await Client.connect(cluster.addresses[0]!, { environment, discover: false });
      await Promise.all(KEYS.map(async (key) => assertEquals((await client.get(key)).bytes()?.length, UNIT)));
    });
    assert(peakBytes() > 8 * UNIT);
  }));

Deno.test("clients that read no large replies stay within the budget, and others still read the same keys", () =>
  scenario(async ({ cluster, connect, fill, memory }) => {
    await fill(KEYS, UNIT);
    const other = await connect();
    await other.pipeline([["SADD", "set", text(10_000)]]);
    const amplified = [
      "SRANDMEMBER set -25", // these share a step, whose replies together must fit into one request
      "EVAL return(('x'):rep(7e5)) 0",
      "EVAL return(('x'):rep(7e5)) 1 k",
    ].map((line) => KEYS.map(() => line));
    const all = [...Object.values(READERS), ...amplified];
    await times(3 * all.length, async (i) => (await connect()).write(encoded(all[i % all.length]!)));
    await cluster.sleep(1_000);
    assertEquals(await other.pipeline(["SET small 1", "GET small", "EXISTS k0 k1"]), ["OK", "1", 2]);
    assertEquals([memory.status().waiting > 0, memory.status().refused], [true, 0]);
    assertEquals(lengths(await other.pipeline(["GET k0"])), [UNIT]);
  }));

Deno.test("many medium values count like a few large ones, even if their readers share the reads", () =>
  scenario(async ({ cluster, connect, fill, memory }) => {
    await fill(KEYS, 60_000);
    const command = encoded([`MGET ${Array(4).fill(KEYS).flat().join(" ")}`]);
    await times(100, async () => (await connect()).write(command));
    await cluster.sleep(1_000);
    assert(memory.status().waiting > 0);
  }));

Deno.test("a reply that can never fit is refused, but commands that keep no values succeed", () =>
  scenario(async ({ connect, fill }) => {
    const keys = KEYS.slice(0, 11);
    await fill(keys, 4 * UNIT);
    const client = await connect();
    assertMatch(
      String(await client.ask(`MGET ${keys.join(" ")}`)).slice(0, 200),
      /^-ERR .* need more than 10485760/,
    );
    const replies = await client.pipeline(["MULTI", ...keys.map((key) => `STRLEN ${key}`), "EXEC"]);
    assertEquals(replies.at(-1), keys.map(() => 4 * UNIT));
    // The second read of k0 begins last, but all later replies wait for it.
    const reads = ["k0", ...keys].map((key) => `GET ${key}`);
    assertEquals(lengths(await client.pipeline(reads)), reads.map(() => 4 * UNIT));
  }));

Deno.test("a change whose reply must first get its memory takes effect once", () =>
  scenario(async ({ connect, fill }) => {
    const client = await connect();
    for (const key of KEYS.slice(0, 6)) {
      await fill([key], UNIT);
      const replies = await client.pipeline([
        "MULTI",
        `APPEND ${key} x`,
        `GET ${key}`,
        "EXEC",
        `GETDEL ${key}`,
      ]);
      assertEquals(lengths(replies).slice(-3), [UNIT + 1, UNIT + 1, UNIT + 1]);
    }
  }));

Deno.test("large requests wait before their bodies are read, also within MULTI, and all succeed", () =>
  scenario(async ({ connect, memory }) => {
    const set = (key: string) => ["SET", key, text(4 * UNIT)];
    await times(16, async (i) => {
      const commands = i % 2 ? [set(`k${i}`)] : ["MULTI", set(`k${i}`), set(`k${i}`), "EXEC"];
      assertEquals((await (await connect()).pipeline(commands)).flat().at(-1), "OK");
    });
    assertEquals(memory.status().refused, 0);
  }));

Deno.test("a client that announces a large body and sends little is disconnected only once others wait", () =>
  scenario(async ({ cluster, connect, memory }) => {
    const slow = await connect();
    await slow.write(encodeUtf8(`*2\r\n$4\r\nECHO\r\n$${30 * UNIT}\r\n${"x".repeat(2_048)}`));
    await cluster.sleep(20_000);
    assertEquals([memory.status().usedBytes > 30 * UNIT, memory.status().refused], [true, 0]);
    const [reply] = await (await connect()).pipeline([["SET", "k", "v", text(24 * UNIT)]]);
    assertEquals(reply, "-ERR syntax error");
    await assertRejects(() => slow.read());
  }));

Deno.test("one message of 1 MB reaches 300 subscribers, and counts once", () =>
  scenario(async ({ connect, peakBytes }) => {
    const subscribers = await times(300, connect);
    await Promise.all(
      subscribers.map((subscriber, i) => subscriber.ask(i % 2 ? "SUBSCRIBE c" : `PSUBSCRIBE [c${i}]`)),
    );
    assertEquals(await (await connect()).pipeline([["PUBLISH", "c", text(1e6)]]), [300]);
    for (const subscriber of subscribers) assertEquals(lengths([await subscriber.read()]).at(-1), 1e6);
    assert(peakBytes() < 4e6, `${peakBytes()} bytes`);
  }));

Deno.test("a port that crashes gives back the bytes of its unanswered requests", () =>
  scenario(async ({ cluster, connect, memory }) => {
    cluster.simulation!.network.partition(["node1"], ["node2", "node3"]);
    for (const name of ["SET", "PUBLISH"]) {
      await (await connect()).write(encodeCommand([name, "k", text(UNIT)]));
    }
    await cluster.sleep(50);
    assert(memory.status().usedBytes > 2 * UNIT, `${memory.status().usedBytes} bytes`);
    let hasCrashed = false;
    substituteMethod(RedisServer.prototype, "sweep", (sweep) =>
      function (this: RedisServer) {
        if (hasCrashed || this.options.memory !== memory) return sweep.call(this);
        hasCrashed = true;
        throw new Error("planted");
      });
    await cluster.sleep(300);
    assertEquals(memory.status().usedBytes, 0);
  }));
