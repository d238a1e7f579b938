/**
 * Tests the availability of atomic changes when a leader fails, a link breaks or a disk hangs (items 78 to 80 of
 * `tests/FAULTS.md`). Changes must succeed again within 5 s wherever a majority of the key's owners is reachable, and
 * must fail quickly elsewhere.
 */

import { FRESH_MS } from "../../../actors/calls/timeouts.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { ChangeAttempt, LeaderRouter } from "../../../actors/coordinator/atomic/leader_router.ts";
import { failureOf, nodeName, others, replicasOf } from "../helpers/stage.ts";
import {
  type AtomicStage,
  Counting,
  hasFailed,
  isInDoubt,
  keysOf,
  maxTerms,
  onAtomicStage,
  redisAt,
} from "../helpers/counter_clients.ts";

const KEYS = keysOf(24);
/** Changes must succeed again this long after a fault. */
const RECOVERY_MS = 5_000;
/** A call without a majority must fail within this time. Its deadline is 5 s. */
const QUICK_MS = 2_500;

/** Call this when a fault has begun. Asserts that all clients succeed again in time, and for `forMs` after that. */
async function assertProgress(stage: AtomicStage, counting: Counting, forMs: number, when: string) {
  const [faultMs, termsBefore] = [stage.world.now(), stage.terms.length];
  await stage.sleep(RECOVERY_MS);
  const served = counting.counts.filter((count) =>
    count.begunMs > faultMs && count.key === KEYS[0] && !hasFailed(count)
  );
  const starved = counting.names.filter((name) => !served.some(({ by }) => by === name));
  assertEquals(starved, [], `clients have no success within ${RECOVERY_MS} ms ${when}`);
  await counting.assertSucceeds(forMs, when);
  const terms = maxTerms(stage.terms.slice(termsBefore));
  assert(terms <= 1, `a partition has had ${terms} new terms ${when}`);
}

/** The first owner of the hot key is away for a while, and returns. */
function loseLeader(nodes: number, how: "killed" | "hung"): Promise<void> {
  return onAtomicStage({ nodes }, async (stage) => {
    const { cluster, world, sleep, terms } = stage;
    const client = await cluster.connect();
    const leader = (await replicasOf(client, KEYS[0]!))[0]!;
    await client.increment(KEYS[0]!, 0);
    const { partition, node } = terms[0]!;
    assertEquals(node, cluster.node(leader).id);
    const counting = new Counting(stage, KEYS, 250);
    await counting.startAt(others(nodes, leader));
    counting.startNative("client of all nodes", await cluster.connect());
    await counting.assertSucceeds(1_000);

    // This client's node has just heard from the leader, so it sends the next change there without a probe.
    const hasty = await cluster.connect({ to: others(nodes, leader).slice(0, 1) });
    await hasty.increment(KEYS[0]!, 0);
    if (how === "killed") cluster.kill(leader);
    else world.pauseNode(nodeName(leader));
    counting.startNative("client that calls at once", hasty);
    await assertProgress(stage, counting, 10_000, `after the leader was ${how}`);

    const returnMs = world.now();
    if (how === "killed") await cluster.start(leader);
    else world.resumeNode(nodeName(leader));
    // The members notice the return one after the other, so the term may change hands a few times.
    await sleep(RECOVERY_MS);
    const termsBefore = terms.length;
    await counting.assertSucceeds(3_000, "after the leader has returned");
    const failed = counting.since(returnMs).filter(hasFailed);
    assert(failed.length <= 3 && failed.every(isInDoubt), JSON.stringify(failed));
    assertEquals(terms.findLast((term) => term.partition === partition)!.node, node);
    assert(maxTerms(terms.slice(termsBefore)) <= 1, `${maxTerms(terms.slice(termsBefore))} new terms`);
    await counting.assertCounted(client);
  });
}

type Cut = readonly [from: number, to: number, isTwoWay: boolean];

