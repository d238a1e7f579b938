/**
 * Tests the client's distributed locks against a simulated cluster, with pauses, network partitions and wrong clocks.
 * At most one client may hold a lock at a time, a holder that loses its lease must notice the loss (item 82 of
 * `tests/FAULTS.md`), and waiting clients must not starve.
 */

import { LOCKS_DATABASE } from "../../../actors/dynamo/object/stored_key.ts";
import type { Client } from "../../../net/client/client.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import type { HeldLock } from "../../../net/client/lock.ts";
import { isOutage } from "../../../net/client/errors.ts";
import { RequestBuilder } from "../../../net/client/request_builder.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { failureOf, nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";

const NODES = others(3).map(nodeName);
const LEASE = { ttlMs: 3_000 };
const ONCE = { timeoutMs: 0 };
/** The option by which export and import reach a lock. */
const RAW = { database: LOCKS_DATABASE };
const IN_DOUBT = { ok: false, code: "timeout", message: "the answer was lost", definite: false } as const;

/** Connects two clients, on the machines `ann` and `bob`. */
async function annAndBob(cluster: Cluster): Promise<[Client, Client]> {
  const connect = (name: string) => cluster.connect({ environment: cluster.simulation!.environment(name) });
  return [await connect("ann"), await connect("bob")];
}

/** Four clients take one lock in turn. Checks that no two hold it at once, and that the tokens count up. */
function lockInTurn(): Promise<void> {
  return onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const tokens: number[] = [];
    let holders = 0;
    let maxHolders = 0;
    await Promise.all(
      others(4).map(async () => {
        const client = await cluster.connect();
        for (const _ of others(3)) {
          await using lock = await client.lock("l", LEASE);
          maxHolders = Math.max(maxHolders, ++holders);
          tokens.push(lock.token);
          await sleep(50);
          holders--;
        }
      }),
    );
    assertEquals(maxHolders, 1, "several holders");
    assertEquals(tokens, others(13, 0));
  });
}

Deno.test("a lock has one holder at a time, and each holder gets the next token", lockInTurn);

Deno.test("planted bug: a lock ignores that its compare-and-set has failed; two clients hold it", async () => {
  substituteMethod(
    RequestBuilder.prototype,
    "change",
    (original) =>
      async function (this: RequestBuilder, key, change, options) {
        const outcome = await original.call(this, key, change, options);
        return outcome.ok ? { ...outcome, isWritten: change.kind !== "read" } : outcome;
      },
  );
  await assertRejects(() => lockInTurn().finally(removeSubstitutes), Error, "several holders");
});

Deno.test("a lock renews itself, whatever the clients' wall clocks say; a waiter gives up or is aborted", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const [ann, bob] = await annAndBob(cluster);
    world.clock("ann").skewMs = -3_600_000;
    world.clock("bob").skewMs = 3_600_000;
    const lock = await ann.lock("l", LEASE);
    const late = await failureOf(bob.lock("l", { timeoutMs: 10_000 }));
    assertEquals([late.code, late.definite], ["lock-held", true]);
    assertMatch(late.message, /the lock "l" is held by another caller/);
    const controller = new AbortController();
    const waiting = failureOf(bob.lock("l", { signal: controller.signal }));
    await sleep(500);
    controller.abort();
    assertEquals([(await waiting).code, lock.signal.aborted], ["aborted", false]);
    assertEquals((await failureOf(ann.lock("l", ONCE))).code, "lock-held");
    await lock.release();
    assertEquals([lock.signal.reason.code, (await bob.lock("l", ONCE)).token], ["lock-lost", 2]);
    assertEquals((await bob.get("l", RAW)).expiresMs, [null]);
  }));

for (const timeoutMs of [0, 50, 20_000]) {
  Deno.test(`a held lock rejects with lock-held after ${timeoutMs} ms, also for callers in the holder's client`, () =>
    onStage({ nodes: 3 }, async ({ cluster }) => {
      const [ann, bob] = await annAndBob(cluster);
      await using _ = await ann.lock("l");
      const waiters = [ann, ann, bob, bob].map((client) => failureOf(client.lock("l", { timeoutMs })));
      for (const { code, definite, isTemporary } of await Promise.all(waiters)) {
        assertEquals(
          { code, definite, isTemporary },
          { code: "lock-held", definite: true, isTemporary: true },
        );
      }
    }));
}

Deno.test("of several callers that try a free lock once, one gets it and the others get lock-held", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const [ann, bob] = await annAndBob(cluster);
    const attempts = [ann, ann, bob, bob].map((client) =>
      client.lock("l", ONCE).then(() => "ok", ({ code }) => code)
    );
    assertEquals((await Promise.all(attempts)).sort(), ["lock-held", "lock-held", "lock-held", "ok"]);
  }));

const OUTAGES: Readonly<Record<string, (stage: Stage) => void>> = {
  "two nodes are down": ({ cluster }) => [1, 2].forEach((index) => cluster.kill(index)),
  "all nodes are down": ({ cluster }) => others(3).forEach((index) => cluster.kill(index)),
  "all nodes hang": ({ world }) => NODES.forEach((name) => world.pauseNode(name)),
};

