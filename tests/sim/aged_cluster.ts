/**
 * Gives a simulated cluster a "past": the old data that a real cluster has after it has run for a long time.
 *
 * A new cluster takes different code paths than an old one. It merges an outdated copy of a partition, because it has
 * never collected a tombstone. And disk damage cannot uncover an older version, because no table lies above one. After
 * {@link createPast}, a round of tombstone collection has been completed. In an LSM tree, the last level then holds old
 * values, and an upper table holds their removal markers (the engine's records that a key was removed).
 *
 * A real cluster needs gigabytes and minutes to reach this state. Here the product's own compaction and tombstone
 * collection are triggered directly, so it takes a fraction of a simulated second, however the nodes are configured.
 */

import { Collector } from "../../actors/repair/tombstone_collector.ts";
import type { Client } from "../../net/client/client.ts";
import type { Cluster } from "../../net/test_cluster/cluster.ts";
import { replacementScope, replaceMethod } from "../../net/test_cluster/instruments/methods.ts";
import type { SimulatedDisk } from "../../storage/env/simulated/disk.ts";
import { Background } from "../../storage/lsm/background.ts";
import { LsmEngine } from "../../storage/lsm/engine.ts";
import { LevelSizes } from "../../storage/lsm/levels.ts";
import { LAST_LEVEL } from "../../storage/lsm/version.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { indexOf, onStage } from "../scenarios/helpers/stage.ts";

/**
 * The suffix of the deleted keys. Prefix compression leaves it intact in an SSTable, because the preceding key differs
 * at an earlier byte. {@link findMarkers} can therefore search for it.
 */
const DELETED = " deleted";
/** The keys that {@link createPast} writes and deletes, and whose tombstones it then collects. */
export const DELETED_KEYS = Array.from({ length: 16 }, (_, index) => `past ${index}${DELETED}`);
const OLD_VALUE = "an old version";
const MAX_ROUNDS = 20, RETRY_MS = 50;
const TIMEOUT_MS = 10_000;

/**
 * Runs a scenario like `onStage`, but on a cluster that already has old data (see {@link createPast}). Afterwards,
 * asserts that none of the deleted keys has reappeared on a running node.
 */
export const onStageWithPast: typeof onStage = (options, play) =>
  onStage(options, async (stage) => {
    await createPast(stage.cluster);
    await play(stage);
    assertEquals(await findRevived(stage.cluster), [], "keys that were deleted in the past are back");
  });

/**
 * Fills an idle cluster with old data. Writes keys and compacts them into the last LSM level, then deletes
 * {@link DELETED_KEYS} and collects their tombstones, and finally writes the newer values in `overwritten`.
 */
export async function createPast(
  cluster: Cluster,
  overwritten: ReadonlyMap<string, string> = new Map(),
): Promise<void> {
  using _ = replacementScope();
  const backgrounds = new Set<Background>();
  replaceMethod(Background.prototype, "onWrite", (original) =>
    function (this: Background, ...parameters) {
      backgrounds.add(this);
      return original.apply(this, parameters);
    });
  const { lead } = Collector.prototype;
  replaceMethod(Collector.prototype, "lead", () => () => Promise.resolve());
  // Keep the tombstones from being flushed to a table of their own. Such a table would still hide the old values after
  // a removal marker was destroyed, so the damage would have no visible effect.
  replaceMethod(LsmEngine.prototype, "flushThrough", () => () => Promise.resolve());

  await using client = await cluster.connect();
  const { quorum: { n } } = await client.admin("clusterState", {});
  const options = { w: n, sloppy: false, timeoutMs: TIMEOUT_MS };
  await Promise.all(
    [...DELETED_KEYS, ...overwritten.keys()].map((key) => client.set(key, OLD_VALUE, options)),
  );
  await compactIntoLastLevel([...backgrounds]);
  await Promise.all(DELETED_KEYS.map((key) => client.delete(key, options)));
  await collectNow(cluster, lead);
  await Promise.all([...overwritten].map(([key, value]) => client.set(key, value, options)));
  await Promise.all([...backgrounds].map((background) => background.flushAll()));
}

async function compactIntoLastLevel(backgrounds: readonly Background[]): Promise<void> {
  using _ = replacementScope();
  replaceMethod(LevelSizes.prototype, "score", () =>
    function (this: LevelSizes, level) {
      return level < LAST_LEVEL && this.version.levels[level]!.length > 0 ? 1 : 0;
    });
  // Each full compaction moves the data at least one level down, because `score` now reports every non-empty upper
  // level as full.
  for (let level = 0; level < LAST_LEVEL; level++) {
    await Promise.all(backgrounds.map((background) => background.compactAll(() => {})));
  }
}

/**
 * Runs rounds of tombstone collection until no tombstone is left. The rounds skip their usual wait for delayed
 * requests, because no request is in flight.
 */
async function collectNow(cluster: Cluster, lead: Collector["lead"]): Promise<void> {
  using _ = replacementScope();
  const collectors = new Set<Collector>();
  replaceMethod(Collector.prototype, "describe", (original) =>
    function (this: Collector) {
      collectors.add(this);
      return original.call(this);
    });
  const countTombstones = async (client: Client) => (await client.admin("status", {})).store.tombstones.known;
  for (let rounds = 0; (await askEach(cluster, countTombstones)).some((count) => count !== 0); rounds++) {
    assert(rounds < MAX_ROUNDS, "the tombstones of the past are not collected");
    if (rounds > 0) await cluster.sleep(RETRY_MS);
    for (const collector of collectors) {
      const { options } = collector;
      await lead.call(Object.assign(collector, { options: { ...options, gcWaitMs: 0 } }));
      Object.assign(collector, { options });
    }
  }
}

/** Calls `ask` with a client of each running node, and returns the results of the calls that succeed. */
async function askEach<T>(cluster: Cluster, ask: (client: Client) => Promise<T>): Promise<T[]> {
  const results = await Promise.allSettled(cluster.addresses.map(async (address) => {
    await using client = await cluster.connect({ to: [indexOf(address)] });
    return await ask(client);
  }));
  return results.flatMap((result) => result.status === "fulfilled" ? [result.value] : []);
}

/**
 * Returns the deleted keys for which any node returns a value. Failed reads are ignored, because a scenario may end
 * without a quorum.
 */
export async function findRevived(cluster: Cluster): Promise<string[]> {
  const revived = new Set<string>();
  await askEach(cluster, (client) =>
    Promise.allSettled(DELETED_KEYS.map(async (key) => {
      if ((await client.get(key, { r: 1, timeoutMs: 1_000 })).values.length > 0) revived.add(key);
    })));
  return [...revived];
}

/** Returns the position of the first removal marker for {@link DELETED_KEYS} in each uncompressed SSTable on a disk. */
export function findMarkers(disk: SimulatedDisk): { path: string; position: number }[] {
  return [...disk.snapshot()].filter(([path]) => /^data\/lsm\/\d+\.sst$/.test(path))
    .map(([path, bytes]) => ({
      path,
      position: new TextDecoder("latin1").decode(bytes!).indexOf(`${DELETED}\0`),
    }))
    .filter(({ position }) => position >= 0);
}
