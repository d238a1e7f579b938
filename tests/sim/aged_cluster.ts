/**
 * Gives a simulated cluster a past, as every real cluster has one.
 *
 * A new cluster takes other paths than an old one. It merges an outdated copy, because it has never collected a
 * tombstone. And damage uncovers nothing, because no table lies above an older version. After {@link createPast}, a
 * round of collection is sealed. In an LSM tree, the last level has old values, and an upper table has their removal
 * markers.
 *
 * A real cluster gets there with gigabytes and minutes. Here the product's own compaction and collection run on
 * command, so a past takes a fraction of a simulated second, whatever the sizes and delays of the nodes are.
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

/** A table stores this end of a key in full, because the key before it differs earlier. */
const DELETED = " deleted";
/** The keys that every past has deleted and collected. */
export const DELETED_KEYS = Array.from({ length: 16 }, (_, index) => `past ${index}${DELETED}`);
const OLD_VALUE = "an old version";
const MAX_ROUNDS = 20, RETRY_MS = 50;
const TIMEOUT_MS = 10_000;

/** Like `onStage`, but the cluster has a past. In the end, no running node may show a deleted key. */
export const onStageWithPast: typeof onStage = (options, play) =>
  onStage(options, async (stage) => {
    await createPast(stage.cluster);
    await play(stage);
    assertEquals(await findRevived(stage.cluster), [], "keys that were deleted in the past are back");
  });

/** Gives an idle cluster a past. The keys of `overwritten` get these values, above older versions. */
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
  // A table of tombstones between the markers and the old values would hide the loss of a marker.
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
  // Each full compaction ends at least one level deeper, because every upper level counts as full.
  for (let level = 0; level < LAST_LEVEL; level++) {
    await Promise.all(backgrounds.map((background) => background.compactAll(() => {})));
  }
}

/** Runs rounds of collection until no tombstone is left. They need not wait, because no request is under way. */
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

/** Asks each running node, and leaves out those that do not answer. */
async function askEach<T>(cluster: Cluster, ask: (client: Client) => Promise<T>): Promise<T[]> {
  const results = await Promise.allSettled(cluster.addresses.map(async (address) => {
    await using client = await cluster.connect({ to: [indexOf(address)] });
    return await ask(client);
  }));
  return results.flatMap((result) => result.status === "fulfilled" ? [result.value] : []);
}

/** Returns the deleted keys for which any node shows a value. A story may end without a quorum, so reads may fail. */
export async function findRevived(cluster: Cluster): Promise<string[]> {
  const revived = new Set<string>();
  await askEach(cluster, (client) =>
    Promise.allSettled(DELETED_KEYS.map(async (key) => {
      if ((await client.get(key, { r: 1, timeoutMs: 1_000 })).values.length > 0) revived.add(key);
    })));
  return [...revived];
}

/** Returns where the first removal marker of the past is in each uncompressed table of a disk. */
export function findMarkers(disk: SimulatedDisk): { path: string; position: number }[] {
  return [...disk.snapshot()].filter(([path]) => /^data\/lsm\/\d+\.sst$/.test(path))
    .map(([path, bytes]) => ({
      path,
      position: new TextDecoder("latin1").decode(bytes!).indexOf(`${DELETED}\0`),
    }))
    .filter(({ position }) => position >= 0);
}
