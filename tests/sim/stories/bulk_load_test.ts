/** A full backlog slows writers down, and fails none of them. */

import { type Answer, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import { type Engine, EngineError } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { ClusterInternals } from "../small_nodes.ts";
import { nodeName, onStage, type Stage } from "../stage.ts";

const KIB = 1024;
/** The values and the stores have a tenth of the real size: 50 kB, and `memory` 400. */
const VALUE_BYTES = 5_000;
const SIZES = {
  memtableBytes: 1_200 * KIB,
  waitingBytes: 3_600 * KIB,
  levelBytes: 12_800 * KIB,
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

function story(nodes: number, play: (story: Story) => Promise<void>, sizes = SIZES): Promise<void> {
  const full = new Set<number>();
  const internals: ClusterInternals = (index) => ({
    async openEngine(name, options) {
      const engine = await openEngine(name, { ...options, ...sizes });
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
const LOAD_KEYS = 12_000;

for (const nodes of [1, 3]) {
  Deno.test(`${nodes} nodes: four pipelines that outrun compaction get no error, and reads are not delayed`, () =>
    story(nodes, async ({ connect, now, sleep }) => {
      let answers: Answer[] | undefined;
      const loads = times(4, async (loader) => {
        const keys = times(LOAD_KEYS / 4, (n) => `${n}:${loader}`);
        return (await connect(loader % nodes)).pipeline(keys.map((key) => ["SET", key, valueOf(key)]));
      });
      void Promise.all(loads).then((all) => answers = all.flat());
      const other = await connect(0);
      const tookMs: number[] = [];
      while (answers === undefined) {
        await sleep(100);
        const beganAt = now();
        assertEquals(await other.ask("GET absent"), null);
        tookMs.push(now() - beganAt);
      }
      assertEquals(new Set(answers), new Set(["OK"]));
      assertEquals(await other.pipeline(["DBSIZE", "GET 7:3"]), [LOAD_KEYS, valueOf("7:3")]);
      const slowCount = tookMs.filter((ms) => ms > 3 * SYNC_MS).length;
      assert(slowCount < tookMs.length / 10, `${slowCount} of ${tookMs.length} reads were slow`);
    }));
}

for (const nodes of [3, 5]) {
  Deno.test(`${nodes} nodes: a setMany that outruns compaction succeeds`, () =>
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
