/**
 * Tests that hinted handoff, anti-entropy and backfill keep making progress when all keys share one hash tag, and
 * therefore one partition. Neither long round trips between zones, nor interruptions, nor an item that always fails may
 * stall a job.
 */

import { Sender } from "../../../actors/replica_store/sender.ts";
import { Trees } from "../../../actors/replica_store/trees.ts";
import { NO_KEYS } from "../../../actors/messages/tree_protocol.ts";
import type { Client } from "../../../net/client/client.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import { EngineError } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { nodeName, onStage, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";

/** This engine counts its keys exactly. */
const EXACT = { storage: { engine: "memory" } } as const;
/** Without room for hints, anti-entropy must repair all missed writes. */
const NO_MISSED_KEYS = { tuning: { missedKeysBytes: 0 } };
const FAR = {
  zones: ["a", "b", "c", "d"],
  roundTripMs: { a: { b: 60, c: 60, d: 60 }, b: { c: 60, d: 60 }, c: { d: 60 } },
};

/** Writes every `stride`th key below `end`. */
async function fill(client: Client, end: number, stride = 1, suffix = ""): Promise<void> {
  for (let from = 0; from < end; from += 50 * stride) {
    await Promise.all(others(50).map((n) => client.put(`{t}${from + n * stride}${suffix}`, "v")));
  }
}

async function setPaused({ cluster }: Stage, index: number, isPaused: boolean): Promise<void> {
  await (await cluster.connect({ to: [index] })).admin("background", {
    set: { isPaused, maxBytesPerS: null },
  });
}

async function keysAt(stage: Stage, index: number): Promise<number> {
  return (await statusOf(stage, index)).store.engine.keys;
}

async function problemsAt(stage: Stage, index: number): Promise<string> {
  return (await statusOf(stage, index)).health.problems.map(({ code, message }) => `${code}: ${message}`)
    .join();
}

Deno.test("the handoff delivers 1,500 hints to a distant zone within ten round trips", () =>
  onStage({ nodes: 4, node: EXACT, ...FAR }, async (stage) => {
    const { cluster, sleep } = stage;
    const owners = await replicasOf(await cluster.connect(), "t");
    const fallback = others(4, ...owners)[0]!;
    cluster.kill(owners[2]!);
    await sleep(3_000);
    await fill(await cluster.connect({ to: [owners[0]!] }), 1_500);
    await setPaused(stage, fallback, true);
    await cluster.start(owners[2]!);
    await sleep(5_000);
    assertEquals((await statusOf(stage, fallback)).hints.count, 1_500);
    await setPaused(stage, fallback, false);
    await sleep(600);
    assertEquals((await statusOf(stage, fallback)).hints.count, 0);
  }));

Deno.test("anti-entropy repairs 200 scattered keys of a distant owner within 6 s", () =>
  onStage(
    { nodes: 3, node: EXACT, ...FAR, internals: { tuning: { leafKeys: 2, missedKeysBytes: 0 } } },
    async (stage) => {
      const { cluster, sleep } = stage;
      const client = await cluster.connect({ to: [0] });
      await fill(client, 800);
      await sleep(500);
      cluster.kill(2);
      await fill(client, 800, 4, "!");
      for (const index of [0, 1]) await setPaused(stage, index, true);
      await cluster.start(2);
      await sleep(6_000);
      assertEquals((await statusOf(stage, 2)).repair.keysRepaired, 200);
    },
  ));

Deno.test("anti-entropy repairs the keys around one that an owner always refuses, and status says so", () => {
  let refuses = false;
  const open: typeof openEngine = async (...options) => {
    const engine = await openEngine(...options);
    const write = engine.write.bind(engine);
    engine.write = (changes) => {
      if (refuses && changes.some(({ key }) => decodeUtf8(key) === "{t}5!")) {
        throw new EngineError("io", "no");
      }
      return write(changes);
    };
    return engine;
  };
  return onStage({ nodes: 3, node: EXACT, internals: opening("data", open) }, async (stage) => {
    const { cluster, sleep, until } = stage;
    const client = await cluster.connect({ to: [0] });
    await fill(client, 150);
    cluster.kill(2);
    await fill(client, 150, 1, "!");
    refuses = true;
    await cluster.start(2);
    await sleep(80_000);
    assertEquals(await keysAt(stage, 2), 299);
    assertMatch(
      await problemsAt(stage, 2),
      /^job-failing: anti-entropy fails: partition \d+ with \S+:\d+: .* refused/,
    );
    refuses = false;
    await until(async () => await problemsAt(stage, 2) === "" && await keysAt(stage, 2) === 300);
  });
});

