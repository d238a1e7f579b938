/**
 * Tests that CPU-intensive Redis commands do not starve other clients. A node must interleave long work with small
 * commands, so that a `PING` waits for at most one atomic step or a few time slices.
 */

import * as stepModule from "../../../net/redis/datatypes/step.ts";
import * as bytesModule from "../../../storage/util/bytes.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { ReplyOutput } from "../../../net/redis/protocol/output.ts";
import type { Answer } from "../../../net/redis/testing/redis_client.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";

const STEP_MS = 250;

/** A command whose last word is `30ms` needs the work of 30 ms, and takes that much simulated time. */
function letStepsTakeTime({ simulation }: Cluster): void {
  substitute(stepModule, ({ runStep }) => ({
    runStep(space, calls, protocol) {
      for (const words of calls) {
        const work = Number(/^(\d+)ms$/.exec(decodeLatin1(words.at(-1)!))?.[1] ?? 0) / STEP_MS *
          LIMITS.stepWork;
        simulation!.work(Math.min(work, space.workLeft) / LIMITS.stepWork * STEP_MS);
        space.spend(work);
      }
      return runStep(space, calls, protocol);
    },
  }));
}

const times = <T>(count: number, make: (index: number) => T) =>
  Array.from({ length: count }, (_, at) => make(at));

/** Sends each pipeline on its own connection. Meanwhile other clients send small commands, which must succeed. */
async function beside(pipelines: readonly string[][]) {
  const seen = { pingMs: 0, commandMs: 0, replies: [] as Answer[] };
  await simulated(1, async (connect, cluster) => {
    const { clock } = cluster.simulation!.environment("harness");
    await sleep(clock, 2_000);
    letStepsTakeTime(cluster);
    let isOver = false;
    const repeat = async (
      node: number,
      figure: "pingMs" | "commandMs",
      commandOf: (round: number) => string,
    ) => {
      const client = await connect(node);
      for (let round = 0; !isOver; round++) {
        const begunAt = clock.now();
        const reply = await client.ask(commandOf(round));
        assert(!String(reply).startsWith("-"), `${commandOf(round)}: ${reply}`);
        seen[figure] = Math.max(seen[figure], clock.now() - begunAt);
        await sleep(clock, 50);
      }
    };
    const load = async () => {
      seen.replies =
        (await Promise.all(pipelines.map(async (pipeline) => (await connect(0)).pipeline(pipeline))))
          .flat();
      isOver = true;
    };
    await Promise.all([
      ...times(3, (node) => repeat(node, "pingMs", () => "PING")),
      ...times(3, (node) => repeat(node, "commandMs", (round) => `HINCRBY k${round % 8} small 1`)),
      repeat(0, "commandMs", () => "HGET k0 small"),
      load(),
    ]);
  });
  return seen;
}

const LONG_STEPS = {
  "16 clients read one key": times(16, () => ["HEXISTS k0 240ms"]),
  "one client reads 16 keys": [times(16, (at) => `HEXISTS k${at} 240ms`)],
  "16 clients write one key": times(16, () => ["HSET k0 f 240ms"]),
  "16 clients write without an end": times(16, (at) => times(2, () => `HSET k${at} f 9999ms`)),
  "one client writes 48 keys": [times(48, (at) => `HSET k${at} f 240ms`)],
};

for (const [load, pipelines] of Object.entries(LONG_STEPS)) {
  testWithSubstitutes(
    `if ${load} in long steps, a PING waits for one step, and no small command fails`,
    async () => {
      const { pingMs, commandMs, replies } = await beside(pipelines);
      assert(pingMs < 1.2 * STEP_MS && commandMs < 4 * STEP_MS, `${pingMs} and ${commandMs} ms`);
      // If a write follows in the pipeline, TRYAGAIN becomes ERR.
      const isDefinite = (reply: Answer) =>
        /^(\d|-TRYAGAIN .*|-ERR .*(nothing was changed|too many large requests).*)$/.test(String(reply));
      assertEquals(replies.filter((reply) => !isDefinite(reply)), []);
    },
  );
}

const SHORT_STEPS = {
  "a pipeline of reads": times(500, (at) => `HEXISTS k${at} 2ms`),
  "a pipeline of writes": times(500, (at) => `HSET k${at} f 2ms`),
  "a pipeline of scripts without keys": times(500, () => "EVAL return(1) 0 2ms"),
};

