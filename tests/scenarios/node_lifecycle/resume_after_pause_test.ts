/**
 * A node resumes after a long pause of its process. It must not run the commands that were queued before or during the
 * pause, because their clients may have written newer values since, and it must not rely on outdated gossip.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import type { RespOptions } from "../../../actors/node/options.ts";
import { Session } from "../../../net/redis/connections/session.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";

interface WakingStage extends Stage {
  readonly connect: (index: number) => Promise<RedisClient>;
  /** The leader of the key `k`, and its last owner. */
  readonly leader: number;
  readonly other: number;
}

function play(test: (stage: WakingStage) => Promise<void>, resp: Partial<RespOptions> = {}): Promise<void> {
  return onStage(
    { nodes: 3, node: { resp: { ...resp, port: PORT, splitTransactions: true } } },
    async (stage) => {
      const { cluster, world, sleep } = stage;
      const { network } = world.environment("redis");
      const connect = (index: number) =>
        RedisClient.connect(network, { host: cluster.addresses[index]!.split(":")[0]!, port: PORT });
      await sleep(3_000);
      const [leader, , other] = await replicasOf(await cluster.connect(), "k");
      await (await connect(leader!)).ask("GETSET k new");
      await test({ ...stage, connect, leader: leader!, other: other! });
    },
  );
}

const orClosed = <T>(reply: Promise<T>) => reply.catch(() => "closed");

/** Pauses the leader for `pauseMs`. Meanwhile another node overwrites `k`, and that value must stay. */
async function assertOverwriteStays({ world, sleep, connect, leader, other }: WakingStage, pauseMs: number) {
  world.pauseNode(nodeName(leader));
  const paused = sleep(pauseMs);
  const client = await connect(other);
  await sleep(2_000);
  assertEquals(await client.ask("SET k shipped"), "OK");
  await paused;
  world.resumeNode(nodeName(leader));
  await sleep(6_000);
  assertEquals(await client.ask("GET k"), "shipped");
}

Deno.test("a node that wakes runs no Redis command that has waited in a socket, accepted or not", async () => {
  for (const pauseMs of [4_000, 9_000]) {
    await play(async (stage) => {
      const { world, connect, leader } = stage;
      const accepted = await connect(leader);
      await accepted.ask("PING");
      world.pauseNode(nodeName(leader));
      const replies = [accepted, await connect(leader)].map((client) => orClosed(client.ask("SET k paid")));
      await assertOverwriteStays(stage, pauseMs);
      assertEquals(await Promise.all(replies), ["closed", "closed"]);
    });
  }
});

Deno.test("a SET that TCP sends again after its node has woken does not run, even from a subscriber", () =>
  play(async (stage) => {
    const { world, connect, leader, other } = stage;
    const [idle, resp2, resp3] = [await connect(leader), await connect(leader), await connect(leader)];
    await resp3.ask("HELLO 3");
    for (const client of [resp2, resp3]) await client.ask("SUBSCRIBE news");
    world.network.cut("redis", nodeName(leader));
    const calls = [
      idle.ask("SET k paid"),
      resp2.pipeline(["UNSUBSCRIBE", "SET k paid"]),
      resp3.ask("SET k paid"),
    ];
    const replies = Promise.all(calls.map(orClosed));
    await assertOverwriteStays(stage, 4_000);
    world.network.heal();
    await stage.sleep(7_000);
    assertEquals(await (await connect(other)).ask("GET k"), "shipped");
    assertEquals(await replies, ["closed", "closed", "closed"]);
  }));

Deno.test("a node that wakes keeps only its subscribers, and a short pause closes nothing", () =>
  play(async ({ world, sleep, connect }) => {
    const [idle, subscriber] = [await connect(0), await connect(0)];
    await subscriber.ask("SUBSCRIBE news");
    world.pauseNode(nodeName(0));
    const reply = idle.ask("SET k paid");
    await sleep(1_500);
    world.resumeNode(nodeName(0));
    assertEquals(await reply, "OK");
    world.pauseNode(nodeName(0));
    await sleep(4_000);
    world.resumeNode(nodeName(0));
    await sleep(50);
    assertEquals([await orClosed(idle.read()), await subscriber.ask("PING")], ["closed", ["pong", ""]]);
    assertEquals(await (await connect(0)).ask("PUBLISH news awake"), 1);
    assertEquals(await subscriber.read(), ["message", "news", "awake"]);
  }));

