/**
 * While every store throttles its writes, neither contention for a shared key nor a graceful restart may fail a call.
 * The stores use the real throttle, but with a fixed pressure, so that each test covers the whole range of delays.
 * `bulk_load_sweep_test.ts` tests throttling with real backlogs.
 */

import { DRAIN_MS } from "../../../actors/calls/timeouts.ts";
import { type Answer, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { WriteThrottle } from "../../../storage/engine/throttle.ts";
import { openEngine } from "../../../storage/open.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { ClusterInternals } from "../../sim/small_nodes.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";

/** At these pressures, a store delays each write by about 0.4 s, 1.1 s and the maximum of 1.75 s. */
const PRESSURES = [0.7, 0.9, 1];
/** The pipeline length of each Redis client during a restart. The longest pipelines outlast the shutdown. */
const PIPELINE_DEPTHS = [100, 1, 1, 4, 4, 4, 1, 1, 1, 1, 1, 4];

interface ThrottledStage extends Stage {
  connect(index: number): Promise<RedisClient>;
  now(): number;
}

function onThrottledStage(
  nodes: number,
  pressure: number,
  play: (stage: ThrottledStage) => Promise<void>,
): Promise<void> {
  let currentPressure = 0;
  // With only one recent byte, every write has the full weight of a bulk load.
  const backlog = { recentBytes: 1, pressure: () => currentPressure, roomBytes: () => Infinity };
  const internals: ClusterInternals = {
    async openEngine(name, options, store) {
      const engine = await openEngine(name, options);
      const throttle = new WriteThrottle(options.clock, backlog);
      const write: Engine["write"] = (changes) => {
        throttle.admit(changes);
        return engine.write(changes);
      };
      return store === "data" ? withChanges(engine, { write }) : engine;
    },
  };
  return onStage({ nodes, internals, node: { resp: { port: PORT } } }, async (stage) => {
    const { network, clock } = stage.world.environment("redis");
    const connect = (index: number) =>
      RedisClient.connect(network, { host: `${nodeName(index)}.invalid`, port: PORT });
    await stage.sleep(3_000);
    currentPressure = pressure;
    await play({ ...stage, connect, now: () => clock.now() });
  });
}

/** Runs `count` clients at once. They start at different times, so that their calls are out of step. */
async function runClients(
  { sleep }: Stage,
  count: number,
  run: (client: number) => Promise<void>,
): Promise<void> {
  await Promise.all(Array.from({ length: count }, async (_, client) => {
    await sleep(130 * client);
    await run(client);
  }));
}

for (const pressure of PRESSURES) {
  for (const nodes of [1, 3, 5]) {
    const setting = `${nodes} nodes, pressure ${pressure}`;

    Deno.test(`${setting}: every INCR of a shared key succeeds, and counts once`, () =>
      onThrottledStage(nodes, pressure, async (stage) => {
        await runClients(stage, 8, async (client) => {
          const redis = await stage.connect(client % nodes);
          for (let n = 0; n < 5; n++) {
            const answer = await redis.ask("INCR shared");
            assert(typeof answer === "number", `${answer}`);
          }
        });
        assertEquals(await (await stage.connect(0)).ask("GET shared"), "40");
      }));

    Deno.test(`${setting}: plain writes of a shared key neither fail nor become sloppy`, () =>
      onThrottledStage(nodes, pressure, (stage) =>
        runClients(stage, 8, async (client) => {
          const native = await stage.cluster.connect({ to: [client % nodes] });
          for (let n = 0; n < 5; n++) assertEquals((await native.set("shared", n)).sloppy, false);
        })));

    Deno.test(`${setting}: every overwrite of a client's own key is throttled`, () =>
      onThrottledStage(nodes, pressure, async ({ connect, now }) => {
        const redis = await connect(0);
        for (let n = 0; n < 5; n++) {
          const sentAt = now();
          assertEquals(await redis.ask(`SET own ${n}`), "OK");
          assert(now() - sentAt >= 400, `write ${n} took only ${now() - sentAt} ms`);
        }
      }));
  }
}

/**
 * Keeps incrementing `depth` keys in one pipeline, and checks that each increment counts exactly once. If the node
 * closes the connection, the unanswered commands are sent to the next node, as ioredis would do.
 */
async function incrementUntil(
  { connect }: ThrottledStage,
  isOver: () => boolean,
  { node, name, depth }: { node: number; name: string; depth: number },
): Promise<void> {
  let redis = await connect(node);
  for (let count = 1; !isOver(); count++) {
    const commands = Array.from({ length: depth }, (_, key) => `INCR ${name}:${key}\r\n`);
    const answers: Answer[] = [];
    while (answers.length < depth) {
      try {
        await redis.write(encodeUtf8(commands.slice(answers.length).join("")));
        while (answers.length < depth) answers.push(await redis.read());
      } catch {
        redis.close();
        redis = await connect(node + 1);
      }
    }
    assertEquals(answers.filter((answer) => answer !== count), [], `unexpected answers to ${name}`);
  }
}

for (const pressure of PRESSURES) {
  for (const nodes of [3, 5]) {
    for (const stopAfterMs of [3_300, 4_400]) {
      Deno.test(`${nodes} nodes, pressure ${pressure}: a graceful restart after ${stopAfterMs} ms fails no call`, () =>
        onThrottledStage(nodes, pressure, async (stage) => {
          const { cluster, sleep, now } = stage;
          let isOver = false;
          const restart = async () => {
            await sleep(stopAfterMs);
            const stoppingAt = now();
            await cluster.stop(0);
            assert(now() - stoppingAt < DRAIN_MS, "the shutdown has timed out");
            await sleep(2_000);
            await cluster.start(0);
            await sleep(8_000);
            isOver = true;
          };
          const redisLoad = runClients(stage, PIPELINE_DEPTHS.length, (client) => {
            const node = client % nodes;
            return incrementUntil(stage, () => isOver, {
              node,
              name: `r${client}`,
              depth: PIPELINE_DEPTHS[client]!,
            });
          });
          const nativeLoad = runClients(stage, 6, async (client) => {
            const native = await cluster.connect();
            for (let next = 1; !isOver; next++) {
              assertEquals(await native.increment(`n${client}`), next);
              await native.set(`s${client}`, next);
            }
          });
          await Promise.all([restart(), redisLoad, nativeLoad]);
        }));
    }
  }
}
