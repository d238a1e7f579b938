/**
 * Tests the nodes' emulation of Redis Sentinel. All nodes must direct a client to the same healthy master, and must
 * publish `+switch-master` when that master fails, but not because of a brief pause or the failure of another node.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT, simulated } from "../../../net/redis/testing/simulated.ts";

/** Returns the machine that a sentinel names to each of 60 clients with different addresses. */
function mastersAt({ simulation }: Cluster, host: string): Promise<string[]> {
  return Promise.all(Array.from({ length: 60 }, async (_, index) => {
    const client = await RedisClient.connect(simulation!.environment(`app${index}`).network, {
      host,
      port: PORT,
    });
    const [master] = await client.ask("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") as string[];
    client.close();
    return master!.split(".")[0]!;
  }));
}

Deno.test("all sentinels spread their clients alike, and only the clients of a killed node get another master", () =>
  simulated(1, async (_, cluster) => {
    await cluster.sleep(3_000);
    const before = await mastersAt(cluster, "node1");
    for (const node of ["node1", "node2", "node3"]) {
      assertEquals(await mastersAt(cluster, node), before);
      assert(before.filter((master) => master === node).length >= 10);
    }
    cluster.kill(2);
    await cluster.sleep(50);
    const after = await mastersAt(cluster, "node1");
    assert(after.every((master, at) => before[at] === "node3" ? master !== "node3" : master === before[at]));
  }));

Deno.test("a sentinel names only the nodes of its zone", () =>
  simulated(2, async (_, cluster) => {
    await cluster.stop(2);
    await cluster.start(2, { zone: "far" });
    await cluster.sleep(3_000);
    assert((await (await cluster.connect()).admin("rebalance", {})).ok);
    await cluster.sleep(15_000);
    assertEquals(new Set(await mastersAt(cluster, "node1")), new Set(["node1", "node2"]));
    assertEquals(new Set(await mastersAt(cluster, "node3")), new Set(["node3"]));
  }));

Deno.test("no sentinel names a slow member, not even that member", () =>
  simulated(3, async (_, cluster) => {
    for (let round = 0; round < 20; round++) {
      cluster.simulation!.pauseNode("node1");
      await cluster.sleep(450);
      cluster.simulation!.resumeNode("node1");
      await cluster.sleep(50);
    }
    for (const node of ["node1", "node2"]) {
      assertEquals(new Set(await mastersAt(cluster, node)), new Set(["node2", "node3"]));
    }
  }));

const ASK = "SENTINEL GET-MASTER-ADDR-BY-NAME";
const SUBSCRIBE = "SUBSCRIBE +switch-master";

/** Asks for the master, and hangs up. */
async function askMaster(client: RedisClient) {
  const address = (await client.ask(`${ASK} mymaster`) as string[]).join(" ");
  client.close();
  const index = Number(/^node(\d)/.exec(address)![1]) - 1;
  return { address, index, others: [(index + 1) % 3, (index + 2) % 3] as const };
}

/** Returns the messages that a subscriber has got since the last call. */
async function heardBy(client: RedisClient): Promise<string[]> {
  const heard = [];
  for (let next = await client.ask("PING"); String(next) !== "pong,"; next = await client.read()) {
    heard.push((next as string[]).join(" "));
  }
  return heard;
}

const FAULTS: Record<string, (cluster: Cluster, index: number) => unknown> = {
  "is killed": (cluster, index) => void cluster.kill(index),
  "stops": (cluster, index) => cluster.stop(index),
  "hangs": ({ simulation }, index) => simulation!.pauseNode(`node${index + 1}`),
  "is cut off": ({ simulation }, index) =>
    simulation!.network.partition([`node${index + 1}`], ["node1", "node2", "node3"].toSpliced(index, 1)),
};

for (const [fault, strike] of Object.entries(FAULTS)) {
  Deno.test(`subscribers get +switch-master once, under the name that they use, when their master ${fault}`, () =>
    simulated(4, async (connect, cluster) => {
      await cluster.sleep(3_000);
      const old = await askMaster(await connect(0));
      const open = () => connect(old.others[0]);
      const [asker, channel, pattern, former] = await Promise.all([open(), open(), open(), open()]);
      await asker.pipeline([`${ASK} shop`, SUBSCRIBE]);
      await channel.ask(SUBSCRIBE);
      await pattern.ask("PSUBSCRIBE +sw*");
      const forged = [...ASK.split(" "), "shop a 1 thief 1"];
      await former.pipeline([forged, SUBSCRIBE, "PSUBSCRIBE news*", "UNSUBSCRIBE"]);
      await cluster.sleep(100);
      await strike(cluster, old.index);
      await cluster.sleep(4_000);
      const text = `+switch-master shop ${old.address} ${(await askMaster(await open())).address}`;
      assertEquals(await heardBy(asker), [`message ${text}`]);
      assertEquals(await heardBy(channel), [], "the master may still run the commands of this client");
      await cluster.sleep(16_000);
      for (const [client, head] of [[channel, "message"], [pattern, "pmessage +sw*"]] as const) {
        assertEquals((await heardBy(client)).filter((message) => message.includes(" shop ")), [
          `${head} ${text}`,
        ]);
      }
      assertEquals([await heardBy(asker), await heardBy(former)], [[], []]);
      if (fault === "hangs") cluster.simulation!.resumeNode(`node${old.index + 1}`);
    }));
}

