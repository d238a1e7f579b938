/**
 * Tests the client's atomic calls (`compareAndSet`, `updateAtomically` and `increment`) against a simulated cluster.
 * Racing clients must lose no change, and no change may be applied twice if a response is lost or a message is
 * duplicated. `locks_test.ts` tests the locks.
 */

import { RequestBuilder } from "../../../net/client/request_builder.ts";
import type { Client } from "../../../net/client/client.ts";
import type { CompareAndSetResult, GetResult } from "../../../net/client/results.ts";
import { Channel } from "../../../net/wire/channel.ts";
import { CHANGE } from "../../../net/wire/messages/key_messages.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { failureOf, indexOf, nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";

const LINEARIZABLE = { linearizable: true };
const oneMore = (count = 0) => count + 1;
const upTo = (count: number) => Array.from({ length: count }, (_, at) => at + 1);

function contextOf(result: CompareAndSetResult): Uint8Array {
  assert(result.isWritten);
  return result.context;
}

function currentOf(result: CompareAndSetResult): GetResult {
  assert(!result.isWritten);
  return result.current;
}

Deno.test("of two clients that create a key at the same moment, one wins, and the other gets the winner's value", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const clients = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [1] })];
    for (const n of upTo(50)) {
      const results = await Promise.all(clients.map((client, at) => client.compareAndSet(`k${n}`, `${at}`)));
      const winner = results.findIndex(({ isWritten }) => isWritten);
      assertEquals(currentOf(results[1 - winner]!).texts(), [`${winner}`]);
    }
  }));

Deno.test("compareAndSet takes the context of any read or write, and fails once the key has changed", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const { context: set } = await client.set("k", "1");
    const first = contextOf(await client.compareAndSet("k", "2", { context: set, contentType: "a/b" }));
    const current = currentOf(await client.compareAndSet("k", "x", { context: set }));
    assertEquals([current.texts(), current.contentTypes], [["2"], ["a/b"]]);
    contextOf(await client.compareAndSet("k", "3", current));
    currentOf(await client.compareAndSet("k", null, { context: first }));
    const deleted = contextOf(await client.compareAndSet("k", null, await client.get("k", LINEARIZABLE)));
    assertEquals((await client.get("k", LINEARIZABLE)).values, []);
    contextOf(await client.compareAndSet("k", "", { context: deleted }));
    assertEquals(currentOf(await client.compareAndSet("k", "x")).texts(), [""]);
    contextOf(await client.compareAndSet("k", "4", await client.get("k")));
    const error = await failureOf(client.compareAndSet("other", "x", { context: first }));
    assertEquals([error.code, error.definite], ["bad-context", true]);
  }));

Deno.test("compareAndSet fails on a sibling that its caller has not seen; updateAtomically needs a merge for it", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const context = contextOf(await client.compareAndSet("k", "a"));
    await client.put("k", "b");
    assertEquals(currentOf(await client.compareAndSet("k", "x", { context })).texts().sort(), ["a", "b"]);
    assertEquals((await failureOf(client.updateAtomically("k", () => "x"))).code, "siblings");
    await client.updateAtomically<string>("k", (both) => both, { merge: (texts) => texts.sort().join() });
    assertEquals((await client.get("k", { r: 3 })).texts(), ["a,b"]);
  }));

Deno.test("a time to live: an increment sets it only on a new key, and updateAtomically keeps it unless told", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    await client.increment("rate", 1, { ttlMs: 1_000 });
    for (const key of ["kept", "endless", "stale"]) {
      await client.compareAndSet(key, 1, { ttlMs: 1_000, contentType: "a/b+json" });
    }
    const stale = await client.get("stale", LINEARIZABLE);
    await sleep(600);
    assertEquals(await client.increment("rate", 1, { ttlMs: 1_000 }), 2);
    await client.updateAtomically("kept", oneMore);
    await client.updateAtomically("endless", oneMore, { ttlMs: null });
    await sleep(600);
    assertEquals(await client.increment("rate"), 1);
    assertEquals((await client.get("kept", LINEARIZABLE)).values, []);
    const endless = await client.get("endless", LINEARIZABLE);
    assertEquals([endless.text(), endless.contentTypes], ["2", ["a/b+json"]]);
    assertEquals(currentOf(await client.compareAndSet("stale", "x", stale)).values, []);
    contextOf(await client.compareAndSet("stale", "new"));
  }));

Deno.test("updateAtomically loses no change of clients that race, and writes nothing for undefined", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const clients = await Promise.all(upTo(4).map(() => cluster.connect()));
    await Promise.all(clients.flatMap((client) => upTo(10).map(() => client.updateAtomically("k", oneMore))));
    assertEquals(currentOf(await clients[0]!.updateAtomically("k", () => undefined)).texts(), ["40"]);
    contextOf(await clients[0]!.updateAtomically("k", () => null));
    assertEquals((await clients[1]!.get("k", LINEARIZABLE)).values, []);
  }));

Deno.test("updateAtomically gives up within its timeout if another client always comes in between", () =>
  onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const [slow, rival] = [
      await cluster.connect({ environment: world.environment("ann") }),
      await cluster.connect(),
    ];
    for (const index of others(3)) world.network.link("ann", nodeName(index)).delayMinMs = 50;
    for (const index of others(3)) world.network.link("ann", nodeName(index)).delayMaxMs = 50;
    const beganAt = world.now();
    const change = () => (void rival.increment("k"), "slow");
    const error = await failureOf(slow.updateAtomically("k", change, { timeoutMs: 2_000 }));
    assertEquals([error.code, error.definite, world.now() - beganAt <= 2_000], ["overloaded", true, true]);
  }));

