/** Two of five nodes fail, and a ledger loses its majority with them, while other keys keep theirs. */

import type { Client } from "../../../net/client/client.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { holdStep, reach, transfer } from "../helpers/held_transactions.ts";
import { play, type RedisScene } from "../helpers/redis_scene.ts";
import { indexOf, nodeName, others, replicasOf } from "../helpers/stage.ts";

interface Outage extends RedisScene {
  /** A client of node 0, which coordinates its transactions. */
  readonly client: Client;
  /** The other two owners of the ledger that node 0 uses. */
  readonly victims: readonly number[];
  /** Two keys that keep their majorities without the victims, and whose leaders are no victims. */
  readonly keys: readonly [string, string];
}

const FAILURES: Record<string, (outage: Outage, node: number) => unknown> = {
  "are killed": ({ cluster }, node) => cluster.kill(node),
  "fall silent": ({ world }, node) =>
    world.network.partition([nodeName(node)], others(5, node).map(nodeName)),
};

function beforeOutage(race: (outage: Outage) => Promise<void>): Promise<void> {
  return play(async (scene) => {
    const client = await scene.cluster.connect({ to: [0] });
    const victims = (await findLedgerOwners(scene, client)).filter((node) => node !== 0);
    const keys: string[] = [];
    for (let n = 0; keys.length < 2; n++) {
      const owners = await replicasOf(client, `key${n}`);
      const isHealthy = owners.filter((node) => victims.includes(node)).length < 2;
      if (isHealthy && !victims.includes(owners[0]!)) keys.push(`key${n}`);
    }
    assertEquals(await transfer(client, keys[0], keys[1]), true);
    await scene.sleep(100);
    await race({ ...scene, client, victims, keys: [keys[0]!, keys[1]!] });
  }, 5);
}

async function findLedgerOwners(scene: RedisScene, client: Client): Promise<number[]> {
  using held = holdStep("commit");
  const paying = transfer(client);
  await reach(scene, held);
  held.isReleased = true;
  await paying;
  for (let n = 0;; n++) {
    const key = encodeUtf8(`key${n}`);
    const { partition, replicas } = await client.admin("explain", { key, timeoutMs: 1_000 });
    if (partition === held.ledger) return replicas.map(({ address }) => indexOf(address));
  }
}

for (const [failure, fail] of Object.entries(FAILURES)) {
  Deno.test(`if two owners of a ledger ${failure}, commands on its held keys fail at once until they are back`, () =>
    beforeOutage(async (outage) => {
      const { cluster, world, until, client, victims, keys } = outage;
      const redis = await outage.connect(0);
      using held = holdStep("commit");
      const paying = transfer(client, ...keys, 1_000);
      await reach(outage, held);
      for (const node of victims) await fail(outage, node);
      let begunAt = world.now();
      assertMatch(`${await redis.ask(`GET ${keys[0]}`)}`, /^-CLUSTERDOWN .* its ledger/);
      assert(world.now() - begunAt < 2_500, `the first command took ${world.now() - begunAt} ms`);

      begunAt = world.now();
      const replies = await redis.pipeline([`INCR ${keys[0]}`, "PING", `GET ${keys[1]}`, "PING"]);
      assert(world.now() - begunAt < 1_500, `the pipeline took ${world.now() - begunAt} ms`);
      assertMatch(replies.join("\n"), /^(-.* its ledger .*\nPONG\n?){2}$/);
      begunAt = world.now();
      assertMatch(`${await redis.ask(`INCR ${keys[1]}`)}`, /^-CLUSTERDOWN .* its ledger/);
      assert(world.now() - begunAt < 50, `the command took ${world.now() - begunAt} ms`);

      world.heal();
      for (const node of victims) if (!world.isAlive(nodeName(node))) await cluster.start(node);
      held.isReleased = true;
      await paying;
      await until(async () => /^(-1,1|-2,2)$/.test(`${await redis.ask(`MGET ${keys.join(" ")}`)}`));
    }));

  Deno.test(`if two owners of a ledger ${failure}, transactions on healthy keys continue with another ledger`, () =>
    beforeOutage(async (outage) => {
      const { world, sleep, client, victims, keys } = outage;
      for (const node of victims) await fail(outage, node);
      assertEquals(await transfer(client, ...keys, 5_000), true);
      for (let round = 0; round < 10; round++) {
        await sleep(500);
        const begunAt = world.now();
        assertEquals(await transfer(client, ...keys, 5_000), true);
        assert(world.now() - begunAt < 500, `a transfer took ${world.now() - begunAt} ms`);
      }
    }));
}
