/** Tests transactions under conflicts and overload, at their limits, and on a single node. */

import { decodeLedger } from "../../../actors/dynamo/atomic/ledger.ts";
import { isLedgerKey } from "../../../actors/dynamo/object/stored_key.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { opening, readVersions } from "../../../net/test_cluster/instruments/engines.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import { openEngine } from "../../../storage/open.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { transfer } from "../helpers/held_transactions.ts";
import { failureOf, nodeName, onStage, others, replicasOf, statusOf } from "../helpers/stage.ts";

const LINEARIZABLE = { linearizable: true };

for (const nodes of [1, 3, 5]) {
  Deno.test(`on ${nodes} nodes, transfers in opposite directions all commit, and every snapshot balances`, () =>
    onStage({ nodes }, async ({ cluster }) => {
      const clients = await Promise.all(others(nodes).map((node) => cluster.connect({ to: [node] })));
      const accounts = ["a", "b", "c"];
      let isPaying = true;
      const totals = new Set<number>();
      const auditing = (async () => {
        while (isPaying) {
          const found = await clients[0]!.getMany<number>(accounts, LINEARIZABLE);
          totals.add(found.reduce((sum, result) => sum + (result.json() ?? 0), 0));
        }
      })();
      const results = await Promise.all(
        others(60).map((n) => {
          const [from, to] = [accounts[n % 3], accounts[(n + 1 + (n >> 2) % 2) % 3]];
          return transfer(clients[n % nodes]!, from, to, 5_000);
        }),
      );
      isPaying = false;
      await auditing;
      assertEquals([new Set(results), totals], [new Set([true]), new Set([0])]);
    }));
}

for (const writes of ["atomic", "plain"]) {
  Deno.test(`a snapshot of 100 keys succeeds while ${writes} writes keep changing them, and writes nothing`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      const client = await stage.cluster.connect();
      const keys = others(100).map((n) => `k${n}`);
      let isWriting = true;
      const writers = others(10).map(async (writer) => {
        for (let n = 0; isWriting; n++) {
          await client.set(keys[(10 * n + writer) % 100]!, n, { linearizable: writes === "atomic" });
        }
      });
      await stage.sleep(50);
      for (let round = 0; round < 3; round++) {
        assertEquals((await client.getMany(keys, LINEARIZABLE)).length, 100);
      }
      isWriting = false;
      await Promise.all(writers);
      for (const node of others(3)) {
        const { committed, aborted } = (await statusOf(stage, node)).coordinator!.transactions!;
        assertEquals([committed, aborted], [0, 0]);
      }
    }));
}

Deno.test("after many transactions, only the values and short ledgers are left, and no count includes a ledger", async () => {
  const records = new Map<string, { readonly key: Uint8Array; readonly record: Uint8Array }>();
  const internals = opening("data", async (name, options) => {
    const engine = await openEngine(name, options);
    return withChanges(engine, {
      write(changes) {
        for (const { key, record } of changes) {
          if (record) records.set(`${key}`, { key, record: record.slice() });
        }
        return engine.write(changes);
      },
    });
  });
  await onStage({ nodes: 1, internals }, async (stage) => {
    const client = await stage.cluster.connect();
    for (let round = 0; round < 20; round++) {
      await Promise.all(
        others(20).map((n) => transfer(client, `k${n % 10}`, `k${(n + round % 9 + 1) % 10}`)),
      );
    }
    await stage.sleep(100);
    await transfer(client, "k0", "k1");
    await stage.sleep(100);
    const stored = [...records.values()].map(({ key, record }) => ({
      key,
      siblings: readVersions(record, "data"),
    }));
    assertEquals(stored.filter(({ siblings }) => siblings.some(({ intent }) => intent)), []);
    const pages = stored.filter(({ key }) => isLedgerKey(key)).flatMap(({ siblings }) =>
      decodeLedger(siblings[0]!.value)
    );
    assertEquals(pages.map(({ committed, aborted }) => [committed.length, aborted.length]), [[1, 0]]);
    assertEquals(
      [(await statusOf(stage, 0)).store.keys, (await Array.fromAsync(client.keys())).length],
      [10, 10],
    );
  });
});

