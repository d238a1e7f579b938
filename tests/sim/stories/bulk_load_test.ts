/** A full backlog slows writers down, and fails none of them. */

import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import { type Engine, EngineError } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { ClusterInternals } from "../small_nodes.ts";
import { nodeName, onStage, type Stage } from "../stage.ts";

const KIB = 1024;
/** The stores are so small that a short load of such values fills their backlogs. */
const VALUE_BYTES = 5_000;
const SIZES = {
  memtableBytes: 300 * KIB,
  waitingBytes: 1_200 * KIB,
  levelBytes: 3_200 * KIB,
  sliceBytes: 12 * KIB,
  // Each table needs a sync, so compaction is several times slower than the log.
  tableBytes: 100 * KIB,
};
const SYNC_MS = 20;

interface Story extends Stage {
  connect(index: number): Promise<RedisClient>;
  now(): number;
  /** The nodes whose engines refuse every write as `overloaded`. */
  readonly full: Set<number>;
}

function story(nodes: number, play: (story: Story) => Promise<void>): Promise<void> {
  const full = new Set<number>();
  const internals: ClusterInternals = (index) => ({
    async openEngine(name, options) {
      const engine = await openEngine(name, { ...options, ...SIZES });
      const write: Engine["write"] = (changes) => {
        if (full.has(index)) throw new EngineError("overloaded", "the backlog is full");
        return engine.write(changes);
      };
      return withChanges(engine, { write });
    },
  });
  return onStage({ nodes, internals, node: { resp: { port: PORT } } }, async (stage) => {
    const { network, clock } = stage.world.environment("redis");
    const connect = (index: number) =>
      RedisClient.connect(network, { host: `${nodeName(index)}.invalid`, port: PORT });
    for (let index = 0; index < nodes; index++) {
      Object.assign(stage.world.disk(nodeName(index)).faults, { syncMinMs: SYNC_MS, syncMaxMs: SYNC_MS });
    }
    await stage.sleep(3_000);
    await play({ ...stage, connect, now: () => clock.now(), full });
  });
}

const times = <T>(length: number, make: (index: number) => T) => Array.from({ length }, (_, n) => make(n));
const valueOf = (key: string) => key.padEnd(VALUE_BYTES, ".");
const LOAD_KEYS = 2_400;

for (const nodes of [1, 3]) {
  Deno.test(`in a cluster of ${nodes}, four pipelines that outrun compaction get no error`, () =>
    story(nodes, async ({ connect }) => {
      const loads = times(4, async (loader) => {
        const keys = times(LOAD_KEYS / 4, (n) => `${n}:${loader}`);
        return (await connect(loader % nodes)).pipeline(keys.map((key) => ["SET", key, valueOf(key)]));
      });
      assertEquals(new Set((await Promise.all(loads)).flat()), new Set(["OK"]));
      assertEquals(await (await connect(0)).pipeline(["DBSIZE", "GET 7:3"]), [LOAD_KEYS, valueOf("7:3")]);
    }));
}

for (const nodes of [3, 5]) {
  Deno.test(`in a cluster of ${nodes}, a setMany that outruns compaction succeeds`, () =>
    story(nodes, async ({ cluster }) => {
      const client = await cluster.connect();
      await client.setMany(times(LOAD_KEYS * nodes / 3, (n) => [`k${n}`, valueOf(`k${n}`)] as const));
      assertEquals((await client.get("k7")).text(), valueOf("k7"));
    }));
}

for (const busy of [[0, 1, 2], [0, 1], [1, 2]]) {
  Deno.test(`while the nodes ${busy} have a full backlog for 2 s, writes wait, and then act once and in order`, () =>
    story(3, async ({ cluster, connect, full, sleep }) => {
      const [redis, native] = [await connect(0), await cluster.connect({ to: [0] })];
      await redis.pipeline(["DEL n0", "DEL n1"]); // the other keys still need their terms
      for (const index of busy) full.add(index);
      const [counts] = await Promise.all([
        redis.pipeline(times(24, (n) => `INCR n${n % 8}`)),
        native.put("put", "v"),
        native.set("set", "v"),
        sleep(2_000).then(() => full.clear()),
      ]);
      assertEquals(counts, times(24, (n) => 1 + Math.floor(n / 8)));
      for (const key of ["put", "set"]) assertEquals((await native.get(key)).values.length, 1);
    }));
}

Deno.test("if the backlog stays full, each step fails definitely after 3 s, also one that commands share", () =>
  story(1, async ({ connect, full, now, sleep }) => {
    const client = await connect(0);
    await client.ask("SET n 0");
    full.add(0);
    const beganAt = now();
    // The first command runs alone, and the others share the second step.
    for (const answer of await client.pipeline(times(20, () => "INCR n"))) {
      assertMatch(`${answer}`, /^-TRYAGAIN/);
    }
    assertEquals(Math.round((now() - beganAt) / 1_000), 2 * 3);
    full.clear();
    await sleep(5_000);
    assertEquals(await client.ask("GET n"), "0");
  }));

Deno.test("a step that waits for the backlog is not repeated after a stall", () =>
  story(1, async ({ connect, full, sleep, world }) => {
    const client = await connect(0);
    await client.ask("SET k first");
    full.add(0);
    const ended = client.ask("SET k stale").catch(() => {});
    await sleep(150);
    world.pauseNode(nodeName(0));
    await sleep(2_500);
    world.resumeNode(nodeName(0));
    full.clear();
    await ended;
    await sleep(5_000);
    assertEquals(await (await connect(0)).ask("GET k"), "first");
  }));