for (const [load, pipeline] of Object.entries(SHORT_STEPS)) {
  testWithSubstitutes(`during ${load} that take 2 ms each, a PING waits for a few slices`, async () => {
    const { pingMs, commandMs, replies } = await beside([pipeline]);
    // Each of two slices may overrun by eight messages, because they share one reading of the clock.
    const hopMs = 2 * (LIMITS.sliceMs + 8 * 2);
    // Writes load all three nodes, so a small write may wait as long as a PING at each of its hops.
    const maxCommandMs = pipeline[0]!.startsWith("HSET") ? 8 * hopMs : STEP_MS;
    assert(pingMs < hopMs && commandMs < maxCommandMs, `${pingMs} and ${commandMs} ms`);
    assertEquals(replies.flat().filter((reply) => String(reply).startsWith("-")), []);
  });
}

testWithSubstitutes(
  "a long step takes effect once, and passes the waiting steps of another client",
  () =>
    simulated(2, async (connect, cluster) => {
      const { clock } = cluster.simulation!.environment("harness");
      letStepsTakeTime(cluster);
      const flood = (await connect(0)).pipeline(times(96, (at) => `HSET k${at} f 240ms`));
      const client = await connect(1);
      await sleep(clock, 100);
      for (let round = 1; round <= 4; round++) {
        const begunAt = clock.now();
        assertEquals(await client.ask("RPUSH list 30ms"), round);
        assert(clock.now() - begunAt < 6 * STEP_MS, `${clock.now() - begunAt} ms`);
      }
      await flood;
    }),
);

testWithSubstitutes(
  "a coordinator that crashes gives its permits for long work back",
  () =>
    simulated(3, async (connect, cluster) => {
      const { clock } = cluster.simulation!.environment("harness");
      letStepsTakeTime(cluster);
      const flood = (await connect(0)).pipeline(times(32, (at) => `HSET k${at} f 240ms`));
      await sleep(clock, 700);
      cluster.node(0).crash("coordinator");
      await flood;
      assertEquals(await (await connect(0)).ask("HEXISTS k0 30ms"), 0);
    }),
);

testWithSubstitutes(
  "an MSET of very many words finds its repeated keys in slices, and writes their last values",
  () =>
    simulated(4, async (connect, { simulation }) => {
      const events: number[] = [];
      substitute(bytesModule, ({ decodeLatin1 }) => ({
        decodeLatin1(bytes) {
          const text = decodeLatin1(bytes);
          if (!text.startsWith("many")) return text;
          events.push(simulation!.eventCount);
          simulation!.work(0.005);
          return text;
        },
      }));
      const client = await connect(0);
      const mset = `MSET ${times(10_000, (at) => `many${at % 2} ${at}`).join(" ")}`;
      assertEquals(await client.pipeline([mset, "GET many1"]), ["OK", "9999"]);
      assert(Map.groupBy(events, (event) => event).values().every(({ length }) => length < 5_000));
    }),
);

testWithSubstitutes(
  "during slow writes to many subscribers, a PING waits for a few slices, and messages keep their order",
  async () => {
    await simulated(1, async (connect, { simulation }) => {
      const { clock } = simulation!.environment("harness");
      const [publisher, other, ...subscribers] = await Promise.all(times(152, () => connect(0)));
      await Promise.all(subscribers.map((subscriber) => subscriber.ask("SUBSCRIBE c")));
      substituteMethod(ReplyOutput.prototype, "take", (take) =>
        function (this: ReplyOutput) {
          if (this.sharedBytes > 0) simulation!.work(2);
          return take.call(this);
        });
      const counts = publisher!.pipeline(times(100, (at) => `PUBLISH c ${at}`));
      for (let round = 0; round < 30; round++) {
        const begunAt = clock.now();
        await other!.ask("PING");
        assert(clock.now() - begunAt < 100, `a PING took ${clock.now() - begunAt} ms`);
      }
      assertEquals(await counts, times(100, () => 150));
      for (const subscriber of subscribers) {
        for (let at = 0; at < 100; at++) assertEquals(await subscriber.read(), ["message", "c", `${at}`]);
      }
    });
  },
);
