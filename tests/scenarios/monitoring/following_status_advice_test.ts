/**
 * After members fail, an operator who does nothing but follow the advice of `denamo status` must end up with a healthy
 * cluster. The advice must never lead in a circle.
 */

import type { Help } from "../../../actors/admin_rules/health_report.ts";
import { showHealth } from "../../../cli/commands/health.ts";
import { paint } from "../../../cli/common/paint.ts";
import { assert, assertEquals, assertMatch, fail } from "../../../storage/util/testing/assert.ts";
import { nodeName, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { recoverAll, type } from "../helpers/operator.ts";

const KEYS = Array.from({ length: 24 }, (_, index) => `key${index}`);

/** Follows the first advice whose condition holds, until node 0 is healthy. Returns the commands that it has used. */
async function followStatus(stage: Stage, nodes: number, away: readonly number[], isGone: boolean) {
  const { cluster, sleep } = stage;
  const used = new Set<string>();
  const startable = new Set(isGone ? [] : away);
  let spare = nodes;
  const follow = async ({ purpose, command }: Help): Promise<boolean> => {
    if (/^start \S+ again/.test(purpose)) {
      const index = Number(command.split(" ").at(-1)) - 3001;
      if (!startable.delete(index)) return false;
      await cluster.start(index);
    } else if (purpose.startsWith("if it will not come back")) {
      const { code, err } = await type(stage, 0, command);
      assert(code === 0 || err.includes("no longer waits for this member"), err);
    } else if (purpose.startsWith("if its disk is lost") && nodes === 3) {
      // Larger clusters take the other way, and remove the member.
      const index = away[0]!;
      stage.world.disk(nodeName(index)).wipe();
      await cluster.start(index, { seeds: [cluster.node(0).address] });
      const { code, err } = await type(stage, index, command);
      assertEquals(code, 0, err);
    } else if (purpose.includes("can never be started or reconnected")) {
      const survivors = others(nodes, ...away);
      for (const index of survivors) await cluster.stop(index);
      await recoverAll(stage, survivors, command);
    } else if (purpose.startsWith("add a node")) {
      await cluster.start(spare++, { seeds: [/--seeds (\S+)/.exec(command)![1]!] });
    } else if (purpose.endsWith("until every key has all its replicas")) {
      assertEquals((await type(stage, 0, command)).code, 0);
    } else return false;
    used.add(command.split(" ")[1]!);
    return true;
  };
  for (let polls = 0;; polls++) {
    await sleep(polls === 0 ? 20_000 : 6_000);
    const { problems } = (await statusOf(stage, 0)).health;
    if (problems.length === 0) return used;
    if (polls === 10) fail(`the advice leads nowhere: ${JSON.stringify(problems)}`);
    for (const help of problems.flatMap(({ help }) => help)) if (await follow(help)) break;
  }
}

for (const nodes of [1, 2, 3, 5]) {
  for (let count = 0; count <= nodes; count++) {
    // If all members are gone, no node is left to ask, and only a backup helps.
    for (const isGone of count === 0 || count === nodes ? [false] : [false, true]) {
      Deno.test(`status leads to a healthy cluster if ${count} of ${nodes} members are ${isGone ? "gone" : "down"}`, () =>
        onStageWithPast({ nodes }, async (stage) => {
          const { cluster } = stage;
          const away = others(nodes).slice(nodes - count);
          const surviving: string[] = [];
          const before = await cluster.connect();
          for (const key of KEYS) {
            await before.put(key, key, { w: Math.min(3, nodes) });
            const owners = await replicasOf(before, key);
            if (!isGone || owners.some((owner) => !away.includes(owner))) surviving.push(key);
          }
          await before.close();
          for (const index of away) cluster.kill(index, { power: true });
          if (count === nodes) await cluster.start(away.shift()!);
          const used = await followStatus(stage, nodes, away, isGone);
          assertEquals(used.has("recover"), isGone && 2 * count >= nodes);
          await using client = await cluster.connect();
          for (const key of KEYS) {
            assertEquals((await client.get(key)).texts(), surviving.includes(key) ? [key] : []);
            assertEquals(await client.increment(`{${key}}count`), 1);
          }
        }));
    }
  }
}

Deno.test("status names recover as soon as it misses the majority, after the advice to start the members", () =>
  onStageWithPast({ nodes: 5 }, async (stage) => {
    for (const index of [2, 3, 4]) stage.cluster.kill(index);
    for (const waitMs of [500, 5_000, 5_000]) {
      await stage.sleep(waitMs);
      assertMatch(
        showHealth((await statusOf(stage, 0)).health, paint(false)),
        /start \S+ again.*can never be started or reconnected.*denamo recover data --lost (node[345]\S+?\d,?){3}\n/s,
      );
    }
  }));
