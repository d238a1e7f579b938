/**
 * A member that may have forgotten its earlier votes, for example after a restore, must not vote on membership changes.
 * `status` must then give the reason, and advice that works.
 */

import type { HealthReport } from "../../../actors/admin_rules/health_report.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";

/** Starts the nodes at `indexes` from older copies of their disks, so that they lose their votes. */
async function startFromOlderCopies(stage: Stage, indexes: readonly number[]): Promise<void> {
  const { cluster, world, sleep } = stage;
  for (const index of indexes) {
    const disk = world.disk(nodeName(index));
    cluster.kill(index);
    const older = disk.snapshot();
    await cluster.start(index);
    await sleep(5_000);
    cluster.kill(index);
    disk.restore(older);
    await cluster.start(index);
    await sleep(30_000);
  }
}

/** The names of the commands that a health report advises, such as `replace`. */
function advised({ problems }: HealthReport): string[] {
  return [...new Set(problems.flatMap(({ help }) => help.map(({ command }) => command.split(" ")[1]!)))];
}

Deno.test("if two of three members have no vote, all three say that the membership cannot change, and advise restore-votes", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    await startFromOlderCopies(stage, [1, 2]);
    const client = await stage.cluster.connect({ to: [0] });
    const health = await client.admin("health", {});
    assertEquals(health.problems.map(({ code }) => code), ["no-voting-majority", "no-vote", "no-vote"]);
    const named = new Set(health.problems.flatMap(({ member }) => member ?? []));
    assertEquals(named, new Set([1, 2].map((index) => stage.cluster.node(index).address)));
    for (const index of [0, 1, 2]) {
      const { health } = await statusOf(stage, index);
      assertMatch(health.problems[0]!.message, /^the membership cannot change: 2 of 3 members have no vote/);
      assertEquals(advised(health), ["restore-votes"]);
    }
    assertEquals(await client.admin("restoreVotes", {}), { ok: true, restored: 2 });
    await stage.sleep(2_000);
    for (const index of [0, 1, 2]) assertEquals((await statusOf(stage, index)).health.problems, []);
  }));

Deno.test("if one of three members has no vote, the others name it, and it advises only to replace it by an empty node", () =>
  onStageWithPast({ nodes: 3, machines: 4 }, async (stage) => {
    const { cluster } = stage;
    await startFromOlderCopies(stage, [2]);
    const { problems } = (await statusOf(stage, 0)).health;
    assertEquals(problems.map(({ code, member }) => [code, member]), [["no-vote", cluster.node(2).address]]);
    assert(problems[0]!.forMs > 20_000);
    assertEquals(advised((await statusOf(stage, 2)).health), ["server", "replace"]);
    await cluster.start(3);
    const empty = await cluster.connect({ to: [3] });
    const request = { known: cluster.node(0).address, old: cluster.node(2).id };
    assert((await empty.admin("replace", request, { timeoutMs: 40_000 })).ok);
  }));

Deno.test("a node with a moved directory names the member whose confirmation it needs, and does not advise replace", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const { address } = cluster.node(0);
    for (const index of [0, 2]) cluster.kill(index);
    const disk = world.disk(nodeName(2));
    disk.restore(disk.snapshot());
    await cluster.start(2);
    await sleep(30_000);
    const { health } = await statusOf(stage, 2);
    assertEquals(health.problems.map(({ code }) => code), ["no-quorum", "unconfirmed", "member-down"]);
    const { message } = health.problems[1]!;
    assert(message.includes("was moved") && message.endsWith(`no answer from ${address}`), message);
    // Without this node's vote there is no majority, so the member that is down cannot be replaced or removed.
    assertEquals(advised(health), ["health", "recover"]);
    assertEquals(advised((await statusOf(stage, 1)).health), ["health", "recover"]);
    await cluster.start(0);
    await until(async () => (await statusOf(stage, 2)).health.severity === "healthy");
  }));
