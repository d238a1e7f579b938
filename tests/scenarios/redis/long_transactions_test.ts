/**
 * Tests long `MULTI`/`EXEC` transactions that clients use to save round trips, and that a node runs as a series of
 * atomic steps. The steps must keep the required order, and the streamed replies must stay within the memory budget.
 * After a fault in the middle of a transaction, its reply must tell the client which commands have run. The nodes have
 * `resp.splitTransactions`, so that the tests can use INCR, which reveals a command that has run twice.
 */

import { Kv } from "../../../actors/kv/kv.ts";
import type { KvOutcome, KvRequest, Requester } from "../../../actors/kv/kv_request.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import type { RespOptions } from "../../../actors/node/options.ts";
import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";
import { MAX_KEYS } from "../../../net/redis/client/gather.ts";
import { type Answer, encodeCommand, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import type { Clock } from "../../../storage/env/environment.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { concatBytes, decodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { onStage, type Stage } from "../helpers/stage.ts";

const BUDGET_BYTES = 8 * 1024 * 1024;
const NOT_RUN = "-ERR not run, because another command of the transaction has failed";
const IN_DOUBT = /^-TIMEOUT .*may have taken effect/;

const times = <T>(length: number, make: (index: number) => T) => Array.from({ length }, (_, n) => make(n));
const increments = (count: number) => times(count, (n) => `INCR k${n}`);
const encoded = (lines: readonly string[]) =>
  concatBytes(...lines.map((line) => encodeCommand(line.split(" "))));

/** Watches the steps that write, and delays or fails them. */
class StepTap {
  /** For each key, the keys whose steps were running when its step began. */
  readonly begun = new Map<string, readonly string[]>();
  readonly running = new Set<string>();
  delayMsOf = (_key: string) => 0;
  /** The step of this key fails without reaching a leader. */
  failingKey = "";
  /** The step of this key throws, as after a bug. */
  throwingKey = "";

  constructor() {
    const tap = this.#begin.bind(this);
    substituteMethod(
      Kv.prototype,
      "submit",
      (submit) =>
        function (this: Kv, user, request: KvRequest, reply: Requester<KvOutcome>) {
          const { clock } = this.context.environment;
          const tapped = request.kind === "change" ? tap(decodeUtf8(request.key), reply, clock) : reply;
          if (tapped !== null) submit.call(this, user, request, tapped);
        },
    );
  }

  get maxRunning(): number {
    return 1 + Math.max(...this.begun.values().map(({ length }) => length));
  }

  #begin(key: string, reply: Requester<KvOutcome>, clock: Clock): Requester<KvOutcome> | null {
    if (key === this.throwingKey) throw new Error("a planted bug");
    this.begun.set(key, [...this.running]);
    this.running.add(key);
    const answer = async (outcome: KvOutcome) => {
      if (outcome.ok) await sleep(clock, this.delayMsOf(key));
      this.running.delete(key);
      reply.answer(outcome);
    };
    if (key !== this.failingKey) return { ...reply, answer };
    void answer(definiteFailure("quorum-unmet", "why"));
    return null;
  }
}

interface TransactionStage extends Stage {
  readonly client: RedisClient;
  readonly tap: StepTap;
  connect(node?: number): Promise<RedisClient>;
  /** How many lines of the log point to a client's timeout. */
  countWarnings(): number;
}

/** Defines a test whose clients must stay within the memory budget. */
function scenario(
  title: string,
  play: (stage: TransactionStage) => Promise<void>,
  { nodes = 3, requestsBytes = BUDGET_BYTES, ...resp }:
    & { nodes?: number; requestsBytes?: number }
    & Partial<RespOptions> = {},
): void {
  Deno.test(title, async () => {
    using _ = { [Symbol.dispose]: removeSubstitutes };
    let peakBytes = 0;
    substituteMethod(
      MemoryBudget.prototype,
      "add",
      (add) =>
        function (this: MemoryBudget, account, sizeBytes) {
          add.call(this, account, sizeBytes);
          // A reply counts twice while it moves from its hold to the output.
          if (sizeBytes < 0) peakBytes = Math.max(peakBytes, this.status().usedBytes);
        },
    );
    const messages: string[] = [];
    const countWarnings = () => messages.filter((text) => text.includes("timeout may be too short")).length;
    await onStage({
      nodes,
      node: { resp: { ...resp, port: PORT, splitTransactions: true }, logLevel: "warn" },
      internals: { tuning: { requestsBytes } },
      onLog: ({ message }) => messages.push(message),
    }, async (stage) => {
      const { network } = stage.world.environment("redis");
      const connect = (node = 0) =>
        RedisClient.connect(network, { host: `node${node + 1}.invalid`, port: PORT });
      await play({
        ...stage,
        client: await connect(),
        tap: new StepTap(),
        connect,
        countWarnings,
      });
    });
    assert(peakBytes <= requestsBytes, `the clients have held ${peakBytes} bytes`);
  });
}

