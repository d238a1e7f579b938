/**
 * Runs clusters with one slow member, in fixed cases and in cases drawn from random seeds. The slow member must not
 * harm requests that do not need it, and `status` must name it.
 *
 * `SLOW_CASES=200` runs more random cases, and `SLOW_SEED` sets the first seed.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { SelfCheck } from "../../../actors/coordinator/atomic/self_check.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { IS_DAY } from "../../day.ts";
import { onStage, statusOf } from "../helpers/stage.ts";
import {
  assertUnharmed,
  drawCase,
  playCase,
  type SlowCase,
  slowDown,
  type SlowResult,
} from "../helpers/slow_member_sweep.ts";

const CASES = Number(Deno.env.get("SLOW_CASES") ?? (IS_DAY ? 4 : 30));
const FIRST_SEED = Number(Deno.env.get("SLOW_SEED") ?? Math.floor(Math.random() * 1e9));

const ONE_OF_FIVE_DEAD = { seed: 1, nodes: 5, hasDead: true, requestsPerS: 50 };
const THREE = { seed: 1, nodes: 3, hasDead: false, requestsPerS: 50 };

/** The problem that `status` must report, if the slowdown is too large to be mistaken for normal operation. */
function expectedProblem({ resource, slowdownMs }: SlowCase): RegExp | null {
  if (resource === "disk" && slowdownMs > 300) return /disk-slow/;
  if (resource === "reads" && slowdownMs > 300) return /disk-slow/;
  const isStarved = (resource === "cpu" && slowdownMs >= 30) || (resource === "starved" && slowdownMs >= 400);
  return isStarved ? /member-(slow|unreachable|down)/ : null;
}

function countFailures({ requests }: SlowResult): number {
  return requests.filter(({ error }) => error !== null).length;
}

async function judge(slowCase: SlowCase): Promise<SlowResult> {
  const result = await playCase(slowCase);
  const problems = result.problems.join();
  if (slowCase.resource === "wan") {
    // An atomic call makes several round trips in a row, and rarely so many of them are delayed that it times out.
    assert(countFailures(result) <= result.requests.length / 100, `${countFailures(result)} requests failed`);
    assertEquals(problems, "", "a lossy WAN makes no member faulty");
    return result;
  }
  assertUnharmed(result);
  assert(
    expectedProblem(slowCase)?.test(problems) ?? true,
    `status must name the member, but reports: ${problems}`,
  );
  const isOnlyDistant = slowCase.resource === "links" && slowCase.slowdownMs <= 700;
  if (isOnlyDistant) assertEquals(problems, "", "a distant member is no problem");
  return result;
}

for (const cluster of [THREE, ONE_OF_FIVE_DEAD]) {
  Deno.test(`the control: among ${cluster.nodes} nodes, a dead member fails only the requests that need it`, async () => {
    const { requests } = await judge({ ...cluster, resource: "dead", slowdownMs: 0 });
    assertEquals(requests.filter(({ needsSlow, error }) => needsSlow && error === null), []);
  });
}

for (const slowdownMs of [700, 1_500]) {
  for (const [requestsPerS, prefix] of [[150, ""], [15, "{b}"]] as const) {
    const load = `${requestsPerS} plain writes per second${prefix && " on one tag"}`;
    Deno.test(`${load} use fallbacks instead of waiting for a disk that syncs in ${slowdownMs} ms`, async () => {
      const slowCase = { ...ONE_OF_FIVE_DEAD, resource: "disk", slowdownMs, requestsPerS, prefix } as const;
      const { requests } = await judge({ ...slowCase, calls: ["put", "set"] });
      assert(requests.some(({ tookMs }) => tookMs > 100), "some keys must have the slow and the dead owner");
      assertEquals(requests.filter(({ tookMs }) => tookMs > 500), []);
    });
  }
}

for (const slowdownMs of [700, 3_000]) {
  Deno.test(`a member whose disk reads take ${slowdownMs} ms harms no request that does not need it`, async () => {
    await judge({ ...ONE_OF_FIVE_DEAD, resource: "reads", slowdownMs });
  });
}

