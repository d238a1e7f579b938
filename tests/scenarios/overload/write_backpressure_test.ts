/**
 * When the backlog of writes that wait for a store's disk is full, writers must be slowed down rather than refused. A
 * write may fail only if the backlog stays full for seconds, and must then have no effect. `bulk_load_sweep_test.ts`
 * tests complete bulk loads.
 */

import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import { ENGINES } from "../../../storage/engine/engines.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import { type Engine, EngineError } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { ClusterInternals } from "../../sim/small_nodes.ts";
import { nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";

const SYNC_MS = 20;

interface Scenario extends Stage {
  connect(index: number): Promise<RedisClient>;
  now(): number;
  /** The nodes whose engines refuse every write as `overloaded`. */
  readonly full: Set<number>;
  readonly fullHints: Set<number>;
}

function scenario(nodes: number, play: (scenario: Scenario) => Promise<void>): Promise<void> {
  const full = new Set<number>();
  const fullHints = new Set<number>();
  const internals: ClusterInternals = (index) => ({
    async openEngine(name, options, store) {
      const engine = await openEngine(name, options);
      const write: Engine["write"] = (changes) => {
        if ((store === "data" ? full : fullHints).has(index)) {
          throw new EngineError("overloaded", "the backlog is full");
        }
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
    await play({ ...stage, connect, now: () => clock.now(), full, fullHints });
  });
}

const times = <T>(length: number, make: (index: number) => T) => Array.from({ length }, (_, n) => make(n));

for (const busy of [[0, 1, 2], [0, 1], [1, 2]]) {
  Deno.test(`while the nodes ${busy} have a full backlog for 2 s, writes wait, and then act once and in order`, () =>
    scenario(3, async ({ cluster, connect, full, sleep }) => {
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
  scenario(1, async ({ connect, full, now, sleep }) => {
    const client = await connect(0);
    await client.ask("SET n 0");
    full.add(0);
    const beganAt = now();
    // The commands share one step.
    const answers = await client.pipeline(times(20, () => "INCR n"));
    const last = `${answers.pop()}`;
    assertMatch(last, /^-TRYAGAIN/);
    // An error invites a retry only if no write follows it.
    assertEquals(answers, times(19, () => last.replace("TRYAGAIN", "ERR")));
    assertEquals(Math.round((now() - beganAt) / 1_000), 3);
    full.clear();
    await sleep(5_000);
    assertEquals(await client.ask("GET n"), "0");
  }));

Deno.test("a step that waits for the backlog is not repeated after a stall", () =>
  scenario(1, async ({ connect, full, sleep, world }) => {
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

interface OwnersFault {
  readonly name: string;
  readonly isSloppy: boolean;
  readonly maxMs: number;
  /** The node that gets the call is the first owner, or the first fallback. */
  inject(scenario: Scenario, owners: readonly number[], fallbacks: readonly number[]): unknown;
}

function fill({ sleep }: Scenario, stores: Set<number>, nodes: readonly number[], forMs = Infinity): void {
  for (const index of nodes) stores.add(index);
  if (forMs < Infinity) void sleep(forMs).then(() => stores.clear());
}

function slowSyncs({ world }: Scenario, nodes: readonly number[], syncMs: number): void {
  for (const index of nodes) {
    Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: syncMs, syncMaxMs: syncMs });
  }
}

async function kill({ cluster, sleep }: Scenario, nodes: readonly number[], sinceMs: number): Promise<void> {
  for (const index of nodes) cluster.kill(index);
  await sleep(sinceMs);
}

const OWNERS_FAULTS: OwnersFault[] = [
  ...[2, 3].flatMap((count) =>
    [300, 1_000, 2_500, Infinity].map((forMs): OwnersFault => ({
      name: `${count} owners are busy for ${forMs} ms`,
      isSloppy: forMs === Infinity,
      maxMs: Math.min(forMs + 700, 4_600),
      inject: (scenario, owners) => fill(scenario, scenario.full, owners.slice(-count), forMs),
    }))
  ),
  {
    name: "the syncs of two owners take 700 ms",
    isSloppy: false,
    maxMs: 4_000,
    inject: (scenario, owners) => slowSyncs(scenario, owners.slice(1), 700),
  },
  {
    name: "the disks of two owners hang",
    isSloppy: true,
    maxMs: 4_600,
    inject: (scenario, owners) => slowSyncs(scenario, owners.slice(1), 20_000),
  },
  ...[0, 15_000].flatMap((sinceMs): OwnersFault[] => [{
    name: `one owner stays busy, and two have been dead for ${sinceMs} ms`,
    isSloppy: true,
    maxMs: 2_500,
    async inject(scenario, owners) {
      await kill(scenario, owners.slice(1), sinceMs);
      fill(scenario, scenario.full, owners);
    },
  }, {
    name: `two owners are busy for a moment, and one has been dead for ${sinceMs} ms`,
    isSloppy: false,
    maxMs: 2_500,
    async inject(scenario, owners) {
      await kill(scenario, owners.slice(2), sinceMs);
      fill(scenario, scenario.full, owners, 1_500);
    },
  }]),
  {
    name: "two owners are dead, and the fallbacks are busy for a moment",
    isSloppy: true,
    maxMs: 2_500,
    async inject(scenario, owners, fallbacks) {
      await kill(scenario, owners.slice(1), 15_000);
      fill(scenario, scenario.fullHints, fallbacks, 1_500);
    },
  },
];

for (const { name, isSloppy, maxMs, inject } of OWNERS_FAULTS) {
  for (const via of ["an owner", "another node"]) {
    Deno.test(`if ${name}, writes through ${via} succeed, and are ${isSloppy ? "sloppy" : "not sloppy"}`, () =>
      scenario(5, async (scenario) => {
        const owners = await replicasOf(await scenario.cluster.connect(), "{k}");
        const fallbacks = others(5, ...owners);
        const writer = await scenario.cluster.connect({
          to: [via === "an owner" ? owners[0]! : fallbacks[0]!],
        });
        await inject(scenario, owners, fallbacks);
        const beganAt = scenario.now();
        const results = await Promise.all([writer.put("{k}put", "v"), writer.set("{k}set", "v")]);
        assertEquals(results.map(({ sloppy }) => sloppy), [isSloppy, isSloppy]);
        assert(scenario.now() - beganAt <= maxMs, `${scenario.now() - beganAt} ms`);
      }));
  }
}

Deno.test("once a write has found that the disks of two owners hang, later writes go to the fallbacks early", () =>
  scenario(5, async (scenario) => {
    const owners = await replicasOf(await scenario.cluster.connect(), "{k}");
    const writer = await scenario.cluster.connect({ to: [owners[0]!] });
    slowSyncs(scenario, owners.slice(1), 20_000);
    await writer.put("{k}first", "v");
    const beganAt = scenario.now();
    assert((await writer.put("{k}second", "v")).sloppy);
    assert(scenario.now() - beganAt < 400);
  }));

for (const engine of ENGINES) {
  Deno.test(`${engine}: status and a gauge show throttled writes, and the node stays healthy and ready`, () => {
    const sizes = {
      memtableBytes: 50_000,
      waitingBytes: 200_000,
      segmentBytes: 20_000,
      deadBytes: 0,
      owedBytes: 1e6,
    };
    const internals: NodeInternals = {
      openEngine: (name, options) => openEngine(name, { ...options, ...sizes }),
    };
    return simulatedHttp({ seed: 1, internals, node: { storage: { engine } } }, async (send, cluster) => {
      const client = await cluster.connect();
      const world = cluster.simulation!;
      const look = async () => {
        const { store, health } = await client.admin("status", {});
        const gauge = /^denamo_writes_throttled (.)$/m.exec((await send(0, "GET", "/metrics")).text)![1];
        return [store.engine.isThrottled, gauge, health.severity, (await send(0, "GET", "/readyz")).status];
      };
      const calm = [false, "0", "healthy", 200];
      await sleep(world.environment("harness").clock, 3_000);
      assertEquals(await look(), calm);
      for (const index of [0, 1, 2]) world.disk(nodeName(index)).faults.writeBytesPerS = 1_000_000;
      await client.setMany(times(1_500, (n) => [`k${n % 50}`, "v".repeat(2_000)] as const));
      assertEquals(await look(), [true, "1", "healthy", 200]);
      await sleep(world.environment("harness").clock, 7_000);
      assertEquals(await look(), calm);
    });
  });
}