Deno.test("a transaction may have 1,000 keys, or replace the largest value by another", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const keys = others(LIMITS.transactionKeys).map((n) => `k${n}`);
    const many = keys.reduce((operation, key) => operation.increment(key, 1), client.atomic());
    assertEquals((await many.commit()).isCommitted, true);
    assertEquals(
      new Set((await client.getMany(keys, LINEARIZABLE)).map((found) => found.json())),
      new Set([1]),
    );
    for (const byte of [1, 2]) {
      const large = client.atomic().set("large", new Uint8Array(LIMITS.valueBytes).fill(byte)).set(
        "small",
        byte,
      );
      assertEquals((await large.commit({ timeoutMs: 30_000 })).isCommitted, true);
      const [value, small] = await client.getMany(["large", "small"], { ...LINEARIZABLE, timeoutMs: 30_000 });
      assertEquals(
        [value!.bytes()!.length, value!.bytes()![9], small!.json()],
        [LIMITS.valueBytes, byte, byte],
      );
    }
  }));

Deno.test("an impossible change fails the whole transaction, and leaves no key held", () =>
  onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const client = await cluster.connect();
    await client.set("b", "text", LINEARIZABLE);
    const error = await failureOf(client.atomic().set("a", 1).increment("b", 1).commit());
    const begunAt = world.now();
    assertEquals([error.code, error.definite, (await client.get("a")).exists], ["not-a-number", true, false]);
    assert(world.now() - begunAt < 50);
  }));

Deno.test("with two of five nodes down, a transaction needs only its own keys' majorities, and fails definitely otherwise", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const { cluster, world, until } = stage;
    const client = await cluster.connect({ to: [0] });
    const keys = others(40).map((n) => `k${n}`);
    const owners = await Promise.all(keys.map((key) => replicasOf(client, key)));
    const isLost = (at: number) => owners[at]!.includes(3) && owners[at]!.includes(4);
    const [lost] = keys.filter((_, at) => isLost(at));
    const [one, other] = keys.filter((_, at) => !isLost(at));
    for (const node of [3, 4]) cluster.kill(node);
    await until(async () => (await statusOf(stage, 0)).alive === 3);
    const error = await failureOf(client.atomic().set(one!, 1).set(lost!, 1).commit());
    assertEquals([error.code, error.definite], ["quorum-unmet", true]);
    const begunAt = world.now();
    assertEquals(await transfer(client, one, other), true);
    assert(world.now() - begunAt < 500, "the failed transaction has kept its other key");
  }));

Deno.test("on full disks, a transaction that adds a value fails definitely, and one that deletes succeeds", () =>
  onStage({ nodes: 3, node: { storage: { reserveBytes: 512 * 1024 } } }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const client = await cluster.connect();
    await client.atomic().set("a", 1).set("b", 1).commit();
    await sleep(500);
    for (const node of others(3)) {
      const disk = world.disk(nodeName(node));
      disk.faults.capacityBytes = disk.usedBytes;
    }
    await until(() => client.set("filler", "x".repeat(1_000), { w: 3 }).then(() => false, () => true));
    await sleep(3_000);
    const error = await failureOf(client.atomic().set("a", 2).set("b", 2).commit());
    assertEquals(error.definite, true, error.message);
    assertEquals((await client.getMany(["a", "b"], LINEARIZABLE)).map((found) => found.json()), [1, 1]);
    assertEquals((await client.atomic().delete("a").delete("b").commit()).isCommitted, true);
    assertEquals((await client.getMany(["a", "b"], LINEARIZABLE)).map(({ exists }) => exists), [
      false,
      false,
    ]);
  }));

Deno.test("a single node waits for one sync in a transaction", () =>
  onStage({ nodes: 1, node: { partitions: 16 } }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect();
    // With so many keys, some share the ledger's partition.
    const commit = () => others(100).reduce((all, n) => all.increment(`k${n}`), client.atomic()).commit();
    await commit();
    await sleep(100);
    Object.assign(world.disk(nodeName(0)).faults, { syncMinMs: 50, syncMaxMs: 50 });
    const begunAt = world.now();
    assertEquals((await commit()).isCommitted, true);
    assertEquals(Math.round((world.now() - begunAt) / 50), 1);
  }));

