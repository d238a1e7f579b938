/** Tests what other calls see, and how long they wait, while a transaction holds their key. */

import type { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { holdStep, reach, transfer } from "../helpers/held_transactions.ts";
import { failureOf, nodeName, onStage, others, type Stage, statusOf } from "../helpers/stage.ts";

interface Bank extends Stage {
  /** A client of node 0, which coordinates its transactions. */
  readonly payer: Client;
  /** A client of the other nodes. */
  readonly reader: Client;
}

function withAccounts(play: (bank: Bank) => Promise<void>): Promise<void> {
  return onStage({ nodes: 3, node: { resp: { port: PORT } } }, async (stage) => {
    const [payer, reader] = [
      await stage.cluster.connect({ to: [0] }),
      await stage.cluster.connect({ to: [1, 2] }),
    ];
    assertEquals((await payer.atomic().set("a", 10).set("b", 0).commit()).isCommitted, true);
    await stage.sleep(100);
    await play({ ...stage, payer, reader });
  });
}

async function balances(client: Client, options = { linearizable: true }): Promise<unknown[]> {
  return await Promise.all(["a", "b"].map(async (key) => (await client.get(key, options)).json()));
}

for (const [step, expected] of [["commit", [10, 0]], ["finish", [9, 1]]] as const) {
  Deno.test(`if a coordinator is killed before its ${step}, its keys are free within 1.5 s, and hold ${expected}`, () =>
    withAccounts(async (bank) => {
      const { cluster, world, payer, reader } = bank;
      using held = holdStep(step);
      const paying = transfer(payer, "a", "b", 5_000);
      await reach(bank, held);
      cluster.kill(0);
      const killedAt = world.now();
      assertEquals(await balances(reader), [...expected]);
      assert(world.now() - killedAt < 1_500, `the keys were held for ${world.now() - killedAt} ms`);
      await paying;
    }));
}

Deno.test("reads and changes wait for a slow transaction instead of aborting it", () =>
  withAccounts(async (bank) => {
    const { payer, reader, sleep } = bank;
    using held = holdStep("commit");
    const paying = transfer(payer);
    await reach(bank, held);
    const waiting = Promise.all([reader.get("a", { linearizable: true }), reader.increment("b", 100)]);
    await sleep(3_000);
    const statuses = await Promise.all(others(3).map((node) => statusOf(bank, node)));
    const counted = statuses.reduce((sum, { coordinator }) => sum + coordinator!.transactions!.waiting, 0);
    assert(counted >= 2, `${counted} calls count as waiting`); // the client may have repeated its read
    held.isReleased = true;
    const [found, sum] = await waiting;
    assertEquals([await paying, found.json(), sum], [true, 9, 101]);
    assertEquals((await statusOf(bank, 0)).coordinator!.transactions!.aborted, 0);
  }));

Deno.test("every kind of read sees an acknowledged transaction whose finishes have not arrived", () =>
  withAccounts(async ({ world, payer, reader }) => {
    const redis = await RedisClient.connect(world.environment("redis").network, {
      host: nodeName(1),
      port: PORT,
    });
    const reads: Record<string, (created: string, deleted: string) => Promise<unknown>> = {
      get: async (created, deleted) =>
        (await reader.get(created)).exists && !(await reader.get(deleted)).exists,
      list: async (created) => {
        const entries = await Array.fromAsync(reader.list({ prefix: "list:" }));
        return entries.length === 1 && entries[0]!.key === created && entries[0]!.json() === "new";
      },
      keys: async (created) => `${await Array.fromAsync(reader.keys({ prefix: "keys:" }))}` === created,
      scan: async (created) => `${await redis.ask("KEYS scan:*")}` === created,
    };
    for (const [name, read] of Object.entries(reads)) {
      const [created, deleted] = [`${name}:created`, `${name}:deleted`];
      await payer.set(deleted, "old", { linearizable: true });
      using held = holdStep("finish");
      await payer.atomic().set(created, "new").delete(deleted).commit();
      assertEquals(await read(created, deleted), true, name);
      held.isReleased = true;
    }
  }));

Deno.test("a watch reports a commit at once, and reports nothing for an aborted attempt", () =>
  withAccounts(async ({ world, payer, reader, sleep }) => {
    const stop = new AbortController();
    const seen: unknown[] = [];
    const watching = (async () => {
      for await (const found of reader.watch("a", { signal: stop.signal })) seen.push(found.json());
    })().catch(() => {});
    await sleep(500);
    await payer.atomic().check({ key: "b", context: null }).set("a", -1).commit();
    await sleep(500);
    const begunAt = world.now();
    await transfer(payer);
    await sleep(200 - (world.now() - begunAt));
    assertEquals(seen, [10, 9]);
    stop.abort();
    await watching;
  }));

Deno.test("a context survives an aborted transaction", () =>
  withAccounts(async ({ payer, reader }) => {
    const { context } = await reader.get("a");
    const refused = await payer.atomic().check({ key: "b", context: null }).set("a", -1).commit();
    assertEquals(refused.failedChecks, [0]);
    assertEquals((await reader.compareAndSet("a", 11, { context })).isWritten, true);
  }));

Deno.test("plain writes do not wait: a set comes after the transaction, and a put stays beside it", () =>
  withAccounts(async (bank) => {
    const { world, payer, reader } = bank;
    using held = holdStep("commit");
    const paying = transfer(payer);
    await reach(bank, held);
    const begunAt = world.now();
    await Promise.all([reader.set("a", 500), reader.put("b", 700)]);
    assert(world.now() - begunAt < 50);
    held.isReleased = true;
    assertEquals(await paying, true);
    assertEquals(
      [(await reader.get("a")).texts(), (await reader.get("b")).texts().sort()],
      [["500"], ["1", "700"]],
    );
  }));

Deno.test("while a transaction hangs, a sloppy read gets the old value, whose context does not end the hold", () =>
  withAccounts(async (bank) => {
    const { payer, reader } = bank;
    using held = holdStep("commit");
    const paying = transfer(payer);
    await reach(bank, held);
    const strict = await failureOf(reader.get("a", { sloppy: false, timeoutMs: 2_000 }));
    const change = await failureOf(reader.increment("a", 1, { timeoutMs: 3_000 }));
    assertEquals([strict.code, change.code, change.definite], ["timeout", "timeout", true]);
    const found = await reader.get("a");
    assertEquals([found.json(), found.sloppy], [10, true]);
    await reader.put("a", 20, { context: found.context });
    held.isReleased = true;
    assertEquals([await paying, (await reader.get("a")).texts().sort()], [true, ["20", "9"]]);
  }));
