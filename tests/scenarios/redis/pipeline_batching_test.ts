/**
 * Tests the batching of pipelined commands for the same key into one atomic step (`net/redis/ordering/shared_step.ts`).
 * Each step must do only a bounded amount of work, so that it cannot block the node, and the replies must equal those
 * of the same commands in a transaction.
 */

import { Kv } from "../../../actors/kv/kv.ts";
import * as stepModule from "../../../net/redis/datatypes/step.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT, simulated } from "../../../net/redis/testing/simulated.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { onStage } from "../helpers/stage.ts";

const times = <T>(count: number, make: (index: number) => T) =>
  Array.from({ length: count }, (_, at) => make(at));

/** Returns a list that gets the work of each step, also of one that is stopped. */
function recordWork(): number[] {
  const works: number[] = [];
  substitute(stepModule, ({ runStep }) => ({
    runStep(space, calls, protocol) {
      const { workLeft } = space;
      try {
        return runStep(space, calls, protocol);
      } finally {
        works.push(workLeft - space.workLeft);
      }
    },
  }));
  return works;
}

const LIST = `RPUSH k ${times(5_000, String).join(" ")}`;
const LONG_SCRIPT = "EVAL for\ti=1,2e6\tdo\tend\treturn(redis.call('incr',KEYS[1])) 1 k";

/** The first command of each load creates the value. */
const LOADS = {
  PFADD: times(250, (n) => `PFADD k ${n}`),
  PFCOUNT: ["PFADD k a", ...times(250, () => "PFCOUNT k")],
  BITCOUNT: ["SETRANGE k 500000 x", ...times(40, (n) => `BITCOUNT k ${n} -1`)],
  LREM: [LIST, ...times(200, (n) => `LREM k 0 ${n}`)],
  SORT: [LIST, ...times(8, (n) => `SORT k LIMIT ${n} 1`)],
  "long scripts": ["SET k 0", ...times(5, () => LONG_SCRIPT)],
  "cheap and expensive commands": times(300, (n) => n % 60 === 59 ? LONG_SCRIPT : "INCR k"),
};

for (const nodes of [1, 3]) {
  for (const [name, commands] of Object.entries(LOADS)) {
    testWithSubstitutes(
      `in a cluster of ${nodes}, a pipeline of ${name} takes short steps, and gets the replies of a transaction`,
      () =>
        onStage({ nodes, node: { resp: { port: PORT } } }, async ({ world }) => {
          const { network } = world.environment("redis");
          const works = recordWork();
          // With three nodes, the leader is local once, and remote twice.
          for (let node = 1; node <= nodes; node++) {
            const client = await RedisClient.connect(network, { host: `node${node}.invalid`, port: PORT });
            const run = async (pipeline: readonly string[]) => {
              await client.pipeline(["DEL k", commands[0]!]);
              works.length = 0;
              const replies = await client.pipeline(pipeline);
              return { replies, maxWork: Math.max(...works) };
            };
            const alone = await run(commands.slice(-1));
            const shared = await run(commands.slice(1));
            const atomic = await run(["MULTI", ...commands.slice(1), "EXEC"]);
            const maxWork = LIMITS.sliceWork + 1.1 * alone.maxWork;
            assertEquals(shared.replies, atomic.replies.at(-1));
            assert(shared.maxWork <= maxWork, `a shared step has done ${shared.maxWork} units`);
            assert(atomic.maxWork > maxWork, `the transaction has done only ${atomic.maxWork} units`);
            client.close();
          }
        }),
    );
  }
}

testWithSubstitutes(
  "the port refuses the commands of a pipeline in slices",
  () =>
    simulated(1, async (connect, { simulation }) => {
      const client = await connect(0);
      const events: number[] = [];
      substituteMethod(Kv.prototype, "submit", (submit) =>
        function (this: Kv, user, request, reply) {
          events.push(simulation!.eventCount);
          simulation!.work(LIMITS.sliceMs / 10);
          submit.call(this, user, request, reply);
        });
      // The commands on the empty key gather behind the first one.
      const replies = await client.pipeline(times(200, () => ["INCR", ""]));
      assert(replies.every((reply) => String(reply).startsWith("-ERR")));
      const counts = Map.groupBy(events, (event) => event).values().map(({ length }) => length);
      const maxCount = Math.max(...counts);
      assert(maxCount <= 20, `${maxCount} refusals in one turn`);
    }),
);