Deno.test("a backfill ends although it is interrupted after every second page", () =>
  onStage(
    { nodes: 1, node: EXACT, internals: { tuning: { exchangeSizes: { batchKeys: 10 } } } },
    async (stage) => {
      await fill(await stage.cluster.connect(), 300);
      let pages = 0;
      substituteMethod(Sender.prototype, "keys", (original) =>
        function (this: Sender, ...asked) {
          return ++pages % 3 === 0 ? NO_KEYS : original.apply(this, asked);
        });
      await stage.cluster.start(1);
      const joiner = await stage.cluster.connect({ to: [1] });
      assert((await joiner.admin("join", { known: stage.cluster.node(0).address })).ok);
      await stage.until(async () => await keysAt(stage, 1) === 300);
    },
  ).finally(removeSubstitutes));

const RECOVERIES = [
  { job: "backfill", data: "many partitions", tag: "", partitions: 16 },
  { job: "backfill", data: "one large partition", tag: "{t}", partitions: 16 },
  { job: "backfill", data: "small partitions in bulk", tag: "", partitions: 64 },
  { job: "anti-entropy", data: "many partitions", tag: "", partitions: 16 },
  { job: "anti-entropy", data: "one large partition", tag: "{t}", partitions: 16 },
];

for (const { job, data, tag, partitions } of RECOVERIES) {
  Deno.test(`after read errors at its sources, ${job} is not reported as failing while it copies ${data}`, () =>
    onStage(
      { nodes: job === "backfill" ? 2 : 3, node: { ...EXACT, partitions }, internals: NO_MISSED_KEYS },
      async (stage) => {
        const { cluster, sleep } = stage;
        if (job === "anti-entropy") await cluster.stop(2);
        const client = await cluster.connect({ to: [0] });
        for (let from = 0; from < 1_000; from += 50) {
          await Promise.all(others(50).map((n) => client.put(`${tag}${from + n}`, "v".repeat(1_000))));
        }
        if (job === "anti-entropy") { for (const index of [0, 1]) await setPaused(stage, index, true); }
        substituteMethod(Trees.prototype, "keys", () => () => NO_KEYS);
        await cluster.start(2);
        const receiver = await cluster.connect({ to: [2] });
        if (job === "backfill") assert((await receiver.admin("join", { known: cluster.node(0).address })).ok);
        await sleep(75_000);
        assertMatch(await problemsAt(stage, 2), new RegExp(`${job} fails`));
        await receiver.admin("background", { set: { isPaused: false, maxBytesPerS: 10_000 } });
        removeSubstitutes();
        await sleep(40_000);
        assert(await keysAt(stage, 2) < 1_000, "the job still runs");
        assertEquals((await problemsAt(stage, 2)).match(/job-failing.*/), null);
      },
    ).finally(removeSubstitutes));
}

Deno.test("a damaged record that no client reads is repaired when it stops the compaction of bitcask", () => {
  const open: typeof openEngine = (engine, options) =>
    openEngine(engine, { ...options, segmentBytes: 8_192, deadBytes: 4_096 });
  return onStage(
    { nodes: 3, node: { storage: { engine: "bitcask" } }, internals: opening("data", open) },
    async (stage) => {
      const [client, disk] = [await stage.cluster.connect({ to: [0] }), stage.world.disk(nodeName(2))];
      await client.put("cold", "never read", { w: 3 });
      const path = "data/bitcask/0000000001.seg";
      disk.flipBit(path, new TextDecoder("latin1").decode(disk.snapshot().get(path)!).indexOf("never read"));
      for (let n = 0; n < 25; n++) {
        await client.set("hot", "x".repeat(2_000));
        await stage.sleep(1_000);
      }
      assert(!disk.snapshot().has(path), "the oldest segment is still there");
      assertEquals([await keysAt(stage, 2), await problemsAt(stage, 2)], [2, ""]);
      assertEquals((await client.get("cold", { r: 3 })).texts(), ["never read"]);
    },
  );
});