/** Cuts one link after the other, while clients work at all nodes. */
function cutLinks(nodes: number, cuts: readonly Cut[], forMs: number): Promise<void> {
  return onAtomicStage({ nodes }, async (stage) => {
    const { cluster, world } = stage;
    const counting = new Counting(stage, KEYS, 350);
    await counting.startAt(others(nodes));
    await counting.assertSucceeds(2_000);
    for (const [from, to, isTwoWay] of cuts) {
      world.network.cut(nodeName(from), nodeName(to));
      if (isTwoWay) world.network.cut(nodeName(to), nodeName(from));
      const when = `after a ${isTwoWay ? "two" : "one"}-way cut from ${nodeName(from)} to ${nodeName(to)}`;
      await assertProgress(stage, counting, forMs, when);
      world.network.heal();
      await counting.assertSucceeds(1_500, `when the link is back ${when}`);
    }
    await counting.assertCounted(await cluster.connect());
  });
}

function pairsOf(nodes: number): (readonly [number, number])[] {
  return others(nodes).flatMap((a) => others(a).map((b) => [a, b] as const));
}

for (const nodes of [3, 5]) {
  for (const how of ["killed", "hung"] as const) {
    Deno.test(`FAULTS 78: if the leader is ${how}, changes succeed again within 5 s (${nodes} nodes)`, () =>
      loseLeader(nodes, how));
  }

  Deno.test(`FAULTS 79: whichever link is cut, changes succeed within 5 s, under one leader (${nodes} nodes)`, () => {
    const cuts = pairsOf(nodes).flatMap(([a, b], index): Cut[] => {
      const ways: Cut[] = [[a, b, true], [a, b, false], [b, a, false]];
      return nodes === 3 ? ways : [ways[index % 3]!];
    });
    return cutLinks(nodes, cuts, 1_500);
  });

  Deno.test(`FAULTS 79: changes keep succeeding while a cut link is closed and dialled again (${nodes} nodes)`, () =>
    cutLinks(nodes, [[0, 1, nodes === 3]], 25_000));
}

Deno.test("a first owner that reaches some owners, but no majority, leaves the term alone", () =>
  onAtomicStage({ nodes: 5, node: { quorum: { n: 5, r: 2, w: 2 } } }, async (stage) => {
    const { cluster, world } = stage;
    const client = await cluster.connect();
    const [leader, ...rest] = await replicasOf(client, KEYS[0]!);
    world.network.partition([nodeName(leader!)], rest.slice(0, 3).map(nodeName));
    await stage.sleep(500);
    const counting = new Counting(stage, KEYS.slice(0, 1), 1_500);
    await counting.startAt(others(5));
    await assertProgress(stage, counting, 20_000, "after the first owner has lost its majority");
    await counting.assertCounted(client);
  }));

Deno.test("if the disk of the leader hangs, the next owner leads within 5 s, until the disk works again", () =>
  onAtomicStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep, terms } = stage;
    const client = await cluster.connect();
    const leader = (await replicasOf(client, KEYS[0]!))[0]!;
    const counting = new Counting(stage, KEYS.slice(0, 1), 500);
    await counting.startAt(others(3));
    await counting.assertSucceeds(1_500);
    const { faults } = world.disk(nodeName(leader));
    const { syncMinMs, syncMaxMs } = faults;
    Object.assign(faults, { syncMinMs: 12_000, syncMaxMs: 12_000 });
    await assertProgress(stage, counting, 25_000, "after the disk has stopped");
    Object.assign(faults, { syncMinMs, syncMaxMs });
    await counting.stop();
    await sleep(30_000);
    await counting.assertCounted(client);
    assertEquals(terms.at(-1)!.node, cluster.node(leader).id);
  }));

Deno.test("if all disks take more than a second for a sync, changes succeed, and the leader seldom gives way", () =>
  onAtomicStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect();
    assertEquals(await client.increment("k"), 1);
    for (const index of others(3)) {
      Object.assign(stage.world.disk(nodeName(index)).faults, { syncMinMs: 1_100, syncMaxMs: 1_500 });
    }
    for (let sum = 2; sum < 12; sum++) assertEquals(await client.increment("k"), sum);
    assert(stage.terms.length <= 3, `${stage.terms.length} terms`);
  }));