for (const [outage, beginOutage] of Object.entries(OUTAGES)) {
  Deno.test(`a lock reports the outage if ${outage}, even to a caller that has seen the holder`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      const [ann, bob] = await annAndBob(stage.cluster);
      await ann.lock("l", { ttlMs: 600_000 });
      const wait = (timeoutMs: number) => failureOf(bob.lock("l", { timeoutMs }));
      const earlyWaiters = [2_000, 60_000].map(wait);
      await stage.sleep(1_000);
      beginOutage(stage);
      const lateWaiters = [0, 50, 60_000].map(wait);
      for (const error of await Promise.all([...earlyWaiters, ...lateWaiters])) {
        assert(error.code === "timeout" || isOutage(error.code), error.message);
        assertEquals([error.definite, error.isTemporary], [true, true]);
      }
      if (outage === "all nodes hang") NODES.forEach((name) => stage.world.resumeNode(name));
    }));
}

Deno.test("a caller that waits through an outage, and then finds the lock held, gets lock-held", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const [ann, bob] = await annAndBob(cluster);
    await using _ = await ann.lock("l");
    world.network.partition(["bob"], NODES);
    const waiting = failureOf(bob.lock("l", { timeoutMs: 10_000 }));
    await sleep(2_000);
    world.heal();
    assertEquals((await waiting).code, "lock-held");
  }));

Deno.test("a caller does not mistake its own delayed write for another holder", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    let applyDelayedWrite: (() => Promise<unknown>) | undefined;
    substituteMethod(
      RequestBuilder.prototype,
      "change",
      (original) =>
        async function (this: RequestBuilder, key, change, options) {
          const send = () => original.call(this, key, change, options);
          if (change.kind === "read") return await send();
          if (applyDelayedWrite === undefined) {
            applyDelayedWrite = send;
            return IN_DOUBT;
          }
          removeSubstitutes();
          await applyDelayedWrite();
          await sleep(500); // makes this attempt the last one before the deadline
          return await send();
        },
    );
    assertEquals((await client.lock("l", { timeoutMs: 500 })).token, 1);
  }).finally(removeSubstitutes));

Deno.test("FAULTS 82: a holder that pauses loses the lock, sees that at once, and leaves the next holder's lock", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const [ann, bob] = await annAndBob(cluster);
    const anns = await ann.lock("l", LEASE);
    world.pauseNode("ann");
    const bobs = await bob.lock("l", { ...LEASE, timeoutMs: 10_000 });
    assertEquals([anns.token, bobs.token, anns.signal.reason.code], [1, 2, "lock-lost"]); // no timer has fired
    world.resumeNode("ann");
    await anns.release();
    assertEquals((await failureOf(ann.lock("l", ONCE))).code, "lock-held");
    await sleep(4_000);
    assertEquals(bobs.signal.aborted, false);
  }));

Deno.test("if the clocks of all nodes are set back, a dead holder's lock lasts that much longer", () =>
  onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const setBackMs = 60_000;
    const [ann, bob] = await annAndBob(cluster);
    const expectedAt = world.now() + LEASE.ttlMs + setBackMs;
    await ann.lock("l", LEASE);
    await ann.close(); // stops the renewals without releasing the lock
    for (const node of NODES) world.clock(node).skewMs -= setBackMs;
    await bob.lock("l", { timeoutMs: 2 * setBackMs });
    const lateMs = world.now() - expectedAt;
    assert(lateMs >= 0 && lateMs < 2_000, `the lock was acquired ${lateMs} ms after the expected time`);
  }));

Deno.test("a holder that is cut off gets its signal before the next holder comes, even if its answers were slow", () =>
  onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const [ann, bob] = await annAndBob(cluster);
    // Only the answer to the write is slow. A lease that is measured from that answer would end too late.
    const { clock } = world.environment("harness");
    substituteMethod(
      RequestBuilder.prototype,
      "change",
      (original) =>
        async function (this: RequestBuilder, key, change, options) {
          const outcome = await original.call(this, key, change, options);
          if (change.kind !== "read") await new Promise<void>((resolve) => clock.after(900, resolve));
          world.network.partition(change.kind === "read" ? [] : ["ann"], NODES);
          return outcome;
        },
    );
    const { signal } = await ann.lock("l", LEASE).finally(removeSubstitutes);
    await bob.lock("l", { ...LEASE, timeoutMs: 10_000 });
    assertEquals(signal.reason?.code, "lock-lost");
  }));

for (const fault of ["killNode", "pauseNode"] as const) {
  Deno.test(`a lock of the default lease outlasts the failure of its leader (${fault})`, () =>
    onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
      const [ann, bob] = await annAndBob(cluster);
      const [leader] = await replicasOf(ann, "l");
      const lock = await ann.lock("l");
      const waiting = bob.lock("l");
      await sleep(4_900);
      if (fault === "killNode") cluster.kill(leader!);
      else world.pauseNode(nodeName(leader!));
      assertEquals(await Promise.race([waiting, sleep(20_000)]), undefined);
      assertEquals(lock.signal.aborted, false);
      await lock.release();
      assertEquals((await waiting).token, 2);
    }));
}

