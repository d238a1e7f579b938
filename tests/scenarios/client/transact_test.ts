/** `client.transact` runs a function until its reads are still valid at its commit. */

import type { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import type { TransactionScope } from "../../../net/client/transaction.ts";
import {
  assert,
  assertEquals,
  assertMatch,
  assertRejects,
  assertThrows,
} from "../../../storage/util/testing/assert.ts";
import { failureOf, nodeName, onStage, others } from "../helpers/stage.ts";

async function moveOne(tx: TransactionScope): Promise<number> {
  const [a, b] = (await tx.getMany<number>(["a", "b"])).map((found) => found.json() ?? 0);
  tx.set("a", a! - 1);
  tx.set("b", b! + 1);
  return b!;
}

async function balancesOf(client: Client): Promise<unknown[]> {
  return (await client.getMany(["a", "b"], { linearizable: true })).map((found) => found.json());
}

Deno.test("a function sees its own writes, and nobody else does before it returns", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    await client.set("a", 1);
    const seen = await client.transact(async (tx) => {
      const before = (await tx.get("a")).json();
      tx.delete("a");
      tx.set("b", "12", { ttlMs: 60_000 });
      const [a, b] = await tx.getMany(["a", "b"]);
      return [before, a!.exists, b!.json(), b!.expiresMs[0] !== null, await balancesOf(client)];
    });
    assertEquals(seen, [1, false, "12", true, [1, undefined]]);
    assertEquals(await balancesOf(client), [undefined, "12"]);
  }));

for (const ending of ["returns", "throws", "writes"] as const) {
  Deno.test(`a function that ${ending} after inconsistent reads runs again`, () =>
    onStage({ nodes: 1 }, async ({ cluster }) => {
      const client = await cluster.connect();
      await client.setMany([["a", 0], ["b", 0]]);
      const sums: number[] = [];
      const result = await client.transact(async (tx) => {
        const a = (await tx.get<number>("a")).json()!;
        if (sums.length === 0) await client.transact(moveOne);
        assertEquals((await tx.get("a")).json(), a, "a second read returns the same value");
        const sum = a + (await tx.get<number>("b")).json()!;
        sums.push(sum);
        if (ending === "throws" && sum !== 0) throw new Error("money has appeared");
        if (ending === "writes") tx.set(`sum ${sum}`, true);
        return sum;
      });
      assertEquals([sums, result, (await client.get("sum 1")).exists], [[1, 0], 0, false]);
    }));
}

Deno.test("an error after consistent reads reaches the caller as it is, and nothing is written", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const thrown = new RangeError("not enough money");
    let runs = 0;
    const failing = client.transact(async (tx) => {
      runs++;
      await moveOne(tx);
      throw thrown;
    });
    assert(await assertRejects(() => failing) === thrown);
    assertEquals([runs, await balancesOf(client)], [1, [undefined, undefined]]);
  }));

Deno.test("a function must merge siblings, and its write replaces them", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    await client.put("a", 1);
    await client.put("a", 2);
    assertEquals((await failureOf(client.transact(moveOne))).code, "siblings");
    await client.transact(async (tx) => {
      tx.set("a", (await tx.get<number>("a")).json((all) => all.reduce((sum, n) => sum + n))!);
      tx.set("b", 0);
    });
    assertEquals(await balancesOf(client), [3, 0]);
  }));

Deno.test("a transaction refuses work after its function has returned", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const ended = await client.transact((tx) => tx);
    assertThrows(() => ended.set("a", 1), DenamoError, "has ended");
    await assertRejects(() => ended.get("a"), DenamoError, "has ended");
  }));

Deno.test("a function that outlasts the timeout, or always loses, fails definitely", () =>
  onStage({ nodes: 1 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    const slow = await failureOf(client.transact((tx) => moveOne(tx).then(() => sleep(6_000))));
    const loser = await failureOf(client.transact((tx) => moveOne(tx).then(() => client.increment("a"))));
    assertEquals(
      [slow.code, slow.definite, loser.code, loser.definite],
      ["timeout", true, "overloaded", true],
    );
    assertEquals((await client.get("b")).exists, false);
  }));

async function add(tx: TransactionScope, key: string, amount: number): Promise<void> {
  tx.set(key, ((await tx.get<number>(key)).json() ?? 0) + amount);
}

/** Like `add`, but the write follows the read only after the results of several helpers have been awaited. */
async function addIndirectly(tx: TransactionScope, key: string, amount: number): Promise<void> {
  let balance = (await tx.get<number>(key)).json() ?? 0;
  for (let depth = 0; depth < 20; depth++) balance = await balance;
  tx.set(key, balance + amount);
}