Deno.test("on a lossy WAN, healthy leaders are not bypassed, so hardly any request fails", async () => {
  let failures = 0;
  for (let seed = 1; seed <= 5; seed++) {
    failures += countFailures(await judge({ ...THREE, seed, resource: "wan", slowdownMs: 600 }));
  }
  assert(failures <= 3, `${failures} of 2,500 requests failed`);
});

for (const [cluster, slowdownMs] of [[THREE, 100], [THREE, 400], [ONE_OF_FIVE_DEAD, 30]] as const) {
  Deno.test(`among ${cluster.nodes} nodes, one that needs ${slowdownMs} ms per event loses its leadership`, async () => {
    await judge({ ...cluster, resource: "cpu", slowdownMs });
  });
}

for (const [resource, slowdownMs] of [["starved", 900], ["starved", 1_500]] as const) {
  Deno.test(`peers replace and name a leader that cannot announce its slowness (${resource}, ${slowdownMs} ms)`, async () => {
    using _scope = replacementScope();
    replaceMethod(SelfCheck.prototype, "onBeat", () => () => {});
    await judge({ ...THREE, resource, slowdownMs });
  });
}

for (const slowdownMs of [420, 490, 560]) {
  Deno.test(`status names a member that pauses for ${slowdownMs} ms at a time, although calls queue on it`, async () => {
    await judge({
      ...THREE,
      seed: 296893733,
      hasDead: true,
      resource: "starved",
      slowdownMs,
      requestsPerS: 100,
    });
  });
}

// The healthy nodes fail calls that need the starved member, which makes the client avoid them for a while.
for (const [seed, slowdownMs] of [[1, 1_100], [1, 1_500], [4, 1_500], [3, 1_800]] as const) {
  Deno.test(`a client prefers healthy nodes to one that pauses for ${slowdownMs} ms at a time (seed ${seed})`, async () => {
    await judge({ ...ONE_OF_FIVE_DEAD, seed, resource: "starved", slowdownMs });
  });
}

for (const slowdownMs of [250, 400, 700, 3_000]) {
  Deno.test(`a link delay of ${slowdownMs} ms to one member does not affect requests that do not need it`, async () => {
    await judge({ ...ONE_OF_FIVE_DEAD, resource: "links", slowdownMs, requestsPerS: 80 });
  });
}

for (
  const [resource, slowdownMs] of [["links", 150], ["links", 400], ["disk", 700], ["starved", 400]] as const
) {
  Deno.test(`requests that need a slow member still succeed (${resource}, ${slowdownMs} ms)`, async () => {
    const { requests } = await judge({ ...ONE_OF_FIVE_DEAD, resource, slowdownMs });
    assert(requests.some(({ needsSlow }) => needsSlow));
    assertEquals(requests.filter(({ error }) => error !== null), []);
  });
}

for (const slowdownMs of [400, 700, 900]) {
  Deno.test(`a listing waits for an owner with a link delay of ${slowdownMs} ms if it needs that owner`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      const client = await stage.cluster.connect({ to: [0] });
      await client.set("{tag}key", "value");
      stage.cluster.kill(1);
      await slowDown(stage, 2, { resource: "links", slowdownMs }, () => true);
      await stage.sleep(20_000);
      assertEquals(await Array.fromAsync(client.list({ prefix: "{tag}" }), ({ key }) => key), ["{tag}key"]);
    }));
}

for (const slowdownMs of [4_000, 6_000, 8_100]) {
  Deno.test(`status keeps naming a member that runs only once in ${slowdownMs} ms`, () =>
    onStage({ nodes: 5 }, async (stage) => {
      let isOver = false;
      const fault = slowDown(stage, 0, { resource: "starved", slowdownMs }, () => isOver);
      await stage.sleep(20_000);
      for (let second = 20; second < 40; second++) {
        const { problems } = (await statusOf(stage, 2)).health;
        assert(problems.some(({ member }) => member === stage.cluster.addressOf(0)), `after ${second} s`);
        await stage.sleep(1_000);
      }
      isOver = true;
      await fault;
    }));
}

Deno.test("in fresh cases, a slow member harms no request that does not need it, and status names it", async (test) => {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + CASES; seed++) {
    const slowCase = drawCase(seed);
    await test.step(JSON.stringify(slowCase), async () => void await judge(slowCase));
  }
});
