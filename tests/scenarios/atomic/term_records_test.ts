/**
 * Tests the record that holds a partition's term, the promise under which a leader orders atomic changes. The record is
 * stored like any other object, so repairs, partition moves and backups must carry it. But it is not user data: clients
 * and operators must never see it, and a node that holds only terms must count as empty (item 83 of `tests/FAULTS.md`).
 */

import * as rangeModule from "../../../actors/key_lister/range.ts";
import { termOf } from "../../../actors/dynamo/atomic/term.ts";
import { decodeObject } from "../../../actors/dynamo/object/codec.ts";
import { termKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { NO_TERM } from "../../../actors/dynamo/object/winner.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import type { KeysPage, KeysPosition } from "../../../actors/messages/listing_protocol.ts";
import { dumpDirectory } from "../../../actors/node/offline/dump.ts";
import { describeDirectory, verifyDirectory } from "../../../actors/node/offline/inspect.ts";
import { restore } from "../../../actors/node/offline/restore.ts";
import { checkAccess } from "../../../actors/kv/call_checks.ts";
import type { ClusterOptions } from "../../../net/test_cluster/cluster.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { type EngineName, ENGINES } from "../../../storage/engine/engines.ts";
import { openEngine } from "../../../storage/open.ts";
import { encodeUtf8, toHex } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import { failureOf, nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";

const PARTITIONS = Array.from({ length: 4 }, (_, partition) => partition);
const REDIS_PORT = 6380;
/** One key of each partition. */
const KEYS = PARTITIONS.map((partition) =>
  Array.from({ length: 100 }, (_, n) => `k${n}`).find((key) =>
    partitionOf(encodeUtf8(key), PARTITIONS.length) === partition
  )!
);

interface TermStage extends Stage {
  /** Sends one command to the Redis port of a node. */
  redis(index: number, ...words: string[]): Promise<unknown>;
  /** Leaves a term in each partition, with writes that the leader refuses. A failed condition leaves a tombstone. */
  takeTerms(index: number): Promise<void>;
  /** The term object that a node holds of a partition; null if it has none. */
  termObjectAt(index: number, partition: number): ReturnType<typeof decodeObject> | null;
  /** The term of each partition at a node. */
  termsAt(index: number): string[];
}

function withTerms(
  options: Pick<ClusterOptions, "nodes" | "machines"> & { engine?: EngineName; internals?: NodeInternals },
  play: (stage: TermStage) => Promise<void>,
): Promise<void> {
  const { engine = "lsm", internals: given, ...size } = options;
  const stores: Engine[] = [];
  const internals = (index: number) => ({
    ...given,
    ...opening("data", async (name, options) => stores[index] = await openEngine(name, options)),
  });
  const node = { partitions: PARTITIONS.length, resp: { port: REDIS_PORT }, storage: { engine } };
  return onStage({ ...size, node, internals }, (stage) => {
    const { network } = stage.world.environment("redis");
    const redis = async (index: number, ...words: string[]) => {
      const host = stage.cluster.node(index).address.split(":")[0]!;
      const client = await RedisClient.connect(network, { host, port: REDIS_PORT });
      return await client.ask(words.join(" ")).finally(() => client.close());
    };
    const termObjectAt = (index: number, partition: number) => {
      const record = stores[index]!.get(partition, termKeyOf(partition));
      return record && decodeObject(record);
    };
    return play({
      ...stage,
      redis,
      termObjectAt,
      termsAt: (index) => PARTITIONS.map((partition) => termOf(termObjectAt(index, partition))),
      async takeTerms(index) {
        await using client = await stage.cluster.connect({ to: [index], discover: false });
        const context = new Uint8Array(32).fill(1);
        for (const key of KEYS) {
          await stage.until(async () =>
            (await failureOf(client.compareAndSet(key, "v", { context }))).code === "bad-context"
          );
        }
        await stage.sleep(100);
        assert(PARTITIONS.some((partition) => termObjectAt(index, partition) !== null), "no term was taken");
      },
    });
  });
}

async function backUp({ cluster, until }: Stage, index: number) {
  await using client = await cluster.connect({ to: [index] });
  const begun = await client.admin("backup", { directory: "/backup", alone: true });
  assert(begun.ok);
  const askProgress = () => client.admin("backupProgress", { number: begun.number });
  await until(async () => await askProgress().then((progress) => progress.ok && progress.outcome !== null));
  const progress = await askProgress();
  assert(progress.ok && progress.outcome?.ok);
  return progress.outcome;
}

function wipe({ cluster, world }: Stage, index: number): void {
  cluster.kill(index);
  const disk = world.disk(nodeName(index));
  disk.restore(new Map([...disk.snapshot()].filter(([path]) => !`${path}/`.startsWith("data/"))));
}

async function untilAtRest(stage: Stage, index: number, members: number): Promise<void> {
  await using client = await stage.cluster.connect({ to: [index] });
  await stage.until(async () => {
    const overview = await client.admin("overview", {});
    return overview.members.length === members && overview.change === null;
  });
}

/** Checks every count of a cluster that has terms in all partitions, and `keys` keys of clients. */
async function assertCounts(stage: TermStage, keys: number): Promise<void> {
  await using client = await stage.cluster.connect({ to: [0] });
  const { engine } = (await client.admin("status", {})).store;
  assertEquals([engine.keys, engine.liveBytes > 0], [keys, keys > 0], "status");
  const { partitions } = await client.admin("partitions", {});
  assertEquals(partitions.reduce((sum, partition) => sum + partition.keys!, 0), keys, "partitions");
  assertEquals(await stage.redis(0, "DBSIZE"), keys, "DBSIZE");
  assertEquals((await Array.fromAsync(client.keys())).length, keys, "keys");
}

for (const engine of ENGINES) {
  Deno.test(`terms show in no count, backup report or dump (${engine})`, () =>
    withTerms({ nodes: 3, engine }, async (stage) => {
      await stage.takeTerms(0);
      await assertCounts(stage, 0);
      await using client = await stage.cluster.connect({ to: [0] });
      const plan = await client.admin("preview", { kind: "leave", ids: null, member: null, known: null });
      assertEquals(plan.ok && plan.bytes, 0);
      await client.put("one", "v", { w: 3 });
      await assertCounts(stage, 1);
      assertEquals((await backUp(stage, 0)).keys, 1);
      const tools = stage.world.environment(nodeName(0));
      const dumped: string[] = [];
      await dumpDirectory(tools, "/backup", undefined, (keys) => {
        dumped.push(...keys.map(({ key }) => toHex(key)));
        return "go on";
      });
      assertEquals(dumped, [toHex(encodeUtf8("one"))]);
      const verified = await verifyDirectory(tools, "/backup", () => {});
      const described = await describeDirectory(tools, "/backup");
      assertEquals([verified.damage, verified.stores[0]!.keys, described.stores[0]!.keys], [[], 1, 1]);
    }));

  Deno.test(`FAULTS 83: a node that holds only terms may join a cluster, and one with a key may not (${engine})`, () =>
    withTerms({ nodes: 2, machines: 4, engine }, async (stage) => {
      const { cluster, redis } = stage;
      const known = cluster.node(0).address;
      for (const key of KEYS) assertEquals(await redis(0, "INCR", key), 1);
      // Each start takes new terms, so the terms of the newcomer are later than those of the cluster.
      for (let start = 0; start < 3; start++) {
        if (start > 0) await cluster.stop(2);
        await cluster.start(2);
        await stage.takeTerms(2);
      }
      await using newcomer = await cluster.connect({ to: [2] });
      const plan = await newcomer.admin("preview", { kind: "join", ids: null, member: null, known });
      assert(plan.ok, JSON.stringify(plan));
      const joined = await newcomer.admin("join", { known });
      assert(joined.ok, JSON.stringify(joined));
      await untilAtRest(stage, 0, 3);
      for (const key of KEYS) assertEquals(await redis(2, "INCR", key), 2);

      await cluster.start(3);
      await stage.takeTerms(3);
      await using used = await cluster.connect({ to: [3] });
      await used.put("one", "v");
      const refused = await used.admin("join", { known });
      assert(!refused.ok && refused.code === "has-data" && refused.message.includes("1 key"));
    }));
}

Deno.test("a cluster that holds only terms takes a new member at once, and changes work afterwards", () =>
  withTerms({ nodes: 3, machines: 4 }, async (stage) => {
    const { cluster, redis } = stage;
    await stage.takeTerms(0);
    await cluster.start(3);
    await using client = await cluster.connect({ to: [3] });
    assert((await client.admin("join", { known: cluster.node(0).address })).ok);
    assertEquals((await client.admin("overview", {})).change, null);
    await stage.sleep(2_000);
    for (const key of KEYS) assertEquals(await redis(0, "INCR", key), 1);
  }));

Deno.test("a node that holds only terms may change its engine", () =>
  withTerms({ nodes: 1 }, async (stage) => {
    await stage.takeTerms(0);
    await stage.cluster.stop(0);
    await stage.cluster.start(0, { storage: { engine: "lsm" } });
  }));

/** Lists keys on both sides of the terms, one at a time, and checks the keys and the cursors. */
function listAroundTerms(): Promise<void> {
  return withTerms({ nodes: 3 }, async (stage) => {
    await stage.takeTerms(0);
    await using client = await stage.cluster.connect({ to: [0] });
    const near = [[0xfe], [0xff, 0, 0], [0xff, 0, 2], [0xff, 1], [0xff, 2]];
    const keys = near.flatMap((bytes) => PARTITIONS.map((last) => Uint8Array.of(...bytes, 0, last)));
    for (const key of keys) await client.put(key, "v", { w: 3 });
    const terms = PARTITIONS.map((partition) => toHex(termKeyOf(partition)));
    for (const prefix of [new Uint8Array(0), Uint8Array.of(0xff), Uint8Array.of(0xff, 0, 2)]) {
      const listed: string[] = [];
      let place: KeysPosition | null = null;
      do {
        const page = await client.admin("keys", { place, prefix, limit: 1, timeoutMs: 1_000 }) as KeysPage;
        listed.push(...page.keys.map(({ key }) => toHex(key)));
        assert(listed.length <= keys.length, "the listing has too many keys");
        place = page.next;
        assert(!place?.after || !terms.includes(toHex(place.after)), "a cursor is the key of a term");
      } while (place !== null);
      assertEquals(listed.sort(), keys.map(toHex).filter((key) => key.startsWith(toHex(prefix))).sort());
    }
  });
}

Deno.test(
  "a listing in pages of one key returns each key once, and no term is a key or a cursor",
  listAroundTerms,
);

testWithSubstitutes("planted bug is caught: the ranges of a listing include the terms", async () => {
  substitute(rangeModule, (original) => ({
    rangesAfter: (prefix, after) =>
      original.rangesAfter(prefix, after).map((range) =>
        range.upTo?.length === 4 ? { ...range, upTo: Uint8Array.of(0xff, 0, 3) } : range
      ),
  }));
  await assertRejects(listAroundTerms, Error, "a cursor is the key of a term");
});

Deno.test("no client can read or write a term, and a key with the same bytes is an ordinary key", () =>
  withTerms({ nodes: 3 }, async (stage) => {
    await stage.takeTerms(0);
    const before = stage.termsAt(0);
    await using client = await stage.cluster.connect({ to: [0] });
    for (const key of PARTITIONS.map(termKeyOf)) {
      // Only the native protocol carries stored keys. The other ports escape a key as the client does here.
      const outcomes = await Promise.all([
        new Promise<{ ok: boolean; code?: string }>((done) => client.submitGet(key, {}, done)),
        new Promise<{ ok: boolean; code?: string }>((done) =>
          client.submitPut(key, null, { replace: true }, done)
        ),
      ]);
      assertEquals(outcomes.map(({ code }) => code), ["bad-request", "bad-request"]);
      for (const role of ["read", "write"] as const) {
        assertEquals(checkAccess(null, role, key)?.code, "bad-request");
      }
      const { replicas } = await client.admin("explain", { key, timeoutMs: 1_000 });
      assertEquals(replicas.map(({ answer }) => answer), ["missing", "missing", "missing"]);
      assertEquals((await client.get(key)).texts(), []);
      await client.set(key, "mine", { w: 3 });
      assertEquals((await client.get(key)).texts(), ["mine"]);
    }
    assertEquals(await stage.redis(0, "FLUSHALL"), "OK");
    assertEquals(await stage.redis(0, "DBSIZE"), 0);
    assertEquals(stage.termsAt(0), before);
  }));

Deno.test("a term leaves no hint, and an owner that was away gets the term", () =>
  withTerms({ nodes: 5 }, async (stage) => {
    const { cluster, termsAt, until } = stage;
    await using client = await cluster.connect({ to: [0] });
    const { owners, members } = await client.admin("ring", {});
    const [leader, , away] = owners[0]!.map((at) =>
      cluster.nodes.findIndex(({ id }) => id === members[at]!.id)
    );
    cluster.kill(away!);
    await stage.sleep(10_000);
    await stage.takeTerms(leader!);
    await stage.sleep(3_000);
    for (let index = 0; index < 5; index++) {
      if (index === away) continue;
      const { targets } = (await statusOf(stage, index)).hints;
      assertEquals(targets, []);
    }
    await cluster.start(away!);
    await until(() => termsAt(away!)[0] === termsAt(leader!)[0]);
  }));

testWithSubstitutes(
  "a backfill, a move and a backup carry the terms, and a node with terms can leave",
  () => {
    stopAntiEntropy();
    return withTerms({ nodes: 3, machines: 4 }, async (stage) => {
      const { cluster, world, termsAt, until } = stage;
      await stage.takeTerms(0);
      const terms = termsAt(0);
      assert(!terms.includes(NO_TERM));
      await using client = await cluster.connect({ to: [0] });
      await client.put("one", "v", { w: 3 });

      await cluster.start(3);
      await using newcomer = await cluster.connect({ to: [3] });
      assert((await newcomer.admin("join", { known: cluster.node(0).address })).ok);
      await untilAtRest(stage, 0, 4);
      await using leaver = await cluster.connect({ to: [2] });
      assert((await leaver.admin("leave", {})).ok);
      await untilAtRest(stage, 0, 3);
      await until(() => cluster.nodes.length === 3);
      assertEquals(termsAt(3), terms, "move");

      cluster.kill(1);
      const disk = world.disk(nodeName(1));
      disk.restore(new Map([...disk.snapshot()].filter(([path]) => !`${path}/`.startsWith("data/lsm/"))));
      await cluster.start(1);
      await until(async () => (await statusOf(stage, 1)).state === "serving");
      assert(
        termsAt(1).every((term, at) => term > terms[at]!),
        "a backfill fetches each term, and raises it",
      );

      await backUp(stage, 0);
      for (const index of [0, 1, 3]) wipe(stage, index);
      await restore(
        world.environment(nodeName(0)),
        { backup: "/backup", path: "data", wholeCluster: true },
        () => {},
      );
      await cluster.start(0);
      assertEquals(termsAt(0), terms, "backup");
    });
  },
);

Deno.test("the collector removes the old vector entries of a term, and never the term", () => {
  const internals = { tuning: { gcEveryMs: 500, gcWaitMs: 2_000, longHistory: 1 } };
  return withTerms({ nodes: 1, internals }, async (stage) => {
    const { cluster, termObjectAt, termsAt } = stage;
    await stage.takeTerms(0);
    await cluster.stop(0);
    await cluster.start(0);
    await stage.takeTerms(0);
    const terms = termsAt(0);
    assertEquals(termObjectAt(0, 0)!.vector.length, 2);
    await stage.until(() => PARTITIONS.every((partition) => termObjectAt(0, partition)!.vector.length === 1));
    await stage.sleep(10_000);
    assertEquals(termsAt(0), terms);
    assertEquals(await stage.redis(0, "INCR", KEYS[0]!), 1);
  });
});