Deno.test("planted bug: no member passes changes on, and two leaders take the term from each other", async () => {
  substituteMethod(LeaderRouter.prototype, "findHop", () =>
    function* (this: LeaderRouter, leader) {
      return (yield* this.reaches(leader)) ? leader : null;
    });
  const cuts = pairsOf(3).map(([a, b]): Cut => [a, b, true]);
  await assertRejects(() => cutLinks(3, cuts, 1_500), Error, "new terms");
});

Deno.test("planted bug: a node does not watch the leader that owes it an answer, and waits too long", async () => {
  substituteMethod(ChangeAttempt.prototype, "onTick", () => () => undefined);
  await assertRejects(() => loseLeader(3, "hung"), Error, "no success within");
});

for (const nodes of [3, 5]) {
  for (const how of ["killed", "hung"] as const) {
    for (const left of nodes === 3 ? [0, 2] : [1]) {
      const title = `if all owners but number ${left + 1} are ${how}, atomic calls fail quickly`;
      Deno.test(`FAULTS 80: ${title}, and plain writes go on (${nodes} nodes)`, () =>
        onAtomicStage({ nodes }, async (stage) => {
          const { cluster, world, sleep, until } = stage;
          const owners = await replicasOf(await cluster.connect(), "k");
          const gone = owners.filter((_, position) => position !== left);
          const clients = await Promise.all(
            others(nodes, ...gone).map(async (index) =>
              [await cluster.connect({ to: [index] }), index] as const
            ),
          );
          const timed = async <T>(what: string, call: Promise<T>) => {
            const [begunMs, result] = [world.now(), await call];
            assert(world.now() - begunMs < QUICK_MS, `${what} took ${world.now() - begunMs} ms`);
            return result;
          };
          const [first] = clients[0]!;
          assertEquals(await first.increment("k"), 1);
          await sleep(500);
          for (const index of gone) how === "killed" ? cluster.kill(index) : world.pauseNode(nodeName(index));
          // The first calls come before gossip has noticed anything. Any sooner, a leader that happens to have just
          // answered would still be sent the change, whose outcome would rightly be in doubt.
          for (const waitMs of [FRESH_MS + 10, 15_000]) {
            await sleep(waitMs);
            for (const [client, index] of clients) {
              // A node that loses its majority closes the connections that it has at that moment.
              const ask = async (command: string) => (await redisAt(stage, index)).ask(command);
              const calls = {
                increment: () => client.increment("k"),
                compareAndSet: () => client.compareAndSet("k", "mine", {}),
                get: () => client.get("k", { linearizable: true }),
              };
              for (const [name, call] of Object.entries(calls)) {
                const { code, definite, message } = await timed(name, failureOf(call()));
                assertEquals([code, definite], ["quorum-unmet", true], `${name}: ${message}`);
                assertMatch(message, /majority|quorum is 2/);
              }
              for (const command of ["INCR k", "SET k v NX", "GETDEL k", "GET k", "SET k v"]) {
                assertMatch(
                  `${await timed(command, ask(command))}`,
                  /^-CLUSTERDOWN .*(majority|quorum is 2)/,
                  command,
                );
              }
            }
          }
          // Three nodes have no fallback, so there the caller must be content with one copy.
          const options = nodes === 3 ? { w: 1 } : {};
          await first.put("k", "5", options);
          await first.set("k", "7", options);
          for (const index of gone) {
            how === "killed" ? await cluster.start(index) : world.resumeNode(nodeName(index));
          }
          await until(async () => {
            const found = await first.get("k", { r: 3 }).catch(() => null);
            return found?.text(([winner]) => winner) === "7";
          });
          await sleep(1_000); // until all members have noticed the return
          assertEquals(await first.increment("k"), 8);
        }));
    }
  }
}
