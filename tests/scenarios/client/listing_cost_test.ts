/**
 * The work of a listing, or of expiring keys, must be proportional to the size of the result rather than the size of
 * the store. The tests count the data that the storage engines return.
 */

import type { ScanPage } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import type { Client } from "../../../net/client/client.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import { onStage } from "../helpers/stage.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";

/** Returns the options of three nodes, and a function that returns what they have read since its last call. */
function counting() {
  let read = { records: 0, sizeBytes: 0 };
  const count = (record: Uint8Array | null) =>
    void (record && (read.records++, read.sizeBytes += record.length));
  const openData: typeof openEngine = async (...how) => {
    const engine = await openEngine(...how);
    const [get, scan] = [engine.get.bind(engine), engine.scan.bind(engine)];
    engine.get = (partition: number, key: Uint8Array) => {
      const record = get(partition, key);
      return count(record), record;
    };
    engine.scan = (options) => {
      const page = scan(options) as ScanPage;
      for (const { record } of page.entries) count(record);
      return page;
    };
    return engine;
  };
  const take = () => [read, read = { records: 0, sizeBytes: 0 }][0]!;
  return { options: { nodes: 3, internals: () => opening("data", openData) }, take };
}

const names = (count: number) => Array.from({ length: count }, (_, n) => `${n}`.padStart(5, "0"));
const LARGE = new Uint8Array(20_000);

const TAG = "{queue}:";

/** Lists the keys of the tag, and returns them without it. */
function listNames(client: Client, limit: number, reverse = false): Promise<string[]> {
  return Array.fromAsync(client.list({ prefix: TAG, limit, reverse }), ({ key }) => key.slice(TAG.length));
}

Deno.test("scans: a listing of keys reads no values", () => {
  const { options, take } = counting();
  return onStage(options, async ({ cluster }) => {
    const client = await cluster.connect();
    for (const key of names(20)) await client.set(key, LARGE, { w: 3 });
    take();
    assertEquals((await Array.fromAsync(client.keys())).sort(), names(20));
    assertEquals(take(), { records: 2 * 20, sizeBytes: 2 * 20 * 512 });
  });
});

Deno.test("scans: keys expire after all nodes have restarted, and no lasting value is read for that", () => {
  const { options, take } = counting();
  return onStage(options, async ({ cluster, sleep }) => {
    await sleep(3_000); // until the members agree on the time
    const writer = await cluster.connect();
    for (const key of names(100)) await writer.set(`lasting ${key}`, LARGE, { w: 3 });
    for (const key of names(100)) await writer.set(key, "v", { ttlMs: 25_000, w: 3 });
    for (const index of [0, 1, 2]) cluster.kill(index);
    for (const index of [0, 1, 2]) await cluster.start(index);
    await sleep(15_000);
    take();
    await sleep(15_000);
    assert(take().sizeBytes < 100 * LARGE.length / 10);
    const { store } = await (await cluster.connect()).admin("status", {});
    assertEquals(store.tombstones.known, 100);
  });
});

testWithSubstitutes("scans: the first entry of a queue costs little, whatever was deleted before it", () => {
  const { options, take } = counting();
  stopAntiEntropy();
  return onStage(options, async ({ cluster, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    await Promise.all(names(600).map((name) => client.set(TAG + name, "v", { w: 3 })));
    await Promise.all(names(400).map((name) => client.delete(TAG + name, { w: 3 })));
    assertEquals(await listNames(client, 1), ["00400"]);
    take();
    assertEquals([await listNames(client, 1), take().records], [["00400"], 6]);
    // A key returns among the tombstones, and is deleted again while node 0 is away.
    await client.set(TAG + "00200", "v", { w: 3 });
    assertEquals(await listNames(client, 1), ["00200"]);
    cluster.kill(0);
    const other = await cluster.connect({ to: [1] });
    await other.delete(TAG + "00200");
    await other.set(TAG + "00300", "v");
    await cluster.start(0);
    await sleep(5_000);
    assertEquals(await listNames(await cluster.connect({ to: [0] }), 1), ["00300"]);
  });
});

testWithSubstitutes(
  "scans: the last entries of a tag cost little, and are right on a node that was away",
  () => {
    const { options, take } = counting();
    stopAntiEntropy();
    return onStage({ ...options, node: { storage: { engine: "lsm" } } }, async ({ cluster, sleep }) => {
      const last = (client: Client, limit: number) => listNames(client, limit, true);
      const client = await cluster.connect({ to: [1] });
      await Promise.all(names(300).map((name) => client.set(TAG + name, "v", { w: 3 })));
      take();
      assertEquals([await last(client, 10), take().records], [names(300).slice(-10).reverse(), 2 * 10]);
      cluster.kill(0);
      await Promise.all(names(300).slice(100).map((name) => client.delete(TAG + name)));
      for (const name of ["00200 new", "00300"]) await client.set(TAG + name, "v");
      await cluster.start(0);
      await sleep(5_000);
      const returned = await cluster.connect({ to: [0] });
      assertEquals(await last(returned, 4), ["00300", "00200 new", "00099", "00098"]);
      assertEquals(await last(returned, Infinity), [...names(100), "00200 new", "00300"].reverse());
    });
  },
);
