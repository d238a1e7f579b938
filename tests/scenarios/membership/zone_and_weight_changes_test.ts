/**
 * Members restart with a different zone, weight or quorum setting. The cluster must report the mismatch, and
 * `rebalance` must apply new zones without losing data or failing a request.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import type { NodeOptions } from "../../../net/server/node.ts";
import { onStage, type Stage, statusOf } from "../helpers/stage.ts";
import { isAtRest, KEYS, underLoad } from "../helpers/membership_under_load.ts";

type Restart = (index: number, settings: NodeOptions) => Promise<void>;

/** Runs `play` in a cluster whose nodes can be restarted with other settings. */
function withRestarts(nodes: number, play: (stage: Stage, restart: Restart) => Promise<void>): Promise<void> {
  return onStage({ nodes }, (stage) =>
    play(stage, async (index, settings) => {
      await stage.cluster.stop(index);
      await stage.cluster.start(index, settings);
      await stage.sleep(6_000);
    }));
}

async function problemsAt(stage: Stage, index: number): Promise<string[]> {
  return (await statusOf(stage, index)).health.problems.map(({ code }) => code);
}

/** Returns the zones of the owners of each partition, sorted and joined. */
async function zonesOfCopies(client: Client): Promise<Set<string>> {
  const { members, owners } = await client.admin("ring", {});
  return new Set(owners.map((list) => list.map((owner) => members[owner]!.zone).sort().join("")));
}

const PREVIEW = { kind: "rebalance", ids: null, member: null, known: null } as const;

Deno.test("a member that is restarted with another zone or weight is not healthy, and the others name it", () =>
  withRestarts(3, async (stage, restart) => {
    for (const settings of [{ zone: "b" }, { weight: 2 }]) {
      await restart(1, settings);
      assertEquals(await problemsAt(stage, 1), ["rebalance-needed"]);
      const { problems } = (await statusOf(stage, 0)).health;
      assertEquals(problems.map(({ member }) => member), [stage.cluster.node(1).address]);
    }
    await restart(1, {});
    assertEquals([await problemsAt(stage, 0), await problemsAt(stage, 1)], [[], []]);
  }));

Deno.test("a node that is alone takes a changed zone and weight at its start", () =>
  withRestarts(1, async ({ cluster }, restart) => {
    await restart(0, { zone: "b", weight: 2 });
    const { members } = await (await cluster.connect()).admin("ring", {});
    assertEquals(members.map(({ zone, weight }) => [zone, weight]), [["b", 2]]);
  }));

Deno.test("rebalance spreads the copies over new zones while clients write; nothing is lost, and no request fails", () =>
  withRestarts(6, async (stage, restart) => {
    for (const [index, zone] of [..."aabbcc"].entries()) {
      await restart(index, { zone, weight: index === 0 ? 3 : 1 });
    }
    const { lost, failures } = await underLoad(stage, async (client) => {
      const plan = await client.admin("preview", PREVIEW);
      assert(plan.ok && plan.transfers.length > 0 && plan.updates?.length === 6, JSON.stringify(plan));
      const other = await stage.cluster.connect({ to: [4] });
      const both = await Promise.all([client, other].map((client) => client.admin("rebalance", {})));
      assert(both.every(({ ok }) => ok), JSON.stringify(both));
      await stage.until(() => isAtRest(client, 6));
      return client;
    });
    assertEquals([lost, failures], [[], []]);
    const client = await stage.cluster.connect({ to: [0] });
    assertEquals(await zonesOfCopies(client), new Set(["abc"]));
    const { members, ring: { epoch } } = await client.admin("clusterState", {});
    assertEquals(members.find(({ weight }) => weight === 3)?.owns, 12);
    assertEquals(await problemsAt(stage, 0), []);
    assertEquals(await client.admin("rebalance", {}), { ok: true, epoch, partitions: 0 });
  }));

Deno.test("rebalance needs all members and survives a restart; if it is cancelled, the old zones stay and are reported", () =>
  withRestarts(4, async (stage, restart) => {
    const { cluster, until } = stage;
    const client = await cluster.connect({ to: [0] });
    for (const key of KEYS) await client.put(key, "first");
    await cluster.stop(3);
    const refused = await client.admin("rebalance", {});
    assert(!refused.ok && refused.code === "unreachable", JSON.stringify(refused));
    await cluster.start(3, { zone: "b" });
    await stage.sleep(6_000);
    const receiver = await cluster.connect({ to: [3] });
    await receiver.admin("background", { set: { isPaused: true, maxBytesPerS: null } });
    assert((await client.admin("rebalance", {})).ok);
    await restart(2, {});
    assertEquals((await statusOf(stage, 2)).moves?.updates?.map(({ zone }) => zone), ["b"]);
    assert((await client.admin("cancel", {})).ok);
    await receiver.admin("background", { set: { isPaused: false, maxBytesPerS: null } });
    await until(() => isAtRest(client, 4));
    assertEquals(await zonesOfCopies(client), new Set(["defaultdefaultdefault"]));
    assertEquals(await problemsAt(stage, 0), ["rebalance-needed"]);
    assert((await client.admin("rebalance", {})).ok);
    await until(() => isAtRest(client, 4));
    assertEquals(await zonesOfCopies(client), new Set(["bdefaultdefault"]));
  }));

Deno.test("a member whose R and W do not overlap with those of the others is reported, and a larger W is not", () =>
  withRestarts(3, async (stage, restart) => {
    await restart(1, { quorum: { r: 3, w: 1 } });
    assertEquals(await problemsAt(stage, 0), ["settings-differ"]);
    await restart(1, { quorum: { w: 3 } });
    assertEquals(await problemsAt(stage, 0), []);
  }));