/** Sends a transaction and the commands `behind` it, and reads the replies before that to EXEC. */
async function send(client: RedisClient, commands: readonly string[], ...behind: string[]): Promise<void> {
  await client.pipeline(["MULTI", ...commands]);
  await client.write(encoded(["EXEC", ...behind]));
}

async function execute(client: RedisClient, commands: readonly string[]): Promise<Answer[]> {
  await send(client, commands);
  return await client.read() as Answer[];
}

/** Asserts that the replies to {@link increments} tell the truth, and that none invites a retry. */
async function assertTruthful(replies: readonly Answer[], reader: RedisClient): Promise<void> {
  const values = await reader.pipeline(replies.map((_, n) => `GET k${n}`));
  replies.forEach((reply, n) => {
    if (reply === 1) assertEquals(values[n], "1");
    else if (reply === NOT_RUN) assertEquals(values[n], null);
    else assertMatch(String(reply), IN_DOUBT);
  });
}

// --- the order of the steps -----------------------------------------------------------------------------------

for (const nodes of [1, 3, 5]) {
  scenario(
    `steps with the same commands run side by side, except the last 32 (${nodes} nodes)`,
    async (stage) => {
      const { client, tap } = stage;
      for (
        const [count, maxRunning] of [[32, 1], [33, 1], [34, 2], [63, 31], [64, 32], [65, 32], [150, 32]]
      ) {
        tap.begun.clear();
        const keys = times(count!, (n) => `${count}:${n}`);
        const replies = await execute(client, keys.flatMap((key) => [`INCR ${key}`, `EXPIRE ${key} 60`]));
        assertEquals(replies, times(2 * count!, () => 1));
        assertEquals([[...tap.begun.keys()], tap.maxRunning], [keys, maxRunning]);
        for (const key of keys.slice(-MAX_KEYS)) assertEquals(tap.begun.get(key), []);
      }
    },
    { nodes },
  );
}

scenario("with resp.ordered, the steps of a long transaction run one by one", async ({ client, tap }) => {
  assertEquals(await execute(client, increments(100)), times(100, () => 1));
  assertEquals(tap.maxRunning, 1);
}, { ordered: true });

scenario("the last steps of each part wait for all earlier ones, however slow", async ({ client, tap }) => {
  tap.delayMsOf = (key) => key.endsWith("0") ? 300 : 0;
  const part = (name: string) => [...times(100, (n) => `SET ${name}${n} 1`), `SET ${name}-ready 1`];
  await execute(client, [...part("a"), "DBSIZE", ...part("b")]);
  assertEquals([tap.begun.get("a-ready"), tap.begun.get("b-ready"), tap.maxRunning], [[], [], MAX_KEYS]);
});

scenario("no delete of a long transaction passes an earlier write", async ({ client, tap }) => {
  tap.delayMsOf = (key) => key.startsWith("new") ? 20 : 0;
  for (const width of [1, 2, 40]) {
    tap.begun.clear();
    const block = (at: number) =>
      ["SET new:# 1", "DEL old:#"].flatMap((text) => times(width, (n) => text.replace("#", `${at}.${n}`)));
    const commands = times(80 / width, block).flat();
    await execute(client, commands);
    assertEquals([...tap.begun.keys()], commands.map((command) => command.split(" ")[1]));
    for (const [key, running] of tap.begun) assert(running.every((other) => other[0] === key[0]), key);
  }
});

scenario("a shared index is one step, after those of the other keys", async ({ client, tap }) => {
  const commands = times(100, (n) => [`HSET d${n} f 1`, `SADD index ${n}`]).flat();
  await send(client, commands);
  assertEquals([await client.readLine(), await client.read()], ["*200", 1]);
  assert(!tap.begun.has("index"));
  assertEquals(await Array.fromAsync({ length: 199 }, () => client.read()), times(199, () => 1));
  assertEquals([[...tap.begun].at(-1), tap.maxRunning], [["index", []], MAX_KEYS]);
});

// --- the streamed reply ---------------------------------------------------------------------------------------

const LONG_TRANSACTIONS = {
  "10 keys": increments(10),
  "31 keys": increments(31),
  "32 keys": increments(32),
  "33 keys": increments(33),
  "a batch": increments(200),
  "a batch and a PUBLISH": [...increments(200), "PUBLISH c m"],
  "a few MSETs": times(4, (at) => `MSET ${times(50, (n) => `k${at}.${n} 1`).join(" ")}`),
  "many COPYs between two keys": ["SET a 1", ...times(40, () => "COPY a b REPLACE")],
};