/** Lets a change of `k` wait for slow disks at the leader, so that later commands queue behind it. */
async function queueBehindSlowChange({ world, sleep }: Stage, send: () => Promise<unknown>): Promise<void> {
  const setSyncs = (ms: number) =>
    others(3).forEach((index) =>
      Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: ms, syncMaxMs: ms })
    );
  setSyncs(200);
  void orClosed(send());
  await sleep(100);
  setSyncs(1);
}

Deno.test("a node that wakes runs no Redis command that it had read and queued before the stall", async () => {
  const queued = [
    ["GETSET k paid"],
    ["SELECT 0", "SET k paid"],
    ["DENAMO.PUT k paid"],
    ["MULTI", "DEL k", "EXEC"],
  ];
  for (const commands of queued) {
    await play(async (stage) => {
      const client = await stage.connect(stage.leader);
      await queueBehindSlowChange(stage, () => client.pipeline(["GETSET k ordered", ...commands]));
      await assertOverwriteStays(stage, 9_000);
    });
  }
});

Deno.test("a leader that wakes makes no change that it had queued, although its deadline has not passed", () =>
  play(async (stage) => {
    const clients = [await stage.connect(stage.leader), await stage.connect(stage.leader)];
    await queueBehindSlowChange(
      stage,
      () => Promise.all(clients.map((client) => client.ask("GETSET k paid"))),
    );
    await assertOverwriteStays(stage, 4_000);
  }));

Deno.test("a change that reaches its leader after its failure was reported does not undo a later overwrite", async () => {
  for (const fault of ["pause", "partition"]) {
    await play(async ({ world, sleep, connect, leader, other }) => {
      const client = await connect(other);
      await client.ask("GETSET k ordered");
      if (fault === "pause") world.pauseNode(nodeName(leader));
      else world.network.partition([nodeName(leader)], others(3, leader).map(nodeName));
      assertMatch(String(await client.ask("GETSET k paid")), /^-TIMEOUT/);
      assertEquals(await client.ask("GETSET k shipped"), "ordered");
      if (fault === "pause") world.resumeNode(nodeName(leader));
      else world.network.heal();
      await sleep(6_000);
      assertEquals(await client.ask("GET k"), "shipped", fault);
    });
  }
});

Deno.test("a value with a time to live of 15 s lives that long if its node has just woken from a pause of 30 s", () =>
  play(async ({ world, sleep, connect, leader, other }) => {
    world.pauseNode(nodeName(leader));
    await sleep(30_000);
    // Slow links let the commands arrive after the old gossip, and before any new gossip.
    for (const index of others(3, leader)) {
      Object.assign(world.network.link(nodeName(index), nodeName(leader)), {
        delayMinMs: 100,
        delayMaxMs: 100,
      });
    }
    world.resumeNode(nodeName(leader));
    await sleep(50);
    const client = await connect(leader);
    const wallS = world.environment("redis").clock.wall() / 1_000;
    const [time, reply] = await client.pipeline(["TIME", "SET k ann EX 15"]);
    assertEquals(reply, "OK");
    await sleep(2_000);
    const leftS = Number(await (await connect(other)).ask("TTL k"));
    assert(leftS >= 10 && leftS <= 13, `the time to live is ${leftS}`);
    assert(Math.abs(parseInt(String(time)) - wallS) < 2, `the node's time is ${time}, not ${wallS}`);
  }));