for (const fault of ["power", "store"]) {
  Deno.test(`a single node that loses its ${fault} during transfers keeps each of them whole`, () =>
    onStage({ nodes: 1 }, async ({ cluster, world, sleep }) => {
      const client = await cluster.connect();
      Object.assign(world.disk(nodeName(0)).faults, { syncMinMs: 1, syncMaxMs: 4 });
      for (let round = 0; round < 8; round++) {
        const paying = Promise.all(others(4).map((n) => transfer(client, `from${n}`, `to${n}`, 2_000)));
        await sleep(round * 0.7);
        if (fault === "store") cluster.node(0).crash("replica_store");
        else {
          cluster.kill(0, { power: true });
          await cluster.start(0);
        }
        await paying;
        await sleep(4_000);
        for (const n of others(4)) {
          const [from, to] = await client.getMany<number>([`from${n}`, `to${n}`], LINEARIZABLE);
          assertEquals((from!.json() ?? 0) + (to!.json() ?? 0), 0);
        }
      }
    }));
}

Deno.test("a transaction whose prepare is unanswered at its deadline fails definitely, and names the key", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    const keys = Array.from({ length: 12 }, (_, at) => `k${at}`);
    const commit = (timeoutMs: number) =>
      keys.reduce((writes, key) => writes.increment(key, 1), client.atomic()).commit({ timeoutMs });
    await commit(5_000);
    await sleep(100);
    world.network.partition([nodeName(1)], [nodeName(0), nodeName(2)]);
    const { code, definite, message } = await failureOf(commit(300));
    assertEquals([code, definite], ["timeout", true]);
    assertMatch(message, /"k\d+"/);
    world.heal();
    await commit(5_000);
    for (const key of keys) assertEquals((await client.get(key, { linearizable: true })).json(), 2);
  }));

Deno.test("a transaction may replace 32 MiB of values, and fails above that before it has rewritten them", () =>
  onStage({ nodes: 3, node: { resp: { port: PORT } } }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect();
    const large = others(LIMITS.transactionBytes / 2 ** 20).map((n) => `large${n}`);
    const fill = () => client.setMany(large.map((key) => [key, new Uint8Array(2 ** 20)]), { w: 3 });
    const remove = (keys: string[]) =>
      keys.reduce((writes, key) => writes.delete(key), client.atomic()).commit({ timeoutMs: 30_000 });
    const countKeys = async () => (await Array.fromAsync(client.keys())).length;
    await Promise.all([fill(), client.set("byte", "x")]);
    await sleep(3_000); // until the flushes of the values have ended
    const diskBytes = () =>
      world.disk(nodeName(0)).snapshot().values().reduce((sum, file) => sum + (file?.length ?? 0), 0);
    const bytesBefore = diskBytes();
    const { code, definite } = await failureOf(remove([...large, "byte"]));
    assertEquals([code, definite, await countKeys()], ["too-large", true, large.length + 1]);
    assert(diskBytes() < bytesBefore + 2 ** 20, `${diskBytes() - bytesBefore} bytes were written`);
    assertEquals([(await remove([...large, "absent"])).isCommitted, await countKeys()], [true, 1]);

    await fill();
    const redis = await RedisClient.connect(world.environment("redis").network, {
      host: nodeName(1),
      port: PORT,
    });
    assertEquals([await redis.ask(`DEL byte ${large.join(" ")}`), await countKeys()], [large.length + 1, 0]);
  }));

Deno.test("two racing DELs of more than 32 MiB count each key once, beside a slow member", () =>
  onStage({ nodes: 3, node: { resp: { port: PORT } } }, async ({ cluster, world }) => {
    const client = await cluster.connect();
    const keys = others(LIMITS.transactionBytes / 2 ** 20 + 1).map((n) => `large${n}`);
    await client.setMany(keys.map((key) => [key, new Uint8Array(2 ** 20)]));
    Object.assign(world.disk(nodeName(2)).faults, { syncMinMs: 100, syncMaxMs: 200 });
    const counts = await Promise.all([0, 1].map(async (node) => {
      const address = { host: nodeName(node), port: PORT };
      const redis = await RedisClient.connect(world.environment("redis").network, address);
      return await redis.ask(`DEL ${keys.join(" ")}`) as number;
    }));
    assertEquals([counts[0]! + counts[1]!, await Array.fromAsync(client.keys())], [keys.length, []]);
  }));
