/**
 * Restarts two of three killed nodes with a torn record at the end of their write-ahead logs. As soon as they report
 * that they are ready, they must serve every key, although the third node is still down.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { freePorts, tearLog, until } from "../helpers/harness.ts";

Deno.test("two real nodes with torn records serve as soon as they are ready, while the third stays down", async () => {
  const ports = freePorts(3);
  // With one partition, a node that is ready can read every key.
  const flags = (place: number) => ["--partitions", "1", "--http-port", `${ports[place]}`];
  await using fleet = await Fleet.start({ flags });
  const keys = Array.from({ length: 20 }, (_, index) => `key${index}`);
  const writer = await fleet.door(0);
  await writer.setMany(keys.map((key) => [key, key]));
  await writer.increment("count");
  await Promise.all([0, 1, 2].map((place) => fleet.kill(place)));
  for (const place of [0, 1]) tearLog(`${fleet.directory(place)}/lsm/wal`);
  await Promise.all([0, 1].map((place) => fleet.boot(place)));
  for (const place of [0, 1]) {
    const readiness = async () => await (await fetch(`http://127.0.0.1:${ports[place]}/readyz`)).text();
    await until("the node is ready", async () => await readiness() === "ready\n");
    await using client = await fleet.connect(place);
    for (const key of keys) assertEquals((await client.get(key)).texts(), [key]);
    assertEquals(await client.increment("count"), 2 + place);
    assertEquals((await client.admin("status", {})).store.incomplete, 1);
  }
  await fleet.boot(2);
  await fleet.whole(({ state }) => state === "serving");
});
