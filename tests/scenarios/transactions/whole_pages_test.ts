/** Tests that a page, `getMany`, `MGET` and `KEYS` show each transaction wholly or not at all, and what that costs. */

import { WholePages } from "../../../actors/key_lister/whole_pages.ts";
import { NotePoll } from "../../../actors/key_lister/note_poll.ts";
import { PAUSE_LEASE_MS } from "../../../actors/dynamo/transaction/pauses.ts";
import type { Client } from "../../../net/client/client.ts";
import { BatchError } from "../../../net/client/errors.ts";
import type { ListOptions } from "../../../net/client/client_options.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import type { Answer, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertInstanceOf } from "../../../storage/util/testing/assert.ts";
import { BALANCE, BusyBank, summarize } from "../helpers/busy_bank.ts";
import { holdStep, reach, transfer } from "../helpers/held_transactions.ts";
import { play, type RedisScene, times } from "../helpers/redis_scene.ts";
import { failureOf, nodeName, onStage } from "../helpers/stage.ts";

const ROUNDS = 20;

type Reader = (client: Client, redis: RedisClient, bank: BusyBank) => Promise<boolean>;

const isWholeList = (options: ListOptions): Reader => async (client, _, { whole }) => {
  const { keys, total } = summarize(await Array.fromAsync(client.list(options), (entry) => entry.json()));
  return keys === whole.keys && total === whole.total;
};
const isWholeMany = (linearizable: boolean): Reader => async (client, _, { accounts }) => {
  const found = await client.getMany(accounts, { linearizable });
  const { total } = summarize(found.map((result) => result.json()));
  return total === accounts.length * BALANCE && found.every(({ sloppy }) => !sloppy);
};

const READERS: Readonly<Record<string, Reader>> = {
  "a page of list": isWholeList({ prefix: "bank:" }),
  "a reverse page of list": isWholeList({ prefix: "bank:", reverse: true }),
  "a page of keys": async (client, _, { whole }) =>
    (await Array.fromAsync(client.keys())).length === whole.keys,
  "a plain getMany": isWholeMany(false),
  "a call of SCAN": async (_, redis, { whole }) => {
    const [cursor, keys] = await redis.ask("SCAN 0 COUNT 1000") as [string, Answer[]];
    return cursor === "0" && keys.length === whole.keys;
  },
  KEYS: async (_, redis, { whole }) =>
    new Set(await redis.ask("KEYS b?nk:*") as Answer[]).size === whole.keys,
};

async function countTorn(scene: RedisScene, read: Reader, bank: BusyBank, rounds = ROUNDS): Promise<number> {
  const [client, redis] = [await scene.cluster.connect(), await scene.connect(1)];
  let torn = 0;
  for (let round = 0; round < rounds; round++) torn += Number(!await read(client, redis, bank));
  await bank.stop();
  assertEquals(bank.failures, []);
  assert(bank.commits > rounds, `only ${bank.commits} transactions have committed`);
  return torn;
}

for (const [name, read] of Object.entries(READERS)) {
  Deno.test(`${name} shows no half of a transfer or a rename`, async () => {
    for (const nodes of [1, 3, 5]) {
      await play(async (scene) => {
        const bank = await new BusyBank(scene, await scene.cluster.connect()).start();
        assertEquals(await countTorn(scene, read, bank), 0);
      }, nodes);
    }
  });
}

for (const engine of ["bitcask", "memory"] as const) {
  Deno.test(`with the engine ${engine}, a page of one tag shows no half of a transaction`, () =>
    play(
      async (scene) => {
        const bank = await new BusyBank(scene, await scene.cluster.connect(), { prefix: "{bank}" }).start();
        assertEquals(await countTorn(scene, isWholeList({ prefix: "{bank}" }), bank), 0);
      },
      3,
      {},
      { storage: { engine } },
    ));
}

Deno.test("planted bug: a page that is not proved shows halves", () =>
  play(async (scene) => {
    using _ = replacementScope();
    replaceMethod(WholePages.prototype, "prove", () => () => Promise.resolve("whole"));
    const bank = await new BusyBank(scene, await scene.cluster.connect()).start();
    assert(await countTorn(scene, READERS["a page of list"]!, bank) > 0);
  }));

