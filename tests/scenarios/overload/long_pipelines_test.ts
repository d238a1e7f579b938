/**
 * Redis clients send a whole pipeline before they read any reply, as redis-py does. The node must neither deadlock with
 * such a client nor exceed its memory budget: it either completes the pipeline, or fails the commands that have not
 * run.
 */

import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";
import type { RespOptions } from "../../../actors/node/options.ts";
import { Terms } from "../../../actors/replica_store/terms.ts";
import { type Answer, encodeCommand, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { concatBytes, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { onStage, type Stage } from "../helpers/stage.ts";

const MIB = 1024 * 1024;
const VALUE = "x".repeat(20_000);
const SPLIT = /^-ERR this command has not run.*split the pipeline/;
/** With the first budget, a session stops at its limit of unread replies. With the second, it waits for memory. */
const BUDGETS = { "for its client": 32 * MIB, "for memory": 8 * MIB };

interface Scenario extends Stage {
  connect(): Promise<RedisClient>;
  readonly warnings: readonly string[];
}

/** Defines a test with one node, whose clients must stay within the budget, and leave it empty. */
function scenario(
  title: string,
  requestsBytes: number,
  play: (scenario: Scenario) => Promise<void>,
  resp: Partial<RespOptions> = {},
): void {
  testWithSubstitutes(title, async () => {
    let measure = () => 0;
    let peakBytes = 0;
    substituteMethod(
      MemoryBudget.prototype,
      "add",
      (add) =>
        function (this: MemoryBudget, account, sizeBytes) {
          add.call(this, account, sizeBytes);
          measure = () => this.status().usedBytes;
          // A reply counts twice while it moves from its hold to the output.
          if (sizeBytes < 0) peakBytes = Math.max(peakBytes, measure());
        },
    );
    const warnings: string[] = [];
    await onStage({
      nodes: 1,
      node: { resp: { ...resp, port: PORT }, logLevel: "warn" },
      internals: { tuning: { requestsBytes } },
      onLog: ({ message }) => warnings.push(message),
    }, async (stage) => {
      const clients: RedisClient[] = [];
      const connect = async () => {
        const { network } = stage.world.environment("redis");
        const client = await RedisClient.connect(network, { host: "node1.invalid", port: PORT });
        clients.push(client);
        return client;
      };
      await play({ ...stage, connect, warnings });
      assert(peakBytes <= requestsBytes, `the clients have held ${peakBytes} bytes`);
      for (const client of clients) client.close();
      await stage.until(() => measure() === 0);
    });
  });
}

const times = <T>(length: number, make: (index: number) => T) => Array.from({ length }, (_, n) => make(n));
const pairs = (count: number) => times(count, (n) => [`SET k${n} ${VALUE}`, `GET k${n}`]).flat();
const encoded = (lines: readonly string[]) =>
  concatBytes(...lines.map((line) => encodeCommand(line.split(" "))));
const isRight = (answer: Answer, index: number) => answer === (index % 2 === 0 ? "OK" : VALUE);

for (const [cause, requestsBytes] of Object.entries(BUDGETS)) {
  const fittingPairs = Math.floor(0.4 * requestsBytes / VALUE.length);

  scenario(
    `a pipeline that waits ${cause} is read ahead, and succeeds`,
    requestsBytes,
    async ({ connect }) => {
      const client = await connect();
      for (let round = 0; round < 2; round++) {
        assert((await client.pipeline(pairs(fittingPairs))).every(isRight));
      }
    },
  );

  scenario(
    `a pipeline that waits ${cause} and outgrows the memory gets an error for each command that has not run`,
    requestsBytes,
    async ({ connect, warnings }) => {
      const client = await connect();
      const commands = ["INCR n", ...pairs(2 * fittingPairs), "SELECT 1", "INCR n"];
      const [, ...answers] = await client.pipeline(commands);
      const runCount = answers.findIndex((answer, index) => !isRight(answer, index));
      assert(runCount > 0);
      for (const answer of answers.slice(runCount)) assertMatch(String(answer), SPLIT);
      await assertRejects(() => client.read(), Error, "closed");
      assertEquals(
        await (await connect()).pipeline(["GET n", "DBSIZE", "SELECT 1", "DBSIZE"]),
        ["1", 1 + Math.ceil(runCount / 2), "OK", 0],
      );
      assertEquals(warnings.filter((message) => message.includes("long pipeline")).length, 1);
    },
  );
}

scenario(
  "the last commands of a refused pipeline get errors, even if they arrive late",
  8 * MIB,
  async ({ connect, sleep }) => {
    const client = await connect();
    await client.write(encoded(pairs(400)));
    const sendRest = async () => {
      for (let count = 0; count < 25; count++) {
        await sleep(200);
        await client.write(encoded(["INCR n"]));
      }
    };
    const [answers] = await Promise.all([Array.fromAsync({ length: 825 }, () => client.read()), sendRest()]);
    for (const answer of answers.slice(800)) assertMatch(String(answer), SPLIT);
    // A pool must see that the connection is closed before it uses it again.
    await assertRejects(() => Promise.race([client.read(), sleep(50)]), Error, "closed");
  },
);

for (const [kind, text] of Object.entries({ commands: "INCR n\r\n", garbage: "*x\r\n" })) {
  scenario(
    `a client that keeps sending ${kind} after a refused pipeline is disconnected`,
    8 * MIB,
    async ({ connect, sleep }) => {
      const client = await connect();
      await client.write(encoded(pairs(400)));
      let isClosed = false;
      Array.fromAsync({ length: 1_000 }, () => client.read()).catch(() => isClosed = true);
      for (let count = 0; !isClosed; count++) {
        assert(count < 150, "the connection is still open");
        await client.write(encodeUtf8(text));
        await sleep(100);
      }
      assertEquals(await (await connect()).ask("GET n"), null);
    },
  );
}

scenario("a pipeline of SETs may have more bytes than the memory", 4 * MIB, async ({ connect }) => {
  const answers = await (await connect()).pipeline(times(500, (n) => `SET k${n} ${VALUE}`));
  assertEquals(new Set(answers), new Set(["OK"]));
});

scenario(
  "a client that never reads loses its input to one that needs the memory",
  48 * MIB,
  async ({ connect, sleep }) => {
    await (await connect()).write(encoded(pairs(900)));
    await sleep(3_000);
    assert((await (await connect()).pipeline(pairs(900))).every(isRight));
  },
);

scenario(
  "a client that reads late gets all replies, if the memory is not full",
  32 * MIB,
  async ({ connect, sleep }) => {
    const client = await connect();
    await client.write(encoded(pairs(300)));
    await sleep(20_000);
    for (let index = 0; index < 600; index++) assert(isRight(await client.read(), index));
  },
);

scenario(
  "input that was read ahead does not run after a stall, if its client has left",
  32 * MIB,
  async ({ connect, world, sleep }) => {
    const client = await connect();
    await client.write(encoded([...pairs(300), "SET late old"]));
    world.pauseNode("node1");
    await sleep(3_000);
    client.close();
    world.resumeNode("node1");
    await sleep(1_000);
    assertEquals(await (await connect()).ask("GET late"), null);
  },
);

scenario(
  "a pipeline goes on if the socket takes only some of the unread replies",
  64 * MIB,
  async ({ connect, sleep }) => {
    const client = await connect();
    await client.ask(`SET large ${"x".repeat(500_000)}`);
    const sent = client.write(encoded([...times(30, () => "GET large"), ...pairs(100)]));
    await sleep(50);
    for (let count = 0; count < 4; count++) await client.read(); // a real socket's buffer grows by itself
    await sent;
    for (let count = 4; count < 30; count++) await client.read();
    for (let index = 0; index < 200; index++) assert(isRight(await client.read(), index));
  },
);

scenario(
  "QUIT in the middle of a pipeline does not leave both sides waiting",
  32 * MIB,
  async ({ connect }) => {
    const client = await connect();
    await client.write(encoded([...pairs(50), "QUIT", ...pairs(50)]));
    for (let index = 0; index <= 100; index++) assert(isRight(await client.read(), index));
  },
);

scenario("a node with many such clients serves others", 16 * MIB, async ({ connect, sleep }) => {
  const commands = pairs(500);
  let isLoaded = true;
  const loads = times(10, async () => (await connect()).pipeline(commands));
  void Promise.allSettled(loads).then(() => isLoaded = false);
  const other = await connect();
  for (let count = 1; isLoaded; count++) {
    assertEquals(await other.ask("INCR n"), count);
    assert(count < 600, "the pipelines hang");
    await sleep(100);
  }
});

// The INCR divides the HSETs into two runs. By default, the last commands of each run are a transaction.
for (
  const [keyCount, maxRewrites, resp] of [
    [1, 20, {}],
    [3, 80, {}],
    [3, 60, {
      ordered: false,
    }],
  ] as const
) {
  scenario(
    `6,000 pipelined HSETs of ${keyCount} keys need at most ${maxRewrites} rewrites`,
    32 * MIB,
    async ({ connect, world }) => {
      let rewrites = 0;
      substituteMethod(Terms.prototype, "createChange", (create) =>
        function (this: Terms, request) {
          rewrites++;
          return create.call(this, request);
        });
      Object.assign(world.disk("node1").faults, { syncMinMs: 5, syncMaxMs: 5 });
      const client = await connect();
      const commands = times(6_000, (n) => `HSET h${n % keyCount} f${n} v`).with(3_000, "INCR h0");
      const answers = await client.pipeline(commands);
      assertMatch(String(answers.splice(3_000, 1)), /^-WRONGTYPE/);
      assertEquals(new Set(answers), new Set([1]));
      assertEquals(await client.ask("HLEN h0"), 6_000 / keyCount - 1);
      assert(rewrites <= maxRewrites, `${rewrites} rewrites`);
    },
    resp,
  );
}

for (const command of ["GETEX k", "GETRANGE k 0 -1"]) {
  scenario(`the replies to many ${command} may exceed the memory together`, 8 * MIB, async ({ connect }) => {
    const client = await connect();
    await client.ask(`SET k ${VALUE}`);
    assertEquals(new Set(await client.pipeline(times(1_500, () => command))), new Set([VALUE]));
  });
}

scenario("a command that makes a list too large fails alone in its step", 64 * MIB, async ({ connect }) => {
  const client = await connect();
  await client.ask(`RPUSH l ${"x".repeat(8 * MIB - 10_000)}`);
  const answers = await client.pipeline(["RPUSH l a", "RPUSH l b", `RPUSH l ${VALUE}`, "RPUSH l c"]);
  assertMatch(String(answers.splice(2, 1)), /^-ERR the list would have/);
  assertEquals(answers, [2, 3, 4]);
});
