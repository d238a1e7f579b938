/**
 * Tests Redis commands that a brief network partition delays. When the partition heals, TCP delivers the bytes that it
 * has buffered, but the client may have failed over to another node in the meantime. The delayed commands must not undo
 * the client's later writes.
 */

import { assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { CutOffs } from "../../../actors/coordinator/common/cut_offs.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";

interface CutStage extends Stage {
  /** Connects from the machine `far`, which a cut leaves with the majority, or from `near`, which reaches all nodes. */
  readonly connect: (index: number, from?: "far" | "near") => Promise<RedisClient>;
  readonly cutOff: (...indexes: number[]) => void;
  /** The owners of the key `k`, and then the other nodes. */
  readonly order: readonly [number, number, number, ...number[]];
}

function play(nodes: number, test: (stage: CutStage) => Promise<void>): Promise<void> {
  return onStage({ nodes, node: { resp: { port: PORT } } }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const machines = { far: world.environment("far"), near: world.environment("near") };
    const connect: CutStage["connect"] = (index, from = "far") =>
      RedisClient.connect(machines[from].network, { host: nodeName(index), port: PORT });
    const cutOff = (...indexes: number[]) =>
      world.network.partition(indexes.map(nodeName), ["far", ...others(nodes, ...indexes).map(nodeName)]);
    await sleep(3_000);
    const owners = await replicasOf(await cluster.connect(), "k") as [number, number, number];
    await test({ ...stage, connect, cutOff, order: [...owners, ...others(nodes, ...owners)] });
  });
}

const orClosed = <T>(reply: Promise<T>) => reply.catch(() => "closed");

/** Overwrites `k` at an owner, and ends the cut after `cutMs`. The new value must stay. */
async function assertOverwriteStays({ world, sleep, connect, order }: CutStage, cutMs: number) {
  const ended = sleep(cutMs);
  const client = await connect(order[1]);
  await sleep(400);
  assertEquals(await client.ask("SET k shipped"), "OK");
  await ended;
  world.network.heal();
  await sleep(6_100);
  assertEquals(await client.ask("GET k"), "shipped", `a cut of ${cutMs} ms has undone a write`);
}

async function holdBackSet(stage: CutStage, cutMs: number, ...minority: number[]) {
  const client = await stage.connect(minority[0]!);
  await client.ask("PING");
  stage.cutOff(...minority);
  const reply = orClosed(client.ask("SET k paid"));
  await assertOverwriteStays(stage, cutMs);
  assertEquals(await reply, "closed");
}

Deno.test("a SET that a short cut has held back does not undo a later write, even if its node was idle", () =>
  play(3, async (stage) => {
    for (const cutMs of [2_000, 2_000, 2_000, 4_000, 20_000]) await holdBackSet(stage, cutMs, stage.order[0]);
  }));

Deno.test("a held-back SET does not run at a minority that still has a majority of some partitions", () =>
  play(5, (stage) => holdBackSet(stage, 2_000, stage.order[0], stage.order[3]!)));

Deno.test("a held-back write does not run at a node that has lost only the majority of the key's owners", () =>
  play(5, async (stage) => {
    const { sleep, connect, cutOff, order } = stage;
    const [atomic, plain] = [await connect(order[0]), await connect(order[0])];
    await plain.ask("PING");
    cutOff(order[0], ...order.slice(3));
    const replies = Promise.all([atomic.ask("SET k paid"), plain.ask("DENAMO.PUT k paid")].map(orClosed));
    await sleep(2_500);
    await assertOverwriteStays(stage, 2_500);
    assertEquals(await replies, ["closed", "closed"]);
  }));

Deno.test("two dead nodes of five end only the older connections that write their keys", () =>
  play(5, async ({ cluster, sleep, connect, order }) => {
    const [native, older] = [await cluster.connect(), await connect(order[0])];
    let key = 0;
    while ((await replicasOf(native, `${key}`)).includes(order[1])) key++;
    for (const index of [order[1], order[2]]) cluster.kill(index);
    await sleep(2_000);
    const newer = await connect(order[0]);
    await sleep(20_000);
    assertEquals(await older.ask(`SET ${key} paid`), "OK");
    assertMatch(`${await older.ask("GET k")}`, /^-CLUSTERDOWN/);
    assertEquals(await orClosed(older.ask("SET k paid")), "closed");
    assertMatch(`${await newer.ask("SET k paid")}`, /^-CLUSTERDOWN .*majority/);
  }));