for (const hasArrived of [true, false]) {
  Deno.test(`a lock reads to settle writes that are in doubt and have ${hasArrived ? "" : "not "}arrived`, () =>
    onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
      const client = await cluster.connect();
      let writes = 0;
      substituteMethod(
        RequestBuilder.prototype,
        "change",
        (original) =>
          async function (this: RequestBuilder, key, change, options) {
            if (change.kind === "read" || writes++ % 2 === 1) {
              return await original.call(this, key, change, options);
            }
            if (hasArrived) {
              await original.call(this, key, change, options);
            }
            return IN_DOUBT;
          },
      );
      const beganAt = world.now();
      const lock = await client.lock("l", LEASE);
      assert(world.now() - beganAt < 1_000, "the client does not wait for its own lease");
      await sleep(5_000);
      assertEquals([lock.token, lock.signal.aborted], [1, false]);
      await lock.release();
      removeSubstitutes();
      assertEquals((await client.lock("l", ONCE)).token, 2);
    }).finally(removeSubstitutes));
}

Deno.test("a caller that gives up while its write is in doubt frees the lock again", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    substituteMethod(
      RequestBuilder.prototype,
      "change",
      (original) =>
        async function (this: RequestBuilder, key, change, options) {
          const outcome = await original.call(this, key, change, options);
          if (change.kind === "read") return outcome;
          removeSubstitutes();
          return IN_DOUBT;
        },
    );
    assertEquals((await failureOf(client.lock("l", ONCE))).definite, false);
    assertEquals((await client.lock("l", { timeoutMs: 500 })).token, 2);
  }).finally(removeSubstitutes));

Deno.test("close fires the signals of held locks and ends the waiting; the locks are free after their leases", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const [ann, bob] = await annAndBob(cluster);
    const beganAt = world.now();
    const lock = await ann.lock("l", LEASE);
    const waiting = failureOf(ann.lock("l"));
    await sleep(100);
    await ann.close();
    assertEquals([lock.signal.reason.code, (await waiting).code], ["closed", "closed"]);
    await lock.release();
    assertEquals((await bob.lock("l")).token, 2);
    const waitedMs = world.now() - beganAt;
    assert(waitedMs >= 3_000 && waitedMs < 3_500, `${waitedMs} ms`);
  }));

Deno.test("a key with another value is no lock, and stays as it is; a holder notices when its key is overwritten", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    for (const value of ["", "7", '{"token":7}', '{"token":7,"holder":null,"endsMs":0,"user":"ann"}']) {
      await client.set("k", value, RAW);
      assertEquals((await failureOf(client.lock("k"))).code, "not-a-lock");
      assertEquals((await client.get("k", RAW)).texts(), [value]);
    }
    const locks: HeldLock[] = await Promise.all(
      ["set", "put", "deleted"].map((name) => client.lock(name, LEASE)),
    );
    await Promise.all([
      client.set("set", "data", RAW),
      client.put("put", "data", RAW),
      client.delete("deleted", RAW),
    ]);
    await sleep(1_200);
    assertEquals(locks.map(({ signal }) => signal.reason?.code), ["lock-lost", "lock-lost", "lock-lost"]);
    for (const lock of locks) await lock.release();
    assertEquals(
      [(await client.get("set", RAW)).texts(), (await client.get("put", RAW)).values.length],
      [[
        "data",
      ], 2],
    );
  }));

/** Each worker takes one lock in a loop, for `forMs`. Returns how often each has got it. */
function loop({ world, sleep }: Stage, workers: Client[], holdMs: number, forMs: number): Promise<number[]> {
  const endsAt = world.now() + forMs;
  return Promise.all(workers.map(async (client) => {
    for (let acquisitions = 0;; acquisitions++) {
      await using _ = await client.lock("l");
      if (world.now() >= endsAt) return acquisitions;
      await sleep(holdMs);
    }
  }));
}

for (const isShared of [false, true]) {
  Deno.test(`three workers with ${isShared ? "one client" : "three clients"} each get a fifth of a lock's acquisitions`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      const clients = await Promise.all(others(3).map(() => stage.cluster.connect()));
      if (isShared) clients.fill(clients[0]!);
      for (const [holdMs, forMs] of [[500, 25_000], [10, 8_000], [100, 40_000], [2_000, 80_000]] as const) {
        const acquisitions = await loop(stage, clients, holdMs, forMs);
        const all = acquisitions.reduce((sum, count) => sum + count);
        assert(Math.min(...acquisitions) >= all / 5, `${acquisitions} acquisitions of ${holdMs} ms`);
      }
    }));
}

Deno.test("a worker that is alone with a lock rarely pauses, and a latecomer still gets the lock", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const [ann, bob] = await annAndBob(stage.cluster);
    const [acquisitions] = await loop(stage, [ann], 200, 20_000);
    assert(acquisitions! >= 85, `${acquisitions} acquisitions`);
    const looping = loop(stage, [ann], 200, 6_000);
    await stage.sleep(500);
    await (await bob.lock("l", { timeoutMs: 5_000 })).release();
    await looping;
  }));
