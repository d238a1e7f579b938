/**
 * Tests version vectors and contexts as the clients of a cluster see them (items 23 to 30, 32 and 35 of
 * `tests/FAULTS.md`). Invalid contexts must be refused, concurrent writes must become siblings, and deleted or stale
 * values must not reappear.
 */

import { decodeSeen, encodeContext } from "../../../actors/dynamo/object/context.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { failureOf, nodeName, onStage, type Stage } from "../helpers/stage.ts";

const play = (name: string, test: (stage: Stage, client: Client) => Promise<void>) =>
  Deno.test(
    name,
    () => onStage({ nodes: 3 }, async (stage) => await test(stage, await stage.cluster.connect())),
  );

async function clusterIdOf(client: Client): Promise<string> {
  return (await client.admin("clusterState", {})).clusterId;
}

async function refusedAs(code: string, call: Promise<unknown>): Promise<void> {
  const error = await failureOf(call);
  assertEquals({ code: error.code, definite: error.definite }, { code, definite: true });
}

play("FAULTS 23: a context from another key is refused, and nothing is written", async (_, client) => {
  await client.put("a", "1");
  await client.put("b", "1");
  const { context } = await client.get("a");
  await refusedAs("bad-context", client.put("b", "2", { context }));
  await refusedAs("bad-context", client.delete("b", { context }));
  assertEquals((await client.get("b", { r: 3 })).texts(), ["1"]);
});

play("FAULTS 24: a context with a flipped bit, or one that is cut short, is refused", async (_, client) => {
  await client.put("a", "1");
  const { context } = await client.get("a");
  for (let at = 0; at < context.length; at++) {
    const flipped = context.slice();
    flipped[at]! ^= 1 << at % 8;
    await refusedAs("bad-context", client.put("a", "2", { context: flipped }));
    if (at > 0) await refusedAs("bad-context", client.put("a", "2", { context: context.slice(0, at) }));
  }
  assertEquals((await client.get("a", { r: 3 })).texts(), ["1"]);
});

play(
  "FAULTS 25: a context may name actors that the store does not know, up to a limit",
  async (_, client) => {
    const key = encodeUtf8("a");
    const clusterId = await clusterIdOf(client);
    const clock = (count: number) =>
      Array.from({ length: count }, (_, n) => ({ writerId: `${n}`.padStart(32, "0"), counter: 7 }));
    await client.put("a", "1", { context: encodeContext({ vector: clock(100) }, key, clusterId) });
    assertEquals((await client.get("a", { r: 3 })).texts(), ["1"]);
    const largest = encodeContext({ vector: clock(LIMITS.newVectorEntries) }, key, clusterId);
    await refusedAs("too-large", client.put("a", "2", { context: largest }));
  },
);

play(
  "FAULTS 26: a context with a counter that no node has issued is refused, and raises an alarm",
  async ({ cluster }, client) => {
    await client.put("a", "1");
    const clusterId = await clusterIdOf(client);
    const { context } = await client.get("a");
    const clock = decodeSeen(context, encodeUtf8("a"), clusterId)!.vector;
    const ahead = clock.map(({ writerId, counter }) => ({
      writerId: writerId,
      counter: counter + 1_000_000,
    }));
    await refusedAs(
      "bad-context",
      client.put("a", "2", { context: encodeContext({ vector: ahead }, encodeUtf8("a"), clusterId) }),
    );
    const alarms = await Promise.all(cluster.nodes.map(async (_, index) => {
      await using asked = await cluster.connect({ to: [index] });
      return (await asked.admin("status", {})).store.alarms;
    }));
    assertEquals(alarms.reduce((sum, count) => sum + count), 1);
    await client.put("a", "3", { context });
    assertEquals((await client.get("a", { r: 3 })).texts(), ["3"]);
  },
);

