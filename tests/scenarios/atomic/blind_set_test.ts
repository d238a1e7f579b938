/**
 * Tests blind SETs, which do not depend on the key's previous value, so that the leader skips reading from the other
 * owners. They must save a round trip, and must still supersede changes that the leader's copy has missed. In return
 * they end in doubt for 300 ms after the leader loses its majority, as `cli/docs/reference/exceptions.md` states.
 */

import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";

const ROUND_TRIP_MS = 60;
const ZONES = ["a", "b", "c"];

interface BlindStage extends Stage {
  readonly leader: number;
  readonly followers: readonly number[];
  /** Sends a command over a new connection from the node's zone. Returns its reply and its round trips. */
  ask(node: number, command: string): Promise<string>;
}

/** Three zones share one partition, whose leader has a term. No repair runs. */
function withLeader(play: (stage: BlindStage) => Promise<void>): Promise<void> {
  const node = { partitions: 1, resp: { port: REDIS_PORT } };
  return onStage({ nodes: 3, zones: ZONES, roundTripMs: ROUND_TRIP_MS, node }, async (stage) => {
    const { cluster, world, sleep } = stage;
    await sleep(3_000);
    for (const index of others(3)) {
      world.network.place(`app${index}`, ZONES[index]!);
      const operator = await cluster.connect({ to: [index] });
      await operator.admin("background", { set: { isPaused: true, maxBytesPerS: null } });
    }
    const ask = async (index: number, command: string) => {
      const { network } = world.environment(`app${index}`);
      const client = await RedisClient.connect(network, { host: nodeName(index), port: REDIS_PORT });
      const startMs = world.now();
      const reply = await client.ask(command).finally(() => client.close());
      return `${reply} in ${Math.round((world.now() - startMs) / ROUND_TRIP_MS)}`;
    };
    const [leader, ...followers] = await replicasOf(await cluster.connect(), "k");
    await ask(leader!, "SET k first");
    await play({ ...stage, leader: leader!, followers, ask });
  });
}

/** The leader is down during `write`. Afterwards it leads again, and has read only another key. */
async function behindLeader({ cluster, sleep, leader, ask }: BlindStage, write: () => Promise<unknown>) {
  cluster.kill(leader);
  await sleep(2_000);
  await write();
  await cluster.start(leader);
  const operator = await cluster.connect({ to: [leader] });
  await operator.admin("background", { set: { isPaused: true, maxBytesPerS: null } });
  await sleep(10_000);
  await ask(leader, "SET other 1");
  assertEquals((await operator.get("k", { r: 1 })).text(), "first");
}

Deno.test("a blind SET takes one round trip at its leader, and one that looks at the key takes two", () =>
  withLeader(async ({ leader, ask }) => {
    for (const command of ["SET k v", "SET new v EX 9", "SETEX k 9 v", "PSETEX k 9000 v", "MSET k v"]) {
      assertEquals(await ask(leader, command), "OK in 1", command);
    }
    for (const command of ["SET k v XX", "SET k v KEEPTTL", `SET k ${"v".repeat(70_000)}`]) {
      assertEquals(await ask(leader, command), "OK in 2");
    }
  }));

Deno.test("a change that the leader's copy has missed loses to a blind SET, and does not return when that expires", () =>
  withLeader(async (stage) => {
    const { cluster, sleep, leader, followers, ask } = stage;
    await behindLeader(stage, async () => assertMatch(await ask(followers[0]!, "SET k missed"), /^OK/));
    assertEquals(await ask(leader, "SET k last PX 2000"), "OK in 1");
    const client = await cluster.connect();
    assertEquals((await client.get("k", { r: 3 })).texts(), ["last"]);
    await sleep(3_000);
    assertEquals((await client.get("k", { r: 3 })).texts(), []);
    assertMatch(await ask(leader, "GET k"), /^null/);
  }));

Deno.test("the replicas free a value that the leader's copy has missed, without another write of the key", () =>
  withLeader(async (stage) => {
    const { cluster, sleep, leader, followers, ask } = stage;
    await behindLeader(stage, async () => assertMatch(await ask(followers[0]!, "SET k missed"), /^OK/));
    assertEquals(await ask(leader, "SET k last"), "OK in 1");
    const client = await cluster.connect();
    const countStored = async () => {
      const { replicas } = await client.admin("explain", { key: encodeUtf8("k"), timeoutMs: 1_000 });
      return Math.max(...replicas.map(({ siblings }) => siblings.length));
    };
    assertEquals(await countStored(), 2);
    for (const index of others(3)) {
      const operator = await cluster.connect({ to: [index] });
      await operator.admin("background", { set: { isPaused: false, maxBytesPerS: null } });
    }
    for (let n = 0; n < 30 && await countStored() > 1; n++) await sleep(10_000);
    assertEquals(await countStored(), 1);
    assertMatch(await ask(leader, "GET k"), /^last/);
  }));

Deno.test("a leader that has missed a later term during a cut reads first, so its next SET does not end in doubt", () =>
  withLeader(async ({ world, sleep, leader, followers, ask }) => {
    world.network.partition([nodeName(leader)], followers.map(nodeName));
    await sleep(30_000);
    assertMatch(await ask(followers[0]!, "SET k second"), /^OK/);
    await sleep(30_000);
    world.network.heal();
    await sleep(20_000);
    assertMatch(await ask(leader, "SET k third"), /^OK/);
    assertEquals(await ask(leader, "SET k fourth"), "OK in 1");
  }));

for (const [afterMs, code] of [[0, "TIMEOUT"], [350, "CLUSTERDOWN"]] as const) {
  Deno.test(`${afterMs} ms after its leader was cut off, a blind SET fails with ${code}`, () =>
    withLeader(async ({ world, sleep, leader, followers, ask }) => {
      world.network.partition([nodeName(leader)], followers.map(nodeName));
      await sleep(afterMs);
      assertMatch(await ask(leader, "SET k second"), new RegExp(`^-${code}`));
    }));
}

Deno.test("if the disks of the other owners hang, only the SETs of the first 300 ms end in doubt", () =>
  withLeader(async ({ world, sleep, leader, followers, ask }) => {
    for (const index of followers) {
      Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: 20_000, syncMaxMs: 20_000 });
    }
    const early = ask(leader, "SET k second");
    await sleep(350);
    const replies = await Promise.all([early, ask(leader, "SET j second")]);
    assertEquals(replies.map((reply) => reply.includes("may have taken effect")), [true, false]);
  }));

for (const [verb, roundTrips] of [["put", 3], ["set", 1]] as const) {
  Deno.test(`a blind SET replaces a ${verb} that the leader's copy has missed`, () =>
    withLeader(async (stage) => {
      const { cluster, leader, followers, ask } = stage;
      const client = await cluster.connect({ to: followers });
      await behindLeader(stage, () => client[verb]("k", "missed"));
      assertEquals(await ask(leader, "SET k last"), `OK in ${roundTrips}`);
      assertEquals((await client.get("k", { r: 3 })).texts(), ["last"]);
      assertMatch(await ask(leader, "GET k"), /^last/);
    }));
}