/** A node that does not own the key asks the owners again and again. */
async function waitInsideNode(stage: CutStage, afterMs: number) {
  stage.cutOff(stage.order[3]!);
  await stage.sleep(afterMs);
  void orClosed((await stage.connect(stage.order[3]!, "near")).pipeline(["SET k ordered", "SET k paid"]));
  await assertOverwriteStays(stage, 2_500);
}

Deno.test("a SET that waits inside a node does not run when the cut ends, even on a connection from the cut", () =>
  play(4, async (stage) => {
    for (const afterMs of [0, 500, 2_500]) await waitInsideNode(stage, afterMs);
  }));

testWithSubstitutes("planted bug: a node does not notice a cut, and runs a held-back SET", async () => {
  substituteMethod(CutOffs.prototype, "update", () => () => {});
  await assertRejects(
    () => play(3, (stage) => holdBackSet(stage, 4_000, stage.order[0])),
    Error,
    "has undone",
  );
});

testWithSubstitutes("planted bug: a SET goes on waiting until a cut ends", async () => {
  substituteMethod(CutOffs.prototype, "wasDelayedByCutOff", () => () => false);
  await assertRejects(() => play(4, (stage) => waitInsideNode(stage, 2_500)), Error, "has undone");
});

Deno.test("a minority sends its subscribers away, keeps new connections, and gives them clear errors", () =>
  play(5, async ({ sleep, connect, cutOff, order }) => {
    const subscriber = await connect(order[0], "near");
    await subscriber.ask("SUBSCRIBE news");
    cutOff(order[0], order[3]!);
    await sleep(2_000);
    assertEquals(await orClosed(subscriber.ask("PING")), "closed");
    const client = await connect(order[0], "near");
    assertMatch(`${await client.ask("SET k paid")}`, /^-CLUSTERDOWN .*majority/);
    await sleep(20_000);
    assertEquals(await client.ask("PING"), "PONG");
  }));

Deno.test("a minority takes plain writes over HTTP", () =>
  simulatedHttp({ seed: 1, nodes: 5, node: { partitions: 16 } }, async (send, cluster) => {
    await cluster.sleep(3_000);
    cluster.simulation!.network.partition([0, 1].map(nodeName), [2, 3, 4].map(nodeName));
    await cluster.sleep(2_000);
    for (const key of "abcd") {
      const { status, text } = await send(0, "PUT", `/v1/keys/${key}`, { body: "plain" });
      assertEquals(status, 204, text);
    }
  }));

Deno.test("a reply that a cut has held back still arrives, so its client does not send the command again", () =>
  play(3, async ({ world, sleep, connect, cutOff }) => {
    const client = await connect(0);
    await client.ask("PING");
    world.network.cut(nodeName(0), "far");
    const reply = orClosed(client.ask("INCR n"));
    await sleep(100);
    cutOff(0);
    await client.write(new TextEncoder().encode("INCR n\r\n"));
    await sleep(10_000);
    world.network.heal();
    assertEquals([await reply, await orClosed(client.read())], [1, "closed"]);
    assertEquals(await (await connect(1)).ask("GET n"), "1");
  }));

Deno.test("a node keeps its connections if it is only busy, if its peers are, or if they stop as planned", () =>
  play(3, async ({ cluster, world, sleep, connect }) => {
    const client = await connect(0);
    await client.ask("PING");
    for (const [indexes, pauseMs] of [[[0], 1_600], [[1, 2], 900], [[1], 4_000]] as const) {
      for (let round = 0; round < 3; round++) {
        for (const index of indexes) world.pauseNode(nodeName(index));
        await sleep(pauseMs);
        for (const index of indexes) world.resumeNode(nodeName(index));
        await sleep(50);
      }
    }
    for (const index of [1, 2]) await cluster.stop(index);
    await sleep(3_000);
    assertEquals(await client.ask("PING"), "PONG");
  }));
