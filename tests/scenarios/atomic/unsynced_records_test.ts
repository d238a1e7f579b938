/**
 * Tests atomic calls when a disk is so full that even its reserved space is gone, and the store holds a record that it
 * could not make durable. No atomic read may observe that record until it is synced, and the healthy owners must keep
 * serving the key (items 36 and 38 of `tests/FAULTS.md`).
 */

import { CommitGroups } from "../../../actors/replica_store/commit_groups.ts";
import { Records } from "../../../actors/replica_store/records.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import type { EngineName } from "../../../storage/engine/engines.ts";
import type { DiskFaults } from "../../../storage/env/simulated/disk.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { nodeName, onStage, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";

const UNSYNCED = "a read has seen a record that is not durable";

interface DoubtStage extends Stage {
  readonly faults: DiskFaults;
  ask(command: string): Promise<string>;
}

/** The leader of `k` has failed to write its delete. The key `other` is in another partition. */
function inDoubt(
  engine: EngineName,
  nodes: number,
  play: (stage: DoubtStage) => Promise<void>,
): Promise<void> {
  return onStage({ nodes, node: { storage: { engine }, resp: { port: REDIS_PORT } } }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const [leader] = await replicasOf(await cluster.connect(), "k");
    const host = nodeName(leader!);
    const redis = await RedisClient.connect(world.environment("app").network, { host, port: REDIS_PORT });
    const ask = async (command: string) => `${await redis.ask(command)}`;
    for (const key of ["k", "other"]) assertEquals(await ask(`SET ${key} v`), "OK");
    await sleep(500); // until the space is reserved
    const { faults } = world.disk(host);
    faults.capacityBytes = 0;
    await ask("DEL k");
    await play({ ...stage, faults, ask });
  });
}

async function refusesReads({ ask, sleep }: DoubtStage): Promise<void> {
  for (const pauseMs of [0, 500, 1_000, 10_000]) {
    await sleep(pauseMs);
    assertMatch(await ask("GET k"), /CLUSTERDOWN/, UNSYNCED);
  }
}

/** The disk has space again, but the sync of the delete fails. All later syncs would succeed. */
async function failsSync(stage: DoubtStage): Promise<void> {
  stage.faults.capacityBytes = Infinity;
  stage.faults.syncErrorRate = 1;
  await stage.sleep(1_500);
  stage.faults.syncErrorRate = 0;
  await refusesReads(stage);
  assertMatch((await statusOf(stage, 0)).state, /^poisoned/);
}

for (const engine of ["lsm", "bitcask"] as const) {
  Deno.test(`FAULTS 36: a full node refuses atomic reads only where it is in doubt, says so, and recovers (${engine})`, () =>
    inDoubt(engine, 1, async (stage) => {
      const { cluster, faults, ask, sleep } = stage;
      const worstProblem = async () => (await statusOf(stage, 0)).health.problems[0]!.message;
      await refusesReads(stage);
      assertEquals(await ask("GET other"), "v");
      assertMatch(await worstProblem(), /rejects Redis and linearizable reads/);
      faults.capacityBytes = Infinity;
      await sleep(1_500);
      assert(!(await worstProblem()).includes("reads"));
      assertEquals(await ask("GET k"), "null");
      cluster.kill(0, { power: true });
      await cluster.start(0);
      const client = await cluster.connect();
      assertEquals((await client.get("k")).texts(), []);
    }));

  Deno.test(`two healthy owners serve atomic calls beside a full leader that is in doubt (${engine})`, () =>
    inDoubt(engine, 3, async ({ ask, sleep }) => {
      for (const count of [1, 2, 3]) {
        assertEquals(await ask("INCR k"), `${count}`);
        assertEquals(await ask("GET k"), `${count}`);
        await sleep(2_000);
      }
    }));

  Deno.test(`FAULTS 38: if the sync after a full disk fails, no later sync ends the doubt (${engine})`, () =>
    inDoubt(engine, 1, failsSync));
}

testWithSubstitutes("planted bug: a store takes a failed sync for the end of its doubt", async () => {
  substituteMethod(Records.prototype, "sync", () => () => Promise.resolve());
  await assertRejects(() => inDoubt("lsm", 1, refusesReads), Error, UNSYNCED);
  await assertRejects(() => inDoubt("lsm", 1, failsSync), Error, UNSYNCED);
});

testWithSubstitutes("planted bug: an atomic read ignores the doubt", async () => {
  substituteMethod(CommitGroups.prototype, "afterSync", () => (_, then) => then(true));
  await assertRejects(() => inDoubt("lsm", 1, refusesReads), Error, UNSYNCED);
});
