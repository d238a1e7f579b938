/**
 * `list` calls that return large values must wait for a memory permit like other large calls
 * (`actors/calls/large_calls.ts`). Many such calls at once must all succeed, and must not block small listings.
 */

import { Records } from "../../../actors/replica_store/records.ts";
import type { Client } from "../../../net/client/client.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import type { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { onStage } from "../helpers/stage.ts";
import { endOf, times } from "../helpers/traffic_peak.ts";

Deno.test.afterEach(removeSubstitutes);

const list = (client: Client, prefix: string, reverse = false) =>
  Array.fromAsync(client.list({ prefix, reverse }));

/** Lets each large record that a scan returns keep its node busy, and counts these records. */
function letLargeReadsTakeTime(world: Simulation, readMs: number) {
  const reads = { count: 0 };
  substituteMethod(Records.prototype, "scan", (scan) =>
    function (this: Records, options) {
      const page = scan.call(this, options);
      const { length } = page.entries.filter(({ record }) => record.length > 1e6);
      reads.count += length;
      world.work(length * readMs);
      return page;
    });
  return reads;
}

Deno.test("48 clients list a value of 8 MB at once: all are served by one read each, and small listings pass them", () =>
  onStage({ node: { storage: { engine: "lsm" } } }, async ({ cluster, world, sleep }) => {
    const [light, ...clients] = await times(49, () => cluster.connect({ to: [0] }));
    await light!.set("{large}", new Uint8Array(8e6));
    await light!.set("{small}", "v");
    await sleep(5_000);
    const reads = letLargeReadsTakeTime(world, 70);
    const ends = times(48, (at) => endOf(list(clients[at]!, "{large}")));
    await sleep(200);
    const beganAt = world.now();
    const small = await Promise.all([
      endOf(list(light!, "{small}")),
      endOf(Array.fromAsync(light!.keys({ prefix: "{large}" }))),
    ]);
    const smallMs = world.now() - beganAt;
    assertEquals(
      [(await ends).filter((end) => end === "ok").length, reads.count, small],
      [48, 48, [
        "ok",
        "ok",
      ]],
    );
    assert(smallMs < 500, `the small listings took ${smallMs} ms`);
  }));

Deno.test("HTTP clients that list a large value at once are all served, one after the other", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, { simulation }) => {
    await send(0, "PUT", "/v1/keys/%7Ba%7D", { body: "x".repeat(2.5e6) });
    const reads = letLargeReadsTakeTime(simulation!, 200);
    const statuses = Array.from(
      { length: 16 },
      async () => (await send(0, "GET", "/v1/list?prefix=%7Ba%7D")).status,
    );
    await Promise.race(statuses);
    const firstReads = reads.count;
    assertEquals(new Set(await Promise.all(statuses)), new Set([200]));
    assert(firstReads <= 4, `${firstReads} values were read before the first answer`);
  }));

for (const engine of ["lsm", "bitcask", "memory"] as const) {
  Deno.test(`${engine}: list returns values of mixed sizes in both directions, also if an owner has missed some`, () =>
    onStage({ node: { storage: { engine } } }, async ({ cluster }) => {
      const sizes = [1, 40_000, 40_000, 1_100_000, 1, 65_400, 300_000, 300_000, 600, 560_000];
      const writer = await cluster.connect({ to: [1] });
      await writer.admin("background", { set: { isPaused: true, maxBytesPerS: null } });
      for (const [at, size] of sizes.entries()) {
        if (at === 6) await cluster.stop(0);
        await writer.set(`{a}${at}`, new Uint8Array(size));
      }
      await cluster.start(0);
      const reader = await cluster.connect({ to: [0] });
      for (const reverse of [true, false]) {
        const found = (await list(reader, "{a}", reverse)).map((entry) => entry.bytes()!.length);
        assertEquals(found, reverse ? sizes.toReversed() : sizes);
      }
    }));
}