for (const [name, commands] of Object.entries(LONG_TRANSACTIONS)) {
  scenario(`replies arrive while EXEC runs, between those of its neighbours: ${name}`, async (stage) => {
    const { client, tap, world } = stage;
    const { clock } = world.environment("redis");
    tap.delayMsOf = (key) => key === "before" ? 2_000 : 500;
    await client.write(encoded(["INCRBY before 7", "MULTI", ...commands, "EXEC", "ECHO behind"]));
    const earlier = await Array.fromAsync({ length: 2 + commands.length }, () => client.read());
    assertEquals(earlier, [7, "OK", ...commands.map(() => "QUEUED")]);
    let heardAt = clock.now();
    assertEquals(await client.readLine(), `*${commands.length}`);
    for (const _ of commands) {
      assertMatch(String(await client.read()), /^(0|1|OK)$/);
      assert(clock.now() - heardAt < 2_000, "the client has heard nothing for too long");
      heardAt = clock.now();
    }
    assertEquals([await client.read(), stage.countWarnings()], ["behind", 0]);
  });
}

scenario(
  "no message comes between the elements of a subscriber's EXEC",
  async ({ client, connect, tap, until }) => {
    await client.pipeline(["HELLO 3", "SUBSCRIBE c"]);
    tap.delayMsOf = () => 100;
    await send(client, increments(100));
    await until(() => tap.begun.size > 70);
    await (await connect()).ask("PUBLISH c m");
    assertEquals([await client.read(), await client.read()], [["message", "c", "m"], times(100, () => 1)]);
  },
);

scenario("slow transactions that run side by side do not mix their replies", async ({ client, tap }) => {
  tap.delayMsOf = (key) => ({ a: 900, b: 300, c: 1_100 })[key[0]!]!;
  const transaction = (
    name: string,
    by: number,
  ) => ["MULTI", ...times(5, (n) => `INCRBY ${name}${n} ${by}`), "EXEC"];
  const replies = await client.pipeline(["a", "b", "c", "a"].flatMap(transaction));
  assertEquals(replies.filter(Array.isArray), times(4, (by) => times(5, () => by)));
  assertEquals(tap.maxRunning, 3);
}, { ordered: false });

scenario("an ordinary batch does not wait for the memory of two huge ones", async (stage) => {
  stage.tap.delayMsOf = (key) => key.startsWith("huge") ? 500 : 0;
  const huge = ["MULTI", ...times(200, (n) => `SET huge${n} ${"x".repeat(20_000)}`), "EXEC"];
  const ends = times(2, async () => (await stage.connect()).pipeline(huge));
  await stage.sleep(500);
  assertEquals(await execute(stage.client, increments(700)), times(700, () => 1));
  assert(!stage.tap.begun.has("huge199"));
  await Promise.all(ends);
}, { nodes: 1 });

// --- faults ---------------------------------------------------------------------------------------------------

scenario(
  "a long EXEC fails as a whole if its first step fails, and no other has run",
  async ({ client, tap }) => {
    tap.failingKey = "first";
    await send(client, ["SET first 1", ...increments(100)]);
    assertEquals([await client.read(), tap.begun.size], ["-CLUSTERDOWN why", 1]);
  },
);

for (const failing of [0, 1, 100, 167, 168, 199]) {
  scenario(`after step ${failing} of 200 has failed, no further step begins`, async ({ client, tap }) => {
    tap.failingKey = `k${failing}`;
    const replies = await execute(client, increments(200));
    assertMatch(String(replies[failing]), IN_DOUBT);
    assertEquals([replies.length, tap.begun.size], [200, Math.max(MAX_KEYS, failing + 1)]);
    await assertTruthful(replies, client);
  });
}

scenario("a short EXEC streams only after half a second", async ({ client, tap }) => {
  for (const [firstMs, isStreamed] of [[400, false], [600, true]] as const) {
    tap.delayMsOf = (key) => key === "first" ? firstMs : 1_000;
    await send(client, ["SET first 1", "SET last 1"]);
    assertEquals([await client.readLine(), tap.running.has("last")], ["*2", isStreamed]);
    assertEquals([await client.read(), await client.read()], ["OK", "OK"]);
  }
});

scenario(
  "a step with too much work is rejected, and its error says that others have run",
  async ({ client }) => {
    const replies = await execute(client, ["SET a 1", ...times(2_000, (n) => `PFADD h ${n}`)]);
    assertMatch(String(replies[1]), /too much work.*other parts of the transaction have run/);
    assertEquals(await client.pipeline(["GET a", "EXISTS h"]), ["1", 0]);
  },
);

