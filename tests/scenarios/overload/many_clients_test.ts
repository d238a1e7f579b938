/**
 * Admission control (`actors/kv/admission.ts`) must be fair when many clients compete. Clients that flood a node must
 * not starve a client with few requests or make a holder lose its lock, and workers whose calls are merely slow must
 * not be refused.
 */

import { Admission } from "../../../actors/kv/admission.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { onStage } from "../helpers/stage.ts";
import {
  endOf,
  forSeconds,
  letMessagesTakeTime,
  offer,
  testPeakWithSyncsOf,
  times,
} from "../helpers/traffic_peak.ts";

Deno.test.afterEach(removeSubstitutes);

testPeakWithSyncsOf(80);

Deno.test("beside 60 flooding clients, a light client gets its reads, and an idle and a flooding holder keep their locks", () =>
  onStage({}, async ({ cluster, world, sleep }) => {
    const [light, idle, ...clients] = await times(62, () => cluster.connect());
    const locks = [await idle!.lock("a", { ttlMs: 3_000 }), await clients[0]!.lock("b", { ttlMs: 3_000 })];
    await letMessagesTakeTime(world);
    const [reads] = await Promise.all([
      sleep(2_000).then(() =>
        offer(world, () => endOf(light!.get("k", { timeoutMs: 1_000 })), forSeconds(3, 2))
      ),
      offer(world, (at) => endOf(clients[at % 60]!.set(`k${at}`, "v")), forSeconds(4, 1_200)),
    ]);
    assertEquals(
      [reads.filter(({ end }) => end !== "ok"), locks.map(({ signal }) => signal.aborted)],
      [[], [false, false]],
    );
    removeSubstitutes();
  }));

Deno.test("a flood of writes of locks waits for admission, and holds up no other client", () =>
  onStage({}, async ({ cluster, world, sleep }) => {
    const [flooding, light] = [await cluster.connect(), await cluster.connect()];
    const locks = await times(900, (at) => flooding.lock(`k${at}`, { ttlMs: 60_000 }));
    await letMessagesTakeTime(world);
    let waits = 0;
    substituteMethod(Admission.prototype, "wait", (wait) =>
      function (this: Admission, waiter, begin) {
        waits++;
        wait.call(this, waiter, begin);
      });
    const released = Promise.all(locks.map((lock) => lock.release()));
    await sleep(100);
    await (await light.lock("other", { timeoutMs: 1_500 })).release();
    await released;
    assert(waits > 600, `${waits} have waited`);
    removeSubstitutes();
  }));

Deno.test("workers that start one by one, and each await a set of 1.5 s, are not refused", () =>
  onStage({}, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect();
    await letMessagesTakeTime(world);
    const ends = new Set<string>();
    let row = 0;
    await times(600, async (worker) => {
      await sleep(worker);
      while (row < 1_800) ends.add(await endOf(client.set(`k${row++}`, "v")));
    });
    assertEquals(ends, new Set(["ok"]));
    removeSubstitutes();
  }));