Deno.test("many increments of one client get unique numbers, overlap, and keep their order with other calls", () =>
  onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const client = await cluster.connect();
    await client.increment("k", 0);
    let beganAt = world.now();
    for (const _ of upTo(10)) await client.increment("k", 0);
    const oneMs = (world.now() - beganAt) / 10;
    beganAt = world.now();
    const [, sums, found] = await Promise.all([
      client.set("k", "0"),
      Promise.all(upTo(300).map(() => client.increment("k"))),
      client.get("k"),
    ]);
    assertEquals([sums.sort((a, b) => a - b), found.text()], [upTo(300), "300"]);
    assert(world.now() - beganAt < 30 * oneMs, `${world.now() - beganAt} ms; one takes ${oneMs} ms`);
  }));

/** Makes a call whose answer is lost on the way to its client, and checks that it has added exactly 1. */
function loseAnswer(call: (client: Client) => Promise<unknown>): Promise<void> {
  return onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const [client, reader] = [
      await cluster.connect({ environment: world.environment("ann") }),
      await cluster.connect(),
    ];
    await client.increment("k", 0);
    let isCut = false;
    substituteMethod(
      Channel.prototype,
      "send",
      (original) =>
        function (this: Channel, message, header, body) {
          if (message.number === CHANGE.number && !isCut) {
            isCut = true;
            world.network.cut(nodeName(indexOf(this.remote)), "ann");
          }
          return original.call(this, message, header, body);
        },
    );
    const outcome = await call(client).then(() => "succeeded", (error) => error.definite);
    assertEquals([(await reader.get("k", LINEARIZABLE)).text(), outcome], ["1", false]);
  }).finally(removeSubstitutes);
}

for (
  const [name, call] of Object.entries({
    increment: (client: Client) => client.increment("k", 1, { timeoutMs: 20_000 }),
    updateAtomically: (client: Client) => client.updateAtomically("k", oneMore, { timeoutMs: 20_000 }),
  })
) {
  Deno.test(`${name}: if the answer is lost, the change is made once, and the call says that it is in doubt`, () =>
    loseAnswer(call));

  Deno.test(`planted bug: ${name} takes a lost answer for a refusal; the change is made twice`, async () => {
    substituteMethod(
      RequestBuilder.prototype,
      "change",
      (original) =>
        async function (this: RequestBuilder, ...parameters) {
          const outcome = await original.apply(this, parameters);
          return outcome.ok ? outcome : { ...outcome, code: "timeout", definite: true };
        },
    );
    await assertRejects(() => loseAnswer(call), Error, '"2"');
  });
}

/** Runs `task`, and returns the nodes to which clients have sent atomic changes meanwhile. */
async function receiversDuring(task: () => Promise<unknown>): Promise<number[]> {
  const receivers: number[] = [];
  substituteMethod(Channel.prototype, "send", (original) =>
    function (this: Channel, message, header, body) {
      if (message.number === CHANGE.number) receivers.push(indexOf(this.remote));
      return original.call(this, message, header, body);
    });
  await task().finally(removeSubstitutes);
  return receivers;
}

/** Makes changes until the client knows the ring and is connected to the leader of the key. */
async function warmUp({ sleep }: Stage, client: Client, key: string): Promise<void> {
  for (const _ of upTo(5)) await Promise.all([client.increment(key, 0), sleep(200)]);
}

for (const nodes of [3, 6]) {
  Deno.test(`in a cluster of ${nodes}, a change goes straight to the first owner, and goes on when it dies`, () =>
    onStage({ nodes }, async (stage) => {
      const client = await stage.cluster.connect();
      for (const key of ["a", "b", "c"]) {
        const [first] = await replicasOf(client, key);
        await warmUp(stage, client, key);
        const receivers = await receiversDuring(() => Promise.all(upTo(4).map(() => client.increment(key))));
        assertEquals(receivers, [first, first, first, first]);
      }
      stage.cluster.kill((await replicasOf(client, "a"))[0]!);
      await stage.sleep(10);
      assertEquals(await client.increment("a"), 5);
    }));
}

Deno.test("a change that a node without a majority has refused goes to another node", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect();
    const [first, ...rest] = await replicasOf(client, "k");
    await warmUp(stage, client, "k");
    stage.world.network.partition([nodeName(first!)], rest.map(nodeName));
    const receivers = await receiversDuring(() => client.increment("k", 1, { timeoutMs: 15_000 }));
    // The first lease at the second node ends while that node still tries to reach the old leader.
    assertEquals([receivers, (await client.get("k", LINEARIZABLE)).text()], [[first, rest[0], rest[0]], "1"]);
  }));

Deno.test("without a majority the atomic calls fail and change nothing, while set goes on", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    for (const index of [1, 2]) cluster.kill(index);
    await sleep(100);
    for (
      const call of [
        () => client.compareAndSet("k", "v"),
        () => client.increment("k"),
        () => client.updateAtomically("k", oneMore),
        () => client.get("k", LINEARIZABLE),
        () => client.lock("k"),
      ]
    ) {
      const error = await failureOf(call());
      assertEquals([error.code, error.definite], ["quorum-unmet", true], `${call}`);
    }
    await client.set("k", "v", { w: 1 });
  }));

Deno.test("a change that the network delivers twice is made once", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect({ to: [0], environment: world.environment("ann") });
    world.network.link("ann", nodeName(0)).duplicateRate = 1;
    for (const n of upTo(5)) assertEquals(await client.increment("k"), n);
    await sleep(1_000);
    assertEquals((await client.get("k", LINEARIZABLE)).text(), "5");
  }));