scenario("a bug in the middle of a streamed reply closes the connection", async ({ client, tap }) => {
  tap.throwingKey = "k99";
  await assertRejects(() => execute(client, increments(100)));
});

scenario("a stall in the middle of EXEC stops it, and all elements arrive", async (stage) => {
  const { client, tap, world } = stage;
  tap.delayMsOf = () => 200;
  await send(client, increments(400), "INCR behind");
  await stage.until(() => tap.begun.size > 100);
  world.pauseNode("node1");
  const begunCount = tap.begun.size;
  await stage.sleep(10_000);
  world.resumeNode("node1");
  const replies = await client.read() as Answer[];
  assertEquals([replies[0], replies[399], tap.begun.size], [1, NOT_RUN, begunCount]);
  await assertRejects(() => client.read(), Error, "closed");
  await assertTruthful(replies, await stage.connect(1));
});

for (const delayMs of [20, 200, 1_000]) {
  scenario(
    `a shutdown in the middle of EXEC leaves no element out (steps of ${delayMs} ms)`,
    async (stage) => {
      const { client, tap } = stage;
      tap.delayMsOf = () => delayMs;
      await send(client, increments(400));
      await stage.until(() => tap.begun.size > 40);
      const stopped = stage.cluster.stop(0);
      const replies = await client.read() as Answer[];
      await stopped;
      assertEquals([replies.length, replies[0]], [400, 1]);
      await assertTruthful(replies, await stage.connect(1));
    },
  );
}

for (const behind of [[], ["INCR behind"]]) {
  for (const [when, firstMs] of [["in its middle", 300], ["before its first reply", 5_500]] as const) {
    scenario(
      `EXEC stops if its client leaves ${when}, with ${behind.length} commands behind it`,
      async (stage) => {
        const { client, tap, sleep } = stage;
        tap.delayMsOf = (key) => key === "first" ? firstMs : 300;
        await send(client, ["SET first 1", ...increments(2_000)], ...behind);
        await sleep(1_000);
        client.close();
        await sleep(6_000);
        const begunCount = tap.begun.size;
        await sleep(20_000);
        assertEquals([tap.begun.size, stage.countWarnings()], [begunCount, 1]);
        assert(begunCount < 2_000);
      },
    );
  }
}

// With the small budget, EXEC waits for memory. With the large one, it stops at the limit of unread replies.
for (const [sizeBytes, budgets] of [[3_000, 1], [20_000, 12], [200_000, 1]] as const) {
  scenario(`EXEC waits while its client leaves replies of ${sizeBytes} bytes unread`, async (stage) => {
    const { client, tap } = stage;
    const value = "x".repeat(sizeBytes);
    const keys = times(Math.ceil(1.2 * BUDGET_BYTES / sizeBytes), (n) => `k${n}`);
    await client.pipeline(keys.map((key) => `SET ${key} ${value}`));
    await send(client, [...keys.map((key) => `GET ${key}`), "INCR last"]);
    await stage.sleep(20_000);
    assert(!tap.begun.has("last"));
    assertEquals(await (await stage.connect()).ask("INCR other"), 1);
    const replies = await client.read() as Answer[];
    assertEquals(replies.filter((reply) => reply !== value).slice(0, 2), [1]);
  }, { nodes: 1, requestsBytes: budgets * BUDGET_BYTES });
}

// --- the warning about a client that has left -----------------------------------------------------------------

const ABANDONED_WORK = {
  "a pipeline": increments(2_000),
  "an MSET": [`MSET ${times(2_000, (n) => `k${n} 1`).join(" ")}`],
  "a flush": ["FLUSHALL"],
};

for (const [name, commands] of Object.entries(ABANDONED_WORK)) {
  for (const cluster of [false, true]) {
    scenario(
      `a client that leaves ${name} three times causes one warning (Cluster mode: ${cluster})`,
      async (stage) => {
        await stage.client.pipeline(increments(400));
        stage.tap.delayMsOf = () => 1_000;
        for (let attempt = 0; attempt < 3; attempt++) {
          const client = await stage.connect();
          await client.write(encoded(commands));
          await stage.sleep(1_500);
          client.close();
        }
        await stage.sleep(15_000);
        assertEquals(stage.countWarnings(), 1);
      },
      { nodes: 1, cluster },
    );
  }
}

scenario(
  "a client that sends its work and leaves at once causes no warning if all of it runs",
  async (stage) => {
    await send(stage.client, increments(100));
    stage.client.close();
    await stage.sleep(10_000);
    assertEquals([stage.tap.begun.size, stage.countWarnings()], [100, 0]);
  },
);