// A client whose timeout covers the whole reply leaves although the elements keep coming.
for (const leftCount of [3, 20, 100]) {
  Deno.test(`a long MULTI whose client gives up ${leftCount} steps early does not undo a later SET`, () =>
    play(async ({ world, sleep, connect }) => {
      const [leaver, client] = [await connect(0), await connect(1)];
      for (const to of [1, 2]) {
        Object.assign(world.network.link(nodeName(0), nodeName(to)), { delayMinMs: 50, delayMaxMs: 50 });
      }
      const commands = Array.from({ length: 300 }, (_, n) => n % 2 === 0 ? `SET k${n} old` : `INCR k${n}`);
      await leaver.pipeline(["MULTI", ...commands, "SET k paid"]);
      await leaver.write(encodeUtf8("EXEC\r\n"));
      await leaver.readLine();
      await Array.fromAsync({ length: commands.length - leftCount }, () => leaver.read());
      leaver.close();
      assertEquals(await client.ask("SET k shipped"), "OK");
      await sleep(30_000);
      assertEquals(await client.ask("MGET k0 k"), ["old", "shipped"]);
    }));
}

/** Stalls the node while the first command waits for the disks. Returns the replies, and the values of `k` and `j`. */
async function stallPipeline(stage: WakingStage, commands: readonly string[]) {
  const { world, sleep, connect, leader, other } = stage;
  const client = await connect(leader);
  await client.pipeline(["SET k 0", "SET j 0"]);
  await sleep(100);
  await queueBehindSlowChange(stage, () => client.write(encodeUtf8(`${commands.join("\r\n")}\r\n`)));
  world.pauseNode(nodeName(leader));
  await client.write(encodeUtf8("INCR j\r\n"));
  await sleep(2_500);
  world.resumeNode(nodeName(leader));
  const replies: string[] = [];
  while (replies.at(-1) !== "closed") replies.push(`${await orClosed(client.read())}`.split(" ")[0]!);
  await sleep(1_000);
  return [replies.join(" "), await (await connect(other)).ask("MGET k j")];
}

async function assertAnswersWhatHasRun(stage: WakingStage) {
  const outcome = await stallPipeline(stage, ["INCR k", "INCR j"]);
  assertEquals(outcome, ["1 closed", ["1", "0"]], "the replies and the effects differ");
}

Deno.test("a node that wakes answers the commands that have run, so its client may send the rest again", () =>
  play(assertAnswersWhatHasRun));

testWithSubstitutes("planted bug: a node that wakes closes a connection before it has answered", async () => {
  substituteMethod(Session.prototype, "finish", () => Session.prototype.close);
  await assertRejects(() => play(assertAnswersWhatHasRun), Error, "the replies and the effects differ");
});

Deno.test("a node that wakes gives an error for a command that has not run, if a later one has", () =>
  play(async (stage) => {
    const commands = ["INCR k", "INCR k", "INCR j", "INCR k"];
    assertEquals(await stallPipeline(stage, commands), ["1 -ERR 1 closed", ["1", "1"]]);
  }, { ordered: false }));

Deno.test("a node that wakes begins no command of an ordered pipeline that was still waiting", () =>
  play(async (stage) => {
    // These commands are one transaction, whose prepares have not all run.
    const commands = ["INCR k", "INCR k", "INCR j", "INCR k"];
    assertEquals(await stallPipeline(stage, commands), ["closed", ["0", "0"]]);
  }));

Deno.test("a node that wakes answers a MULTI that has run in part, and begins no further step", () =>
  play(async (stage) => {
    const commands = ["MULTI", "INCR k", "INCR j", "EXEC"];
    assertEquals(await stallPipeline(stage, commands), ["OK QUEUED QUEUED 1,-TIMEOUT closed", ["1", "0"]]);
  }));

Deno.test("a node that wakes does not go on with an HTTP PUT that has no version yet", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, cluster) => {
    const world = cluster.simulation!;
    await cluster.sleep(3_000);
    world.network.partition([nodeName(0)], [nodeName(1), nodeName(2)]);
    const answer = send(0, "PUT", "/v1/keys/k", { body: "paid" });
    await cluster.sleep(50);
    world.pauseNode(nodeName(0));
    await cluster.sleep(2_500);
    await send(1, "PUT", "/v1/keys/k", { body: "shipped" });
    world.heal();
    const { status } = await answer;
    assertEquals([status, (await send(1, "GET", "/v1/keys/k")).text], [503, "shipped"]);
  }));
