/**
 * Tests calls at healthy nodes while another member is slow, far away or restarting gracefully. A slow or distant
 * member must add little to their latency, and a graceful restart must not fail any atomic call.
 */

import { LeadershipTransfer } from "../../../actors/coordinator/atomic/leadership_transfer.ts";
import { until } from "../../../actors/coordinator/common/operation.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Client } from "../../../net/client/client.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { DISTANT_ZONES, nodeName, onStage, type Stage } from "../helpers/stage.ts";

Deno.test.afterEach(removeSubstitutes);

const CALLS = {
  get: (client: Client, n: number) => client.get(`plain${n % 50}`),
  "linearizable get": (client: Client, n: number) => client.get(`counter${n % 50}`, { linearizable: true }),
  set: (client: Client, n: number) => client.set(`plain${n % 50}`, "v"),
  increment: (client: Client, n: number) => client.increment(`counter${n % 50}`),
};
type CallName = keyof typeof CALLS;

/** Begins a call every 13 ms, so that a pause delays its full share of the calls. Returns the p90 of each kind. */
async function measure({ world, sleep }: Stage, client: Client): Promise<Record<CallName, number>> {
  const { clock } = world.environment("harness");
  const p90s = {} as Record<CallName, number>;
  for (const name of Object.keys(CALLS) as CallName[]) {
    const times: Promise<number>[] = [];
    for (let n = 0; n < 200; n++) {
      const begunAt = clock.now();
      times.push(CALLS[name](client, n).then(() => clock.now() - begunAt));
      await sleep(13);
    }
    p90s[name] = (await Promise.all(times)).sort((a, b) => a - b)[180]!;
  }
  return p90s;
}

Deno.test("a member that runs only 100 ms of every 600 at most doubles the p90 of calls at a good node", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    await using client = await cluster.connect({ to: [0] });
    const calm = await measure(stage, client);
    let isSlow = true;
    const slowing = (async () => {
      while (isSlow) {
        world.pauseNode(nodeName(2));
        await sleep(500);
        world.resumeNode(nodeName(2));
        await sleep(100);
      }
    })();
    await sleep(3_000);
    const beside = await measure(stage, client);
    isSlow = false;
    await slowing;
    for (const name of Object.keys(CALLS) as CallName[]) {
      assert(beside[name] <= 2 * calm[name], `${name}: ${beside[name]} ms instead of ${calm[name]}`);
    }
  }));

Deno.test("calls from two near zones do not wait for the third, far one", () =>
  onStage({ nodes: 6, ...DISTANT_ZONES }, async (stage) => {
    await using client = await stage.cluster.connect({ to: [2], zone: "a" });
    await stage.sleep(5_000);
    const p90s = await measure(stage, client);
    const { get, set, increment } = p90s;
    assert(get <= 25 && p90s["linearizable get"] <= 25 && set <= 50 && increment <= 90, JSON.stringify(p90s));
  }));

/** Restarts node 3 gracefully, several times, while the others take increments. Returns the failures. */
async function restartUnderIncrements(seed = 1): Promise<string[]> {
  const failures: string[] = [];
  // With few partitions, one key needs a new term while another key of its partition has a version in flight.
  await onStage({ nodes: 3, seed, node: { partitions: 3 } }, async ({ cluster, world, sleep }) => {
    let isOver = false;
    const workers = Array.from({ length: 16 }, async (_, n) => {
      await using client = await cluster.connect({ to: [n % 2] });
      while (!isOver) {
        await client.increment(`counter${n % 11}`).catch((error) => failures.push(String(error)));
      }
    });
    for (let round = 0; round < 6; round++) {
      // A new term overtakes a version most easily if the links of the old leader are the slower ones.
      const isSlow = (from: number) => (from === 2) === (round % 2 === 0);
      for (const from of [0, 1, 2]) {
        for (const to of [0, 1, 2]) {
          world.network.link(nodeName(from), nodeName(to)).delayMaxMs = isSlow(from) ? 20 : 2;
        }
      }
      await sleep(1_000);
      await cluster.stop(2);
      await sleep(300);
      await cluster.start(2);
    }
    await sleep(1_000);
    isOver = true;
    await Promise.all(workers);
  });
  return failures;
}

Deno.test(
  "a graceful restart fails no atomic call at the other nodes, neither when the node goes nor when it returns",
  async () => {
    assertEquals(await restartUnderIncrements(), []);
  },
);

for (const [method, what] of [["finishBatches", "stopping"], ["settle", "returning"]] as const) {
  Deno.test(
    `planted bug: a ${what} node does not wait for the changes in flight, and some end in doubt`,
    async () => {
      substituteMethod(LeadershipTransfer.prototype, method, () => () => until(() => true, 0));
      // The bug shows only if a term overtakes a version, and any change of the product shifts that timing.
      let failures = 0;
      for (let seed = 1; seed <= 5 && failures === 0; seed++) {
        failures = (await restartUnderIncrements(seed)).length;
      }
      assert(failures > 0);
    },
  );
}