const FORGETFUL: Readonly<Record<string, (tx: TransactionScope) => Promise<void>>> = {
  async "a read from the cluster"(tx) {
    await add(tx, "a", -10);
    void add(tx, "b", 10);
  },
  async "a repeated read"(tx) {
    await tx.getMany(["a", "b"]);
    await add(tx, "a", -10);
    void add(tx, "b", 10);
  },
  async "a read of its own write"(tx) {
    await add(tx, "a", -10);
    void add(tx, "a", 10);
  },
  async "a write after a read that has just finished"(tx) {
    void addIndirectly(tx, "a", 10);
    tx.set("b", (await tx.get<number>("a")).json() ?? -10);
  },
};

for (const [forgotten, body] of Object.entries(FORGETFUL)) {
  Deno.test(`a function that does not await ${forgotten} writes nothing, and is told so`, () =>
    onStage({ nodes: 1 }, async ({ cluster, sleep }) => {
      const client = await cluster.connect();
      const { code, definite, message } = await failureOf(client.transact(body));
      assertEquals([code, definite], ["bad-request", true]);
      assertMatch(message, /an await is missing/);
      await sleep(1_000);
      assertEquals(await balancesOf(client), [undefined, undefined]);
    }));
}

Deno.test("a function that throws while another of its calls is unfinished reports its own error", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const failing = client.transact((tx) => Promise.all([add(tx, "a", 1), Promise.reject(new RangeError())]));
    await assertRejects(() => failing, RangeError);
    assertEquals(await balancesOf(client), [undefined, undefined]);
  }));

for (const code of ["timeout", "aborted"]) {
  Deno.test(`a function that hangs fails as ${code}, gives up its turn, and writes nothing later`, () =>
    onStage({ nodes: 1 }, async ({ cluster, sleep }) => {
      const client = await cluster.connect();
      const hang = Promise.withResolvers<void>();
      const controller = new AbortController();
      /** Loses its first run, so that the second one has the turn on the key. */
      const afterConflict = (then: () => unknown) => {
        let runs = 0;
        return async (tx: TransactionScope) => {
          await moveOne(tx);
          await (runs++ === 0 ? client.increment("a") : then());
        };
      };
      let failure: DenamoError | undefined;
      const options = { timeoutMs: code === "timeout" ? 1_000 : 60_000, signal: controller.signal };
      void failureOf(client.transact(afterConflict(() => hang.promise), options)).then((error) =>
        failure = error
      );
      await sleep(500);
      if (code === "aborted") controller.abort();
      await sleep(600);
      assertEquals([failure?.code, failure?.definite], [code, true]);
      await client.transact(afterConflict(() => {}));
      hang.resolve();
      await sleep(1_000);
      assertEquals(await balancesOf(client), [1, 1]);
    }));
}

Deno.test("a function that keeps changing its read key through the client is told so, unlike one that loses to others", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const [client, other] = [await cluster.connect(), await cluster.connect()];
    const messageAfter = async (change: () => Promise<unknown>) =>
      (await failureOf(client.transact((tx) => moveOne(tx).then(change)))).message;
    const changes = [
      () => client.increment("a"),
      () => client.set("a", 1),
      () => client.setMany([["a", 1]]),
      () => client.atomic().increment("a").commit(),
    ];
    for (const change of changes) {
      assertMatch(
        await messageAfter(change),
        /same client kept changing the key "a".*through the transaction/,
      );
    }
    const changeElsewhere = () => client.set("c", 1).then(() => other.increment("a"));
    assertMatch(await messageAfter(changeElsewhere), /: other calls kept changing/);
  }));

Deno.test("a function never runs again after a commit in doubt", () =>
  onStage({ nodes: 1 }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect({ failFast: false });
    let runs = 0;
    const failure = failureOf(client.transact(async (tx) => {
      runs++;
      await moveOne(tx);
      world.pauseNode(nodeName(0));
    }, { timeoutMs: 30_000 }));
    await sleep(10_000);
    world.resumeNode(nodeName(0));
    assertEquals([(await failure).definite, runs], [false, 1]);
  }));

for (const clientCount of [1, 50]) {
  Deno.test(`fifty callers on the same two keys all finish in the default time, on ${clientCount} client(s)`, () =>
    onStage({ nodes: 3 }, async ({ cluster }) => {
      const clients = await Promise.all(others(clientCount).map(() => cluster.connect()));
      const seen = await Promise.all(others(50).map((n) => clients[n % clientCount]!.transact(moveOne)));
      assertEquals(seen.toSorted((a, b) => a - b), others(50));
      assertEquals(await balancesOf(clients[0]!), [-50, 50]);
    }));
}