/** Asks a node until it names itself. It may have just started. */
async function untilOwnMaster(cluster: Cluster, open: () => Promise<RedisClient>, address: string) {
  for (let attempt = 0; attempt < 1_000; attempt++) {
    const master = await open().then(askMaster).catch(() => null);
    if (master?.address === address) return;
    await cluster.sleep(10);
  }
  throw new Error("the node never names itself");
}

for (const fault of ["is killed", "stops"]) {
  Deno.test(`a client gets +switch-master if a node returns, names itself, and ${fault} a moment later`, () =>
    simulated(7, async (connect, cluster) => {
      await cluster.sleep(3_000);
      const { address, index, others } = await askMaster(await connect(0));
      const asker = await connect(others[0]);
      await asker.pipeline([`${ASK} shop`, SUBSCRIBE]);
      cluster.kill(index);
      await cluster.sleep(4_000);
      await heardBy(asker);
      const missedMs = [];
      for (const servesMs of [0, 10, 50, 100, 200, 400, 800, 1_600, 3_200]) {
        await Promise.all([cluster.start(index), untilOwnMaster(cluster, () => connect(index), address)]);
        await cluster.sleep(servesMs);
        await FAULTS[fault]!(cluster, index);
        await cluster.sleep(4_000);
        const last = (await heardBy(asker)).at(-1);
        if (last === undefined || last.endsWith(address)) missedMs.push(servesMs);
      }
      assertEquals(missedMs, []);
    }));
}

Deno.test("a client gets +switch-master if a node that was cut off names itself again, and is killed at once", async () => {
  for (let seed = 1; seed <= 6; seed++) {
    await simulated(seed, async (connect, cluster) => {
      await cluster.sleep(3_000);
      const { address, index, others } = await askMaster(await connect(0));
      FAULTS["is cut off"]!(cluster, index);
      await cluster.sleep(10_000 + 170 * seed);
      const asker = await connect(others[0]);
      await asker.pipeline([`${ASK} shop`, SUBSCRIBE]);
      const otherAsker = await connect(others[1]);
      await otherAsker.pipeline([`${ASK} shop`, SUBSCRIBE]);
      cluster.simulation!.network.heal();
      await untilOwnMaster(cluster, () => connect(index), address);
      cluster.kill(index);
      await cluster.sleep(4_000);
      const heard = [...await heardBy(asker), ...await heardBy(otherAsker)];
      assert(heard.some((message) => !message.endsWith(address)), "no sentinel has named another master");
    });
  }
});

Deno.test("no +switch-master sends a client away because another node dies or returns, or its master pauses", () =>
  simulated(5, async (connect, cluster) => {
    await cluster.sleep(3_000);
    const { address, index, others: [sentinel, other] } = await askMaster(await connect(0));
    const [asker, subscriber] = [await connect(sentinel), await connect(sentinel)];
    await asker.pipeline([`${ASK} shop`, SUBSCRIBE]);
    await subscriber.ask(SUBSCRIBE);
    cluster.kill(other);
    await cluster.sleep(12_000);
    await cluster.start(other);
    await cluster.sleep(5_000);
    // The dead node may have named itself to this client.
    assertEquals((await heardBy(asker)).map((message) => message.endsWith(address)), [true]);
    for (let pauses = 0; pauses < 2; pauses++) {
      cluster.simulation!.pauseNode(`node${index + 1}`);
      await cluster.sleep(4_000);
      cluster.simulation!.resumeNode(`node${index + 1}`);
      await cluster.sleep(8_000);
    }
    assertEquals(await heardBy(subscriber), []);
  }));

Deno.test("a sentinel that could name no master sends +switch-master as soon as it can", () =>
  simulated(6, async (connect, cluster) => {
    cluster.kill(1);
    cluster.kill(2);
    await cluster.sleep(20_000);
    const client = await connect(0);
    assertEquals((await client.pipeline([`${ASK} shop`, SUBSCRIBE]))[0], null);
    await cluster.start(1);
    await cluster.sleep(10_000);
    assertEquals((await heardBy(client)).length, 1);
  }));

for (const command of ["SENTINEL SENTINELS mymaster", "CLUSTER SLOTS", "CLUSTER NODES", "CLUSTER SHARDS"]) {
  Deno.test(`behind mapped ports, ${command} names the addresses in resp.advertise`, () =>
    simulated(1, async (connect, cluster) => {
      await mapPorts(cluster, command.startsWith("CLUSTER"));
      const reply = JSON.stringify(await (await connect(0)).ask(command));
      assert(["127.0.0.1", "7001", "7002"].every((part) => reply.includes(part)), reply);
      assert(!new RegExp(`\\b${PORT}\\b|node\\d`).test(reply), reply);
    }));
}

Deno.test("all sentinels name the same master if the ports are mapped to the loopback address of a host", () =>
  simulated(1, async (connect, cluster) => {
    await mapPorts(cluster, false);
    const masters = new Set<string>();
    for (const index of [0, 1, 2]) masters.add(String(await (await connect(index)).ask(`${ASK} mymaster`)));
    assert(/^127.0.0.1,700\d$/.test([...masters].join()), [...masters].join());
  }));

async function mapPorts(cluster: Cluster, isCluster: boolean): Promise<void> {
  for (const index of [0, 1, 2]) {
    await cluster.stop(index);
    await cluster.start(index, {
      resp: { port: PORT, cluster: isCluster, advertise: `127.0.0.1:700${index}` },
    });
  }
  await cluster.sleep(15_000);
}