Deno.test("MGET and a linearizable getMany of more than 1,000 keys show no half of a transfer", () =>
  play(async (scene) => {
    const options = { accounts: 1_500, renamers: 0, idleMs: 5 };
    const bank = await new BusyBank(scene, await scene.cluster.connect(), options).start();
    const read: Reader = async (client, redis) => {
      const { total } = summarize(await redis.ask(`MGET ${bank.accounts.join(" ")}`) as Answer[]);
      return total === bank.whole.total && await isWholeMany(true)(client, redis, bank);
    };
    assertEquals(await countTorn(scene, read, bank, 2), 0);
  }));

Deno.test("above 10,000 keys, a linearizable getMany fails, and a plain one and MGET read in parts", () =>
  play(async ({ cluster, connect }) => {
    const [client, redis] = [await cluster.connect(), await connect(0)];
    const keys = times(LIMITS.readTransactionKeys + 1, (n) => `k${n}`);
    await client.increment("k0");
    assertEquals((await client.getMany(keys.slice(1), { linearizable: true })).length, keys.length - 1);
    const error = await failureOf(client.getMany(keys, { linearizable: true }));
    assertInstanceOf(error, BatchError);
    assertEquals(error.code, "too-large");
    const [first] = await client.getMany(keys);
    assertEquals([first!.json(), first!.sloppy], [1, false]);
    assertEquals((await redis.ask(`MGET ${keys.join(" ")}`) as Answer[]).length, keys.length);
  }, 1));

Deno.test("up to 32 MiB, a linearizable getMany succeeds even on a small node, and above that it fails", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const keys = times(5, (n) => `k${n}`);
    for (const key of keys) {
      await client.set(key, new Uint8Array(LIMITS.valueBytes - 1_024), { linearizable: true });
    }
    assertEquals((await client.getMany(keys.slice(1), { linearizable: true })).length, 4);
    assertEquals((await failureOf(client.getMany(keys, { linearizable: true }))).code, "too-large");
    assertEquals((await client.getMany(keys)).map(({ sloppy }) => sloppy), times(5, () => false));
  }));

Deno.test("a plain getMany says sloppy for all keys if a transaction's outcome cannot be learned", () =>
  onStage({}, async (stage) => {
    const client = await stage.cluster.connect();
    await client.setMany([["a", 1], ["b", 1], ["c", 1]], { linearizable: true });
    using step = holdStep("commit");
    const transferred = transfer(await stage.cluster.connect());
    await reach(stage, step);
    assertEquals((await client.getMany(["a", "c"])).map(({ sloppy }) => sloppy), [true, true]);
    step.isReleased = true;
    await transferred;
  }));

Deno.test("a getMany that reads twice still precedes its client's later writes", () =>
  onStage({}, async ({ cluster }) => {
    const client = await cluster.connect();
    await client.setMany([["a", 1], ["b", 1]], { linearizable: true });
    const [found] = await Promise.all([client.getMany(["a", "b"]), client.increment("a")]);
    assertEquals(found.map((result) => result.json()), [1, 1]);
  }));

Deno.test("beside plain writes, only a node's first page asks for notes, and getMany reads once", () =>
  onStage({}, async ({ cluster }) => {
    using _ = replacementScope();
    let polls = 0;
    replaceMethod(NotePoll.prototype, "read", (read) =>
      function (this: NotePoll, ...given) {
        polls++;
        return read.apply(this, given);
      });
    const client = await cluster.connect({ to: [0], discover: false });
    for (let round = 0; round < 10; round++) {
      await Promise.all([client.set(`k${round}`, 1), Array.fromAsync(client.list({ prefix: "k" }))]);
    }
    assert(polls <= 2, `${polls} pages have asked for notes`);
    const reads = async () => (await client.admin("status", {})).coordinator.gets;
    const before = await reads();
    await client.getMany(["k1", "k2", "k3"]);
    assertEquals(await reads() - before, 3);
  }));

