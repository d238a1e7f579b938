/**
 * Tests that deleted and expired values, moved partitions and delivered hints free their disk space, even without
 * further writes. A node with a full disk must accept deletes, and recover without an operator.
 */

import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { compactDirectory } from "../../../actors/node/offline/inspect.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { DEFAULT_ENGINE, type EngineName, ENGINES } from "../../../storage/engine/engines.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { IS_DAY } from "../../day.ts";
import { failureOf, nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";
import { isAtRest, newcomer } from "../helpers/membership_under_load.ts";

const MIB = 1024 * 1024;
const RESERVE_BYTES = 4 * MIB;
const DISK_BYTES = 12 * MIB;
/** It does not compress, so a full disk stays full until values are removed. */
const VALUE = new SimulatedRandom("value").bytes(50_000);

function stage(engine: EngineName, nodes: number, play: (stage: Stage) => Promise<void>): Promise<void> {
  return onStage({ nodes, node: { storage: { engine, reserveBytes: RESERVE_BYTES } } }, async (stage) => {
    await stage.sleep(500); // until the space is reserved
    await play(stage);
  });
}

function reserveOf({ world }: Stage, index = 0): number {
  return world.disk(nodeName(index)).snapshot().get("data/reserve.denamo")?.length ?? 0;
}

/** The size of a node's files, without the reserve. */
function usedBy(stage: Stage, index = 0): number {
  return stage.world.disk(nodeName(index)).usedBytes - reserveOf(stage, index);
}

async function write(client: Client, count: number, options = {}): Promise<void> {
  for (let n = 0; n < count; n++) await client.put(`k${n}`, VALUE, options);
}

function succeeds(call: Promise<unknown>): Promise<boolean> {
  return call.then(() => true, () => false);
}

/** Limits the disk of the first node, and writes until a write fails. Returns the number of values. */
async function fill(stage: Stage, client: Client, options = {}): Promise<number> {
  stage.world.disk(nodeName(0)).faults.capacityBytes = DISK_BYTES;
  for (let n = 0;; n++) {
    if (!await succeeds(client.put(`k${n}`, VALUE, { timeoutMs: 500, ...options }))) return n;
  }
}

for (const engine of IS_DAY ? [DEFAULT_ENGINE] : ENGINES) {
  Deno.test(`deleted values free their space without further writes, while a member is away (${engine})`, () =>
    stage(engine, 3, async (stage) => {
      const client = await stage.cluster.connect({ to: [0] });
      await write(client, 60);
      await stage.cluster.stop(2); // so no tombstone is collected
      for (let n = 0; n < 60; n++) if (n % 5 > 0) await client.delete(`k${n}`);
      stage.cluster.kill(1);
      await stage.cluster.start(1);
      await stage.sleep(70_000);
      for (const index of [0, 1]) {
        assert(usedBy(stage, index) < MIB, `${usedBy(stage, index)} bytes are left`);
      }
      for (let n = 0; n < 60; n++) assertEquals((await client.get(`k${n}`)).values.length, n % 5 > 0 ? 0 : 1);
    }));

  Deno.test(`expired values free their space without further writes (${engine})`, () =>
    stage(engine, 1, async (stage) => {
      await write(await stage.cluster.connect(), 60, { ttlMs: 5_000 });
      await stage.sleep(70_000);
      assert(usedBy(stage) < MIB / 4, `${usedBy(stage)} bytes are left`);
    }));

  Deno.test(`partitions that were handed to a new member free their space (${engine})`, () =>
    onStage({ nodes: 3, machines: 4, node: { storage: { engine } } }, async (stage) => {
      const { cluster } = stage;
      await write(await cluster.connect({ to: [0] }), 160, { w: 3 });
      await cluster.start(3);
      const candidate = await cluster.connect({ to: [3] });
      await candidate.admin("join", { known: cluster.node(0).address }, { timeoutMs: 30_000 });
      await stage.sleep(100_000);
      const usedBytes = [0, 1, 2, 3].reduce((sum, index) => sum + usedBy(stage, index), 0);
      assert(usedBytes < 3.3 * 160 * VALUE.length, `${usedBytes} bytes are used`);
    }));

  Deno.test(`a member that hands over a tenth of its data frees that space within seconds (${engine})`, () =>
    onStage({ nodes: 3, machines: 4, node: { partitions: 64, storage: { engine } } }, async (stage) => {
      const { cluster } = stage;
      const client = await cluster.connect({ to: [0] });
      await write(client, 160, { w: 3 });
      const allBytes = () => [0, 1, 2].reduce((sum, index) => sum + usedBy(stage, index), 0);
      const before = allBytes();
      const { client: joiner } = await newcomer(stage, 4001, { partitions: 64, weight: 0.3 });
      await joiner.admin("join", { known: cluster.node(0).address }, { timeoutMs: 30_000 });
      await stage.until(() => isAtRest(client, 4));
      await stage.sleep(5_000);
      const movedBytes = (await joiner.admin("status", {})).store.engine.keys * VALUE.length;
      assert(movedBytes > before / 20 && movedBytes < before / 9, `${movedBytes} of ${before} bytes moved`);
      assert(
        before - allBytes() > 0.9 * movedBytes,
        `${before - allBytes()} of ${movedBytes} bytes were freed`,
      );
      for (let n = 0; n < 160; n++) assertEquals((await client.get(`k${n}`, { r: 3 })).values.length, 1);
    }));

  Deno.test(`delivered hints free their space (${engine})`, () =>
    stage(engine, 4, async (stage) => {
      const hintBytes = () =>
        [0, 1, 2].flatMap((index) => [...stage.world.disk(nodeName(index)).snapshot()])
          .reduce((sum, [path, bytes]) => sum + (path.startsWith("data/hints") ? bytes?.length ?? 0 : 0), 0);
      await stage.cluster.stop(3);
      await stage.sleep(10_000);
      await (await stage.cluster.connect({ to: [0] })).put("k0", new Uint8Array(2 * MIB), { w: 3 });
      await (await stage.cluster.connect({ to: [0] })).put("k1", new Uint8Array(2 * MIB), { w: 3 });
      assert(hintBytes() > 2 * MIB);
      await stage.cluster.start(3);
      await stage.sleep(65_000);
      assert(hintBytes() < MIB / 4, `${hintBytes()} bytes are left`);
    }));

  Deno.test(`a cache that has filled its disk takes writes again when its values have expired (${engine})`, () =>
    stage(engine, 1, async (stage) => {
      const client = await stage.cluster.connect();
      for (let round = 0; round < 2; round++) {
        let count = await fill(stage, client, { ttlMs: 20_000 });
        await stage.sleep(3_000); // a compaction may hold a part of the space at the first refusal
        while (await succeeds(client.put(`k${count}`, VALUE, { timeoutMs: 500, ttlMs: 17_000 }))) count++;
        assert(count > 120, `only ${count} values fit in round ${round}`);
        await stage.sleep(60_000);
        assertEquals((await statusOf(stage, 0)).state, "under-replicated"); // not `full: …`
      }
    }));

  Deno.test(`a full disk recovers by expiry although background work is paused (${engine})`, () =>
    stage(engine, 1, async (stage) => {
      const client = await stage.cluster.connect();
      await client.admin("background", { set: { maxBytesPerS: null, isPaused: true } });
      await fill(stage, client, { ttlMs: 5_000 });
      await stage.sleep(50_000);
      await write(client, 100);
    }));

  Deno.test(`a full disk refuses values and keeps its reserve, but takes deletes and recovers (${engine})`, () =>
    stage(engine, 1, async (stage) => {
      const client = await stage.cluster.connect();
      let count = await fill(stage, client);
      for (let pause = 0; pause < 3; pause++) {
        await stage.sleep(2_000);
        while (await succeeds(client.put(`k${count}`, VALUE, { timeoutMs: 500 }))) {
          count++;
        }
      }
      await stage.sleep(2_000);
      assertEquals(reserveOf(stage), RESERVE_BYTES);
      stage.cluster.kill(0);
      await stage.cluster.start(0);
      const again = await stage.cluster.connect();
      assertMatch(
        (await failureOf(again.put("more", new Uint8Array(MIB), { timeoutMs: 500 }))).message,
        /full/,
      );
      for (let n = 0; n < count; n += 10) await again.delete(`k${n}`);
      await stage.sleep(10_000);
      for (let n = 0; n < count / 20; n++) await again.put(`new${n}`, VALUE);
      for (let n = 0; n < count; n++) {
        assertEquals((await again.get(`k${n}`)).values.length, n % 10 > 0 ? 1 : 0);
      }
    }));

  Deno.test(`replica writes and repair leave the reserve of a full member alone (${engine})`, () =>
    stage(engine, 3, async (stage) => {
      stage.world.disk(nodeName(0)).faults.capacityBytes = 2 * RESERVE_BYTES;
      const client = await stage.cluster.connect({ to: [1] });
      await write(client, 120);
      await stage.sleep(12_000);
      assertEquals(reserveOf(stage), RESERVE_BYTES);
      for (let n = 0; n < 70; n++) await client.delete(`k${n}`, { w: 3 });
      await stage.sleep(10_000);
      await client.put("again", VALUE, { w: 3 });
    }));

  Deno.test(`a full disk recovers if its expired values are smaller than their tombstones (${engine})`, () =>
    onStage({ nodes: 1, node: { storage: { engine, reserveBytes: MIB / 2 } } }, async (stage) => {
      await stage.sleep(500);
      // So small a store has one segment. With its tombstones, it must fit into the reserve that the deletes leave.
      stage.world.disk(nodeName(0)).faults.capacityBytes = MIB * 11 / 16;
      const client = await stage.cluster.connect();
      for (let round = 0; round < 2; round++) {
        let count = 0;
        const options = { ttlMs: 20_000, timeoutMs: 500 };
        for (let tries = 0; tries < 2; tries++, await stage.sleep(3_000)) {
          while (await succeeds(client.put(`${round}:${count}`, "x", options))) count++;
        }
        assert(count > 700, `only ${count} values fit in round ${round}`);
        if (round === 0) await stage.sleep(360_000); // until the tombstones are collected
      }
    }));

  Deno.test(`storage compact frees space on a disk that clients have filled (${engine})`, () =>
    stage(engine, 1, async (stage) => {
      const client = await stage.cluster.connect();
      const count = await fill(stage, client);
      for (let n = 0; n < count; n += 2) await client.delete(`k${n}`);
      stage.cluster.kill(0);
      const { stores: [store] } = await compactDirectory(
        stage.world.environment(nodeName(0)),
        "data",
        () => {},
      );
      assert(
        store!.after.diskBytes < 0.55 * count * VALUE.length,
        `${store!.after.diskBytes} bytes are left`,
      );
      stage.world.killNode(nodeName(0));
      await stage.cluster.start(0);
    }));
}

for (const partitions of [8, 128]) {
  Deno.test(`a new member with a full disk does not fetch its ${partitions} partitions again and again`, () =>
    onStage({ nodes: 3, machines: 4, node: { partitions } }, async (stage) => {
      const { cluster, world, sleep } = stage;
      const client = await cluster.connect({ to: [0] });
      const keys = Array.from({ length: 200 }, (_, n) => `k${n}`);
      const value = new Uint8Array(6_000);
      await Promise.all(keys.map((key) => client.put(key, value, { w: 3 })));
      const { client: joiner } = await newcomer(stage, 4001, {
        partitions,
        storage: { path: "data", reserveBytes: RESERVE_BYTES },
      });
      await sleep(1_000); // until the space is reserved
      const disk = world.disk("newcomer4001");
      disk.faults.capacityBytes = disk.usedBytes + 100_000;
      await joiner.admin("join", { known: cluster.node(0).address }, { timeoutMs: 30_000 });
      const spentAfter = async (ms: number) => {
        await sleep(ms);
        const senders = await Promise.all([0, 1, 2].map((index) => statusOf(stage, index)));
        return senders.reduce((sum, { background }) => sum + background.spentBytes, 0);
      };
      const before = await spentAfter(5_000);
      const spentBytes = await spentAfter(5_000) - before;
      // Each second, the new member may try to finish the one partition that it has begun.
      const groups = Map.groupBy(keys, (key) => partitionOf(encodeUtf8(key), partitions));
      const maxBytes = 5 * 1.1 * Math.max(...groups.values().map(({ length }) => length)) * value.length;
      assert(spentBytes < maxBytes, `${spentBytes} bytes were fetched for nothing`);
      disk.faults.capacityBytes = Infinity;
      await stage.until(() => isAtRest(client, 4));
      for (const key of keys) assertEquals((await joiner.get(key, { r: 1 })).values.length, 1);
    }));
}

Deno.test("a full disk takes more values once lsm has compressed them, and recovers when they are deleted", () =>
  stage("lsm", 1, async (stage) => {
    const client = await stage.cluster.connect();
    stage.world.disk(nodeName(0)).faults.capacityBytes = DISK_BYTES;
    const value = VALUE.slice().fill(0, VALUE.length / 2);
    let count = 0;
    for (let pause = 0; pause < 8; pause++, await stage.sleep(5_000)) {
      while (await succeeds(client.put(`k${count}`, value, { timeoutMs: 500 }))) count++;
    }
    assert(count * value.length > 1.7 * (DISK_BYTES - RESERVE_BYTES), `only ${count} values fit`);
    for (let n = 0; n < count; n++) await client.delete(`k${n}`);
    await stage.sleep(70_000);
    assert(usedBy(stage) < MIB, `${usedBy(stage)} bytes are left`);
  }));
