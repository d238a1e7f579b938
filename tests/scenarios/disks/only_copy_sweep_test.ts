/**
 * Each file of a single node is removed, emptied, cut in half, or gets a flipped bit. The node must then return all
 * acknowledged values, or refuse to start and leave its store as it was, or report the loss. The one documented
 * exception is a log that has lost its end after a kill, because a power failure leaves the same traces.
 *
 * In a cluster of two or three, every subset of the members loses its store, or the same record. If a member is left
 * intact, the cluster must repair the others and report nothing. Otherwise every member must report the loss.
 */

import * as lastCopyModule from "../../../actors/dynamo/recovery/last_copy.ts";
import * as lostDataModule from "../../../actors/node/lost_data.ts";
import * as rangeModule from "../../../storage/journal/segment_range.ts";
import type { EngineName } from "../../../storage/engine/engines.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { IS_DAY } from "../../day.ts";
import { parts } from "../helpers/backups.ts";
import {
  killAll,
  listMarked,
  listReporting,
  startAll,
  WARM_MS,
  withDamagedValue,
  withoutStore,
} from "../helpers/lost_copies.ts";
import {
  type Acknowledged,
  DISK_ENGINES,
  end,
  findWrongKeys,
  listLog,
  NODE,
  openSmall,
  problemsOf,
  tryStart,
  without,
  withPast,
} from "../helpers/only_copy.ts";
import { onStage, others, type Stage } from "../helpers/stage.ts";

type Outcome = "intact" | "refused" | "reported" | "lost its end";

/** Returns the harmed copies of a file's bytes by name; null stands for a removed file. */
function harmsOf(bytes: Uint8Array): Record<string, Uint8Array | null> {
  if (bytes.length === 0) return { removed: null };
  const flipAt = (share: number) => {
    const position = Math.floor(share * bytes.length);
    return bytes.with(position, bytes[position]! ^ (1 << position % 8));
  };
  return {
    "removed": null,
    "emptied": new Uint8Array(0),
    "cut in half": bytes.slice(0, bytes.length >> 1),
    ...Object.fromEntries([0, 0.1, 0.5, 0.9, 0.999].map((share) => [`flipped at ${share}`, flipAt(share)])),
  };
}

/** Starts the node on `files`, and classifies what it does. Returns null if it loses data silently. */
async function observe(
  stage: Stage,
  files: DiskSnapshot,
  store: string,
  acknowledged: Acknowledged,
): Promise<Outcome | null> {
  const disk = stage.world.disk(NODE);
  disk.restore(files);
  const refusal = await tryStart(stage);
  if (refusal !== null) {
    assert(!/fetch/.test(refusal), refusal);
    // Locks are empty files without data, which every start creates.
    const dataIn = (all: DiskSnapshot) =>
      [...parts(all, store)[0]].filter(([path]) => !path.endsWith("/lock"))
        .map(([path, bytes]) => `${path} ${bytes && crc32c(bytes)}`).sort();
    assertEquals(dataIn(disk.snapshot()), dataIn(files), refusal);
    return "refused";
  }
  await findWrongKeys(stage, acknowledged); // lets the node find the damage
  await stage.sleep(5_000);
  const isRight = (await findWrongKeys(stage, acknowledged)).length === 0;
  const isReported = (await problemsOf(stage))[0] === "data-lost";
  await end(stage, "kill");
  if (isReported) return "reported";
  return isRight ? "intact" : null;
}

async function sweep(engine: EngineName, how: "stop" | "kill"): Promise<Record<Outcome, number>> {
  const counts = { "intact": 0, "refused": 0, "reported": 0, "lost its end": 0 };
  await withPast({ engine }, async (stage, acknowledged) => {
    const files = await end(stage, how);
    const segments = listLog(files, engine);
    assert(segments.length > 1 && !segments[0]!.endsWith("/0000000001.seg"), segments.join());
    for (const [path, bytes] of files) {
      for (const [harm, harmed] of Object.entries(bytes ? harmsOf(bytes) : { removed: null })) {
        if (path === "data" || path === "") continue; // without its data directory, a node is a new node
        const changed = harmed ? new Map(files).set(path, harmed) : without(files, path);
        const outcome = await observe(stage, changed, `data/${engine}`, acknowledged)
          .catch((cause) => Promise.reject(new Error(`${path} is ${harm}`, { cause })));
        const isExcepted = how === "kill" && path === segments.at(-1) && harm === "cut in half";
        assert(outcome !== null || isExcepted, `data is lost silently after ${path} is ${harm}`);
        counts[outcome ?? "lost its end"]++;
      }
    }
  });
  return counts;
}

for (const engine of [...DISK_ENGINES, "memory"] as const) {
  for (const how of ["stop", "kill"] as const) {
    Deno.test(`whichever file of a single node is harmed after a ${how}, no loss is silent (${engine})`, async (test) => {
      const counts = await sweep(engine, how);
      assert(counts.intact > 0 && counts.refused > 0 && counts.reported > 0);
      await test.step(JSON.stringify(counts), () => {});
    });
  }
}

for (const engine of DISK_ENGINES) {
  testWithSubstitutes(
    `planted bug: a loss is not marked; the sweep finds a silent loss (${engine})`,
    async () => {
      substitute(lostDataModule, () => ({ markLoss: () => Promise.resolve() }));
      await assertRejects(() => sweep(engine, "stop"), Error, "data is lost silently");
    },
  );

  testWithSubstitutes(
    `planted bug: only gaps in the log are noticed; the sweep finds a silent loss (${engine})`,
    async () => {
      substitute(rangeModule, () => ({ readRanges: () => [], readRangeNote: () => null }));
      await assertRejects(() => sweep(engine, "kill"), Error, "data is lost silently");
    },
  );

  Deno.test(`after each of 200 power failures under load, a single node starts and reports no loss (${engine})`, async () => {
    for (let seed = 1; seed <= 10; seed++) await cutPower(engine, seed, 20);
  });
}