play("FAULTS 27: a context with 100,000 clock entries is refused", async (_, client) => {
  const entries = Array.from(
    { length: 100_000 },
    (_, n) => ({ writerId: n.toString(16).padStart(32, "0"), counter: 1 }),
  );
  const context = encodeContext({ vector: entries }, encodeUtf8("a"), await clusterIdOf(client));
  const { definite } = await failureOf(client.put("a", "1", { context }));
  assert(definite);
  await client.put("a", "1");
});

play(
  "FAULTS 28: writes without a context fail at the limit of siblings, and no sibling is dropped",
  async (_, client) => {
    for (let n = 0; n < LIMITS.siblings; n++) await client.put("a", `${n}`);
    await refusedAs("too-many-siblings", client.put("a", "one more"));
    const { values, context } = await client.get("a", { r: 3 });
    assertEquals(values.length, LIMITS.siblings);
    await client.put("a", "resolved", { context });
    assertEquals((await client.get("a", { r: 3 })).texts(), ["resolved"]);
  },
);

play(
  "FAULTS 29: a write with a context from before a delete does not bring the old value back",
  async (_, client) => {
    await client.put("a", "1");
    const stale = (await client.get("a")).context;
    await client.delete("a", { context: stale });
    assertEquals((await client.get("a")).texts(), []);
    await client.put("a", "2", { context: stale });
    assertEquals((await client.get("a", { r: 3 })).texts(), ["2"]);
  },
);

play(
  "FAULTS 30: the client learns that the outcome of a write that timed out is unknown",
  async ({ world, cluster, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    await client.put("a", "1");
    world.network.partition([nodeName(0)], [nodeName(1), nodeName(2)]);
    const began = world.now();
    const error = await failureOf(client.put("a", "2", { timeoutMs: 500 }));
    assertEquals({ code: error.code, definite: error.definite }, { code: "timeout", definite: false });
    assertMatch(error.message, /1 of 2 needed replicas acknowledged the write in time/);
    assert(world.now() - began <= 600, "the node answers at the deadline");
    assertEquals((await failureOf(client.get("a", { timeoutMs: 300 }))).code, "timeout");
    world.heal();
    await sleep(1_000);
    assertEquals((await client.get("a", { r: 3 })).texts().sort(), ["1", "2"]);
  },
);

play("FAULTS 32: two writes with the same context create two siblings", async (_, client) => {
  await client.put("a", "1");
  const { context } = await client.get("a");
  await client.put("a", "2", { context });
  await client.put("a", "3", { context });
  assertEquals((await client.get("a", { r: 3 })).texts().sort(), ["2", "3"]);
});

play(
  "siblings and the value that replaces them have the checksums in the README of RLDB, denamo's predecessor",
  async ({ cluster }, client) => {
    for (const [node, value] of ["bar1", "bar2", "bar3"].entries()) {
      await using at = await cluster.connect({ to: [node] });
      await at.put("foo2", value);
    }
    const { checksums, context } = await client.get("foo2", { r: 3 });
    assertEquals([...checksums].sort(), [1093081014, 1383588930, 3008140469]);
    await client.put("foo2", "conflicts_resolved", { context });
    assertEquals((await client.get("foo2")).checksums, [3289643150]);
  },
);

play(
  "FAULTS 35: a node that was paused for almost a minute returns, and serves no stale value",
  async ({ world, cluster, sleep, until }) => {
    const at = (index: number) => cluster.connect({ to: [index] });
    const [first, stopped] = [await at(0), await at(2)];
    await first.put("a", "old");
    world.pauseNode(nodeName(2));
    const { context } = await first.get("a");
    await first.put("a", "new", { context });
    await until(async () => (await first.admin("status", {})).alive === 2);
    await sleep(50_000);
    world.resumeNode(nodeName(2));
    assertEquals((await stopped.get("a", { timeoutMs: 10_000 })).texts(), ["new"]);
    await until(async () => {
      const states = await Promise.all([first, stopped].map((client) => client.admin("status", {})));
      return states.every(({ alive, state }) => alive === 3 && state === "serving");
    });
    assertEquals((await first.get("a", { r: 3 })).texts(), ["new"]);
  },
);
