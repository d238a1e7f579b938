/**
 * A client with `failFast: false` must retry its calls until an outage of the cluster ends or its timeout expires, and
 * must never apply a change twice. `net/client/retrier_test.ts` tests the backoff between retries.
 */

import type { Client } from "../../../net/client/client.ts";
import type { DenamoError } from "../../../net/client/errors.ts";
import { RetryLoop } from "../../../net/client/retry_loop.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { failureOf, onStage } from "../helpers/stage.ts";

const LONG = { timeoutMs: 30_000 };
const oneMore = (count = 0) => count + 1;

Deno.test("with failFast: false, every kind of call outlasts the loss of two nodes, and leaves one value", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const [client, hasty] = [await cluster.connect({ failFast: false }), await cluster.connect()];
    const strict = { ...LONG, sloppy: false };
    for (const index of [1, 2]) cluster.kill(index);
    await sleep(100);
    const writes = {
      set: client.set("set", 1, strict),
      put: client.put("put", 1, strict),
      update: client.update("update", oneMore, { ...strict, merge: ([winner]) => winner }),
      setMany: client.setMany([["setMany", 1]], strict),
      increment: client.increment("increment", 1, LONG),
      compareAndSet: client.compareAndSet("compareAndSet", 1, LONG),
      updateAtomically: client.updateAtomically("updateAtomically", oneMore, LONG),
    };
    const others = [
      client.get("a", strict),
      client.delete("b", strict),
      client.lock("lock", LONG).then((lock) => lock.release()),
    ];
    const restart = async () => {
      assert((await failureOf(hasty.get("a", strict))).isTemporary);
      await sleep(8_000);
      for (const index of [1, 2]) await cluster.start(index);
    };
    await Promise.all([...Object.values(writes), ...others, restart()]);
    for (const key in writes) assertEquals((await client.get(key, { r: 3 })).texts(), ["1"], key);
  }));

Deno.test("with no node in reach, a call waits for its timeout, also with failFast", () =>
  onStage({ nodes: 1 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect({ failFast: true });
    cluster.kill(0);
    await sleep(100);
    const calledAt = cluster.now();
    await failureOf(client.get("k", LONG));
    assertEquals(Math.round((cluster.now() - calledAt) / 1_000), LONG.timeoutMs / 1_000);
  }));

for (const call of ["set", "delete"] as const) {
  Deno.test(`with failFast: false, a ${call} in doubt does not go on replacing other writes`, () =>
    onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
      const [client, other] = [await cluster.connect({ failFast: false }), await cluster.connect()];
      await other.set("k", "first");
      cluster.kill(2);
      const all = { ...LONG, w: 3 };
      const failing = failureOf(call === "delete" ? client.delete("k", all) : client.set("k", "old", all));
      await sleep(3_000);
      await other.set("k", "new");
      assertEquals((await failing).definite, false);
      assertEquals((await other.get("k")).texts(), ["new"]);
    }));
}

Deno.test("with failFast: false, connect waits for a node that starts, but not for ever", () =>
  onStage({ nodes: 1 }, async ({ cluster, sleep }) => {
    const connect = () => cluster.connect({ to: [0], failFast: false });
    cluster.kill(0);
    assertEquals((await failureOf(connect())).code, "connect");
    const [client] = await Promise.all([connect(), sleep(2_000).then(() => cluster.start(0))]);
    await client.set("k", "v");
  }));

for (const options of [LONG, { timeoutMs: Infinity, failFast: false }]) {
  Deno.test(`with timeoutMs: ${options.timeoutMs}, an application can start 20 s before its cluster`, () =>
    onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
      for (const index of [0, 1, 2]) cluster.kill(index);
      await Promise.all([
        cluster.connect(options).then((client) => client.set("k", "v")),
        ...[0, 1, 2].map((index) => sleep(20_000).then(() => cluster.start(index))),
      ]);
    }));
}

Deno.test("with timeoutMs, connect waits for a node that listens but has not joined its cluster yet", () =>
  onStage({ nodes: 1, machines: 2 }, async ({ cluster, sleep }) => {
    const seeds = cluster.addresses;
    cluster.kill(0);
    await cluster.start(1, { seeds });
    await assertRejects(
      () => cluster.connect({ to: [1], timeoutMs: 2_000 }),
      Error,
      "no node is ready to serve requests yet",
    );
    await Promise.all([
      cluster.connect({ to: [1], ...LONG }).then((client) => client.set("k", "v")),
      sleep(10_000).then(() => cluster.start(0)),
    ]);
  }));

for (const state of ["down", "paused"]) {
  Deno.test(`connect ends at its timeout or its signal while the node is ${state}`, () =>
    onStage({ nodes: 1 }, async ({ cluster, sleep }) => {
      if (state === "down") cluster.kill(0);
      else cluster.simulation!.pauseNode("node1");
      const controller = new AbortController(), startMs = cluster.now();
      const abortable = { timeoutMs: Infinity, signal: controller.signal };
      void sleep(500).then(() => controller.abort());
      const codes = [{ timeoutMs: 500 }, abortable, { timeoutMs: NaN }]
        .map(async (options) => (await failureOf(cluster.connect(options))).code);
      assertEquals(await Promise.all(codes), ["connect", "aborted", "bad-request"]);
      assert(cluster.now() - startMs < 510);
      await cluster.heal();
      assertEquals((await failureOf(cluster.connect(abortable))).code, "aborted");
    }));
}

/** Clients add 1 to new keys while each node in turn dies. Each key must show what its call has reported. */
function addWhileNodesDie(add: (client: Client, key: string) => Promise<unknown>): Promise<void> {
  return onStage({ nodes: 3, client: { failFast: false } }, async ({ cluster, sleep }) => {
    const clients = [await cluster.connect(), await cluster.connect()];
    const errors: Promise<DenamoError | null>[] = [];
    for (const index of [0, 1, 2]) {
      for (let n = 0; n < 200; n++) {
        errors.push(add(clients[n % 2]!, `k${errors.length}`).then(() => null, (error) => error));
        await sleep(0.25);
        if (n === 180) cluster.kill(index);
      }
      await Promise.all(errors);
      await cluster.start(index);
      await sleep(5_000);
    }
    let inDoubt = 0;
    for (const [at, error] of (await Promise.all(errors)).entries()) {
      const count = (await clients[0]!.get<number>(`k${at}`, { linearizable: true })).json() ?? 0;
      assert(count <= 1, "a change was made twice");
      assert(error === null ? count === 1 : !error.definite, `only a change in doubt may fail: ${error}`);
      if (error !== null) inDoubt += count;
    }
    assert(inDoubt > 0, "no change in doubt has taken effect, so the test shows nothing");
  });
}

for (
  const [name, add] of Object.entries({
    increment: (client: Client, key: string) => client.increment(key, 1, LONG),
    updateAtomically: (client: Client, key: string) => client.updateAtomically(key, oneMore, LONG),
  })
) {
  Deno.test(`with failFast: false, ${name} fails only if it is in doubt, and is never made twice`, () =>
    addWhileNodesDie(add));

  Deno.test(`planted bug: ${name} is repeated like a plain write; the change is made twice`, async () => {
    substituteMethod(
      RetryLoop.prototype,
      "mayRetry",
      (original) =>
        function (this: RetryLoop, _kind, failure) {
          return original.call(this, "plain", failure);
        },
    );
    await assertRejects(() => addWhileNodesDie(add).finally(removeSubstitutes), Error, "made twice");
  });
}
