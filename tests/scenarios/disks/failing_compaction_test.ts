/**
 * If the flushes or compactions of a store keep failing, its node must report the cause, and another owner must take
 * over as the leader for atomic changes, so that no write fails. A store whose flushes are merely slow must remain the
 * leader.
 */

import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import { countWaits } from "../../sim/waits.ts";
import type { EngineName } from "../../../storage/engine/engines.ts";
import { DiskError } from "../../../storage/env/environment.ts";
import type { DiskOperation } from "../../../storage/env/simulated/disk.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
import { maxTerms, onAtomicStage, redisAt } from "../helpers/counter_clients.ts";

const VALUE = "x".repeat(1_000);
const SMALL = {
  memtableBytes: 4_096,
  waitingBytes: 32_768,
  level0MaxTables: 8,
  segmentBytes: 8_192,
  deadBytes: 4_096,
};
const openSmall: typeof openEngine = (engine, options) => openEngine(engine, { ...options, ...SMALL });

type Fails = (operation: DiskOperation, path: string) => boolean;

function deny({ world }: Stage, index: number, fails: Fails): void {
  world.disk(nodeName(index)).beforeEach = (operation, path) => {
    if (fails(operation, path)) throw new DiskError("denied", path, "permission denied");
  };
}

async function problemsOf(stage: Stage, index: number): Promise<string> {
  const { problems } = (await statusOf(stage, index)).health;
  return problems.map(({ code, message }) => `${code}: ${message}`).join("\n");
}

const FAULTS: [EngineName, job: string, Fails][] = [
  ["lsm", "flushing", (operation, path) => operation === "open" && path.endsWith(".sst")],
  ["lsm", "compacting", (operation, path) => operation === "read" && path.endsWith("01.sst")],
  ["bitcask", "compaction", (operation, path) => operation === "remove" && path.endsWith(".seg")],
  ["memory", "compaction", (operation, path) => operation === "remove" && path.endsWith(".seg")],
];

for (const [engine, job, fails] of FAULTS) {
  const options = { nodes: 3, node: { storage: { engine } }, internals: opening("data", openSmall) };
  Deno.test(`while ${job} fails, another owner leads and no write fails, also after a restart (${engine})`, () =>
    onAtomicStage(options, async (stage) => {
      const { cluster, world, sleep, terms } = stage;
      const [victim, second] = await replicasOf(await cluster.connect(), "k") as [number, number];
      const redis = await redisAt(stage, second);
      const write = async (seconds: number) => {
        for (let n = 0; n < 2 * seconds; n++) {
          assertEquals(await redis.ask(`SET k ${VALUE}`), "OK");
          await sleep(500);
        }
      };
      for (const restarts of [false, true]) {
        if (restarts) {
          cluster.kill(victim);
          // A start needs the footer of each table. It reads the log afterwards.
          let isOpen = false;
          deny(
            stage,
            victim,
            (operation, path) => (isOpen ||= path.endsWith("/wal/lock")) && fails(operation, path),
          );
          await cluster.start(victim);
        }
        deny(stage, victim, fails);
        await write(30);
        assertEquals(terms.at(-1)!.node, cluster.node(second).id);
        assertMatch(await problemsOf(stage, victim), RegExp(`store-failing: in the store, ${job} .*denied`));
        assertMatch(await problemsOf(stage, second), RegExp(`^member-failing: ${nodeName(victim)}.*$`));
      }
      world.disk(nodeName(victim)).beforeEach = null;
      await sleep(45_000);
      await write(1);
      assertEquals(terms.at(-1)!.node, cluster.node(victim).id);
      assertEquals([await problemsOf(stage, victim), await problemsOf(stage, second)], ["", ""]);
    }));
}

const LSM = { storage: { engine: "lsm" } } as const;

Deno.test("a node reports that the flushes of its hint store fail", () =>
  onAtomicStage({ nodes: 4, node: LSM, internals: opening("hints", openSmall) }, async (stage) => {
    const { cluster, until } = stage;
    const owners = await replicasOf(await cluster.connect(), "k");
    const [fallback, client] = [others(4, ...owners)[0]!, await cluster.connect({ to: [owners[0]!] })];
    deny(stage, fallback, FAULTS[0]![2]);
    cluster.kill(owners[2]!);
    for (let n = 0; n < 10; n++) await client.put(`{k}${n}`, VALUE, { w: 3 });
    await until(async () =>
      /store-failing: in the hint store, flushing/.test(await problemsOf(stage, fallback))
    );
  }));

Deno.test("a store that refuses writes only because its flushes are behind keeps the lead", () =>
  onAtomicStage({ nodes: 3, node: LSM, internals: opening("data", openSmall) }, async (stage) => {
    const { cluster, world, terms } = stage;
    const leader = (await replicasOf(await cluster.connect(), "k"))[0]!;
    Object.assign(world.disk(nodeName(leader)).faults, { syncMinMs: 10, syncMaxMs: 10 });
    const redis = await redisAt(stage, leader);
    const commands = Array.from({ length: 8 }, (_, n) => `SET {k}${n} ${VALUE.repeat(10)}`);
    using waits = countWaits();
    for (let round = 0; round < 15; round++) {
      assertEquals(new Set(await redis.pipeline(commands)), new Set(["OK"]));
      await stage.sleep(100);
    }
    assert(waits.counts["repeated change"] > 0, "the store was not overloaded");
    assertEquals(maxTerms(terms), 1);
  }));
