/**
 * Kills one node or all nodes with `kill -9` under load. Clients may see failures for a short time, but no
 * acknowledged write may be lost.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../mod.ts";
import { DEFAULT_ENGINE, ENGINES } from "../../../storage/engine/engines.ts";
import { IS_DAY } from "../../day.ts";
import { Fleet } from "../helpers/fleet.ts";
import { sleep } from "../helpers/harness.ts";
import { ClientWorkload } from "../helpers/workload.ts";

const CLIENTS = 6;
/** Requests may fail for this long after a node was killed. */
const WINDOW_MS = 1_000;
/** How often all nodes are killed at once. */
const KILL_ALL_ROUNDS = 2;

/** Print a line for the person who runs the tests. */
function tell(line: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(`\n  ${line}`));
}

/** Check that no acknowledged write is missing: at the first node with all replicas, at the others with R = 2. */
async function nothingLost(workload: ClientWorkload, fleet: Fleet): Promise<void> {
  for (const [index, address] of fleet.addresses().entries()) {
    assertEquals(await workload.wrong(address, index === 0 ? 3 : 2), []);
  }
}

Deno.test("kill -9 of one node under load: failures end within 1 s, and no acknowledged write is lost", async (t) => {
  await using fleet = await Fleet.start();
  for (const victim of IS_DAY ? [0] : [0, 1, 2]) {
    await t.step(`node ${victim + 1}`, async () => {
      await using workload = ClientWorkload.at(fleet.addresses(victim), CLIENTS);
      await workload.progress(300);
      assertEquals(workload.failures, [], "no request fails before the kill");

      await fleet.kill(victim);
      const killedAt = performance.now();
      await sleep(1.5 * WINDOW_MS); // requests may fail only in the first part of this time
      await workload.progress(300);
      await fleet.boot(victim);
      await fleet.whole();
      await workload.progress(300);
      await workload.stop();

      const windowMs = workload.windowAfter(killedAt);
      tell(
        `node ${victim + 1}: ${workload.failures.length} of ${workload.done} requests failed, the last ` +
          `${windowMs.toFixed(0)} ms after the kill; slowest ${workload.slowestMs.toFixed(0)} ms; ` +
          `${workload.acknowledged} writes acknowledged`,
      );
      assert(windowMs <= WINDOW_MS, workload.failures.at(-1)?.message);
      await nothingLost(workload, fleet);
    });
  }
  await t.step("planted bug: a lost value and a lost cart item are detected", async () => {
    await using workload = ClientWorkload.at(fleet.addresses(), 1);
    await workload.progress(50);
    await workload.stop();
    await using client = await Client.connect(fleet.addresses());
    await client.update(workload.keys.own[3]!, () => null, { merge: String });
    await client.update<string>(workload.keys.carts[0]!, (cart) => cart!.replace(/ .*/, ""), {
      merge: ([first]) => first,
    });
    const [value, items, ...others] = await workload.wrong(fleet.address(0), 2);
    assertMatch(value!, /^own-\d+-0-3, read .* acknowledged "value 3 of client 0", found \[\]$/);
    assertMatch(items!, /^cart-\d+-0, read .* acknowledged and missing: item-0-2 item-0-4/);
    assertEquals(others, []);
  });
});

for (const engine of IS_DAY ? [DEFAULT_ENGINE] : ENGINES) {
  Deno.test(`kill -9 of all nodes under load loses no acknowledged write if every write is synced (${engine})`, async () => {
    await using fleet = await Fleet.start({
      flags: ["--storage-sync", "always", "--storage-engine", engine],
    });
    for (let round = 0; round < KILL_ALL_ROUNDS; round++) {
      await using workload = ClientWorkload.at(fleet.addresses(), CLIENTS);
      await workload.progress(500);
      await Promise.all(fleet.servers.map((server) => server.kill()));
      await Promise.all([0, 1, 2].map((index) => fleet.boot(index)));
      await fleet.whole();
      await workload.progress(100);
      await workload.stop();
      tell(`${engine}, round ${round + 1}: ${workload.acknowledged} writes acknowledged`);
      await nothingLost(workload, fleet);
    }
  });
}