Deno.test("a pause delays only transactions in its range, ends with its lease, and never stops single keys", () =>
  play(async ({ cluster, connect, world }) => {
    const [client, redis] = [await cluster.connect(), await connect(0)];
    const timeOf = async (call: () => Promise<unknown>) => {
      const begunAt = world.now();
      await call();
      return world.now() - begunAt;
    };
    await transfer(client, "in:a", "in:b");
    const pause = { id: 1, step: "await" } as const;
    await client.admin("notes", { prefix: encodeUtf8("in:"), position: null, pause });
    const unpaused = await timeOf(() =>
      Promise.all([
        transfer(client, "out:a", "out:b"),
        client.increment("in:c"),
        client.atomic().check({ key: "in:d", context: null }).set("in:e", 1).commit(),
        redis.pipeline(times(20, (n) => n % 2 ? `INCR in:${n}` : `SET in:${n} 1`)),
      ])
    );
    assert(unpaused < PAUSE_LEASE_MS / 3, `calls outside the pause took ${unpaused} ms`);
    const pausedMs = await timeOf(() => redis.ask("MSET in:a 1 out:a 1"));
    assert(pausedMs > PAUSE_LEASE_MS / 2 && pausedMs < PAUSE_LEASE_MS + 100, `MSET took ${pausedMs} ms`);
  }));

Deno.test("a writer waits at most half of its timeout for a pause that is renewed for ever", () =>
  onStage({}, async ({ cluster, sleep, world }) => {
    const [reader, writer] = [await cluster.connect(), await cluster.connect()];
    await transfer(writer);
    let isOver = false;
    const renew = () =>
      reader.admin("notes", { prefix: new Uint8Array(0), position: null, pause: { id: 1, step: "renew" } });
    await renew();
    const renewing = (async () => {
      while (!isOver) await Promise.all([renew(), sleep(100)]);
    })();
    const begunAt = world.now();
    assertEquals(await transfer(writer, "a", "b", 800), true);
    const tookMs = world.now() - begunAt;
    assert(tookMs > 300 && tookMs < 430, `the transfer took ${tookMs} ms`);
    isOver = true;
    await renewing;
  }));

Deno.test("beside eight listers in a loop, no page fails, and the writers keep two thirds of their rate", () =>
  onStage({}, async (stage) => {
    const options = { accounts: 200, payers: 8, renamers: 0, idleMs: 15 };
    const bank = await new BusyBank(stage, await stage.cluster.connect(), options).start();
    const rateDuring = async (durationMs: number) => {
      const before = bank.commits;
      await stage.sleep(durationMs);
      return 1_000 * (bank.commits - before) / durationMs;
    };
    await stage.sleep(300);
    const alone = await rateDuring(700);
    let isOver = false;
    const listers = times(8, async (n) => {
      const client = await stage.cluster.connect({ to: [n % 3], discover: false });
      while (!isOver) assert(await isWholeList({ prefix: "bank:" })(client, undefined as never, bank));
    });
    const beside = await rateDuring(1_000);
    isOver = true;
    await Promise.all([...listers, bank.stop()]);
    assert(
      alone >= 300 && beside >= alone * 2 / 3,
      `${beside} transfers a second, and ${alone} without listers`,
    );
    assertEquals(bank.failures, []);
  }));

Deno.test("with a slow member, pages stay whole, and no transfer waits for that member's answer to a pause", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const client = await stage.cluster.connect({ to: [0, 1], discover: false });
    for (const other of times(4, nodeName)) {
      Object.assign(stage.world.network.link(nodeName(4), other), { delayMinMs: 300, delayMaxMs: 300 });
    }
    await stage.sleep(15_000);
    const bank = await new BusyBank(stage, client).start();
    await stage.sleep(1_000);
    bank.slowestMs = 0;
    for (let round = 0; round < 20; round++) {
      assert(await isWholeList({ prefix: "bank:" })(client, undefined as never, bank));
    }
    await bank.stop();
    assert(bank.slowestMs < 250, `a transaction took ${bank.slowestMs} ms`);
  }));