/** Cuts the power `count` times, while clients write, and sometimes again while the node starts. */
function cutPower(engine: EngineName, seed: number, count: number): Promise<void> {
  const node = { partitions: 4, storage: { engine } };
  return onStage({ seed, nodes: 1, node, internals: { openEngine: openSmall } }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const { random } = world.environment("harness");
    const pick = (bound: number) => new DataView(random.bytes(4).buffer).getUint32(0) % bound;
    const acknowledged: Acknowledged = new Map();
    let writes = 0;
    for (let cut = 0; cut < count; cut++) {
      const client = await cluster.connect({ timeoutMs: 500 });
      let isUp = true;
      const writers = [0, 1, 2, 3].map(async (writer) => {
        while (isUp) {
          const key = `k${writer}-${pick(10)}`;
          const value = `${writes++}`.padEnd(pick(1_500), "x");
          acknowledged.delete(key); // if the write fails, either value is right
          await client.set(key, value).then(() => acknowledged.set(key, value), () => {});
        }
      });
      await sleep(1 + pick(60_000) / 1_000);
      isUp = false;
      void cluster.kill(0, { power: true });
      await Promise.all(writers);
      await client.close();
      if (pick(3) === 0) {
        cluster.start(0).catch(() => {});
        await sleep(pick(4_000) / 1_000);
        if (cluster.nodes.length > 0) void cluster.kill(0, { power: true });
        else {
          world.killNode(NODE);
          world.disk(NODE).crash();
        }
      }
      await cluster.start(0);
      assertEquals(await findWrongKeys(stage, acknowledged), []);
      assertEquals(await problemsOf(stage), ["under-replicated"]);
    }
    assert(acknowledged.size > 20);
  });
}

// --- clusters --------------------------------------------------------------------------------------------------

/** What a member loses. */
type Fate = "nothing" | "store" | "record";

/** Lists every way to give each of `count` members one of the `fates`. */
function combine(count: number, fates: readonly Fate[]): Fate[][] {
  if (count === 0) return [[]];
  return combine(count - 1, fates).flatMap((rest) => fates.map((fate) => [...rest, fate]));
}

/** Starts the members on `files`, checks that they report a loss if and only if reads are wrong, and says which. */
async function observeCluster(
  stage: Stage,
  files: readonly DiskSnapshot[],
  acknowledged: Acknowledged,
): Promise<"repaired" | "reported"> {
  const count = files.length;
  await startAll(stage, files);
  await stage.sleep(2_000);
  await findWrongKeys(stage, acknowledged); // lets the members find the damage
  await stage.sleep(WARM_MS);
  const isRight = (await findWrongKeys(stage, acknowledged)).length === 0;
  const found = [listMarked(stage, count), await listReporting(stage, count)];
  killAll(stage, count);
  if (isRight) assertEquals(found, [[], []], "a loss is reported falsely");
  else assertEquals(found, [others(count), others(count)], "data is lost silently");
  return isRight ? "repaired" : "reported";
}

async function sweepCluster(
  engine: EngineName,
  nodes: number,
  fates: readonly Fate[],
): Promise<Record<"repaired" | "reported", number>> {
  const counts = { repaired: 0, reported: 0 };
  await withPast({ engine, nodes }, async (stage, acknowledged) => {
    const all = killAll(stage, nodes);
    for (const lost of combine(nodes, fates)) {
      if (lost.every((fate) => fate === "nothing")) continue;
      const files = all.map((own, index) => {
        if (lost[index] === "nothing") return own;
        return lost[index] === "store" ? withoutStore(own, engine) : withDamagedValue(own, "k1");
      });
      const outcome = await observeCluster(stage, files, acknowledged)
        .catch((cause) => Promise.reject(new Error(`the members lose ${lost}: ${cause.message}`, { cause })));
      assertEquals(outcome, lost.includes("nothing") ? "repaired" : "reported", `the members lose ${lost}`);
      counts[outcome]++;
    }
  });
  return counts;
}

for (const engine of IS_DAY ? ["lsm"] as const : DISK_ENGINES) {
  for (const nodes of IS_DAY ? [2] : [2, 3]) {
    Deno.test(`whichever of ${nodes} members lose their store or a record, no loss is silent (${engine})`, async (test) => {
      const counts = await sweepCluster(engine, nodes, ["nothing", "store", "record"]);
      await test.step(JSON.stringify(counts), () => {});
    });
  }
}

testWithSubstitutes("planted bug: a backfill never finds a loss; the sweep finds a silent loss", async () => {
  substitute(lastCopyModule, () => ({ isLostForGood: () => false }));
  await assertRejects(() => sweepCluster("lsm", 2, ["store"]), Error, "data is lost silently");
});

testWithSubstitutes(
  "planted bug: an intact copy counts as partial; the sweep finds a false report",
  async () => {
    const conditions = new Map(others(4).map((partition) => [partition, "partial" as const]));
    substitute(lastCopyModule, () => ({ conditionsOf: () => conditions }));
    await assertRejects(() => sweepCluster("lsm", 2, ["nothing", "store"]), Error, "reported falsely");
  },
);
