/**
 * A node salvages a damaged storage file by keeping the records that are still readable (items 37, 40 and 44 of
 * `tests/FAULTS.md`). The salvage must lose no other data and resurrect no deleted key, even if a second fault
 * interrupts it.
 */

import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { Client } from "../../../net/client/client.ts";
import type { EngineName } from "../../../storage/engine/engines.ts";
import { DiskError } from "../../../storage/env/environment.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { IS_DAY } from "../../day.ts";
import { answerOf, nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";
import { createPast, DELETED_KEYS, findMarkers } from "../../sim/aged_cluster.ts";
import { isAtRest } from "../helpers/membership_under_load.ts";

const [A, B, C] = [0, 1, 2];
const SIZES = { memtableBytes: 128 * 1024, segmentBytes: 32 * 1024, blockBytes: 1_024, cacheBytes: 0 };
const KEYS = Array.from({ length: 96 }, (_, n) => `key ${n}`);
const LATE_KEYS = Array.from({ length: 120 }, (_, n) => `late ${n}`);
const SLOW = { timeoutMs: 40_000 };
const valueOf = (key: string) => `value of ${key}.${"x".repeat(400)}`;

/** Three members. At each, one table has the values of `KEYS` and the removal markers, above older values. */
class Scenario {
  readonly expected = new Map<string, string[]>([
    ...KEYS.map((key): [string, string[]] => [key, [valueOf(key)]]),
    ...DELETED_KEYS.map((key): [string, string[]] => [key, []]),
  ]);

  constructor(readonly stage: Stage, readonly client: Client) {}

  disk(index: number) {
    return this.stage.world.disk(nodeName(index));
  }

  /** The place of a text in the newest data file that has it. */
  find(index: number, text: string, files = /^data\/(lsm|bitcask)\/\d+\.(sst|seg)$/) {
    return [...this.disk(index).snapshot()].filter(([path]) => files.test(path))
      .map(([path, bytes]) => ({
        path,
        position: new TextDecoder("latin1").decode(bytes!).lastIndexOf(text),
        sizeBytes: bytes!.length,
      }))
      .sort((a, b) => a.path < b.path ? -1 : 1).findLast(({ position }) => position >= 0)!;
  }

  flipValue(index: number, key: string, files?: RegExp): void {
    const { path, position } = this.find(index, `value of ${key}.`, files);
    this.disk(index).flipBit(path, position);
  }

  /** Reads keys at a node, so that it meets their damage. */
  async touch(index: number, keys: Iterable<string> = this.expected.keys()): Promise<void> {
    await Promise.all([...keys].map((key) => answerOf(this.stage, this.client, index, key)));
  }

  async write(keys: readonly string[], value = valueOf): Promise<void> {
    await Promise.all(keys.map(async (key) => {
      await this.client.set(key, value(key), SLOW);
      this.expected.set(key, [value(key)]);
    }));
  }

  async setPaused(index: number, isPaused: boolean): Promise<void> {
    await using client = await this.stage.cluster.connect({ to: [index] });
    await client.admin("background", { set: { maxBytesPerS: null, isPaused } });
  }

  async restart(index: number): Promise<void> {
    this.stage.cluster.kill(index);
    await this.stage.cluster.start(index);
  }

  /** The node loses its store, and returns empty. */
  async loseStore(index: number): Promise<void> {
    this.stage.cluster.kill(index);
    const disk = this.disk(index);
    disk.restore(new Map([...disk.snapshot()].filter(([path]) => !/^data\/(lsm|bitcask)/.test(path))));
    await this.stage.cluster.start(index);
  }

  /** C misses the writes of `LATE_KEYS`. It returns after `meanwhile`, and no repair brings them to it. */
  async leaveBehind(meanwhile: () => Promise<void>): Promise<void> {
    const { cluster, world } = this.stage;
    cluster.kill(C);
    await this.write(LATE_KEYS);
    await meanwhile();
    await this.setPaused(A, true);
    await this.setPaused(B, true);
    world.network.partition([nodeName(C)], [nodeName(A), nodeName(B)]);
    await cluster.start(C);
    await this.setPaused(C, true);
    world.heal();
  }

  async countFailedReads(): Promise<number> {
    const reads = await Promise.allSettled(KEYS.map((key) => this.client.get(key, { sloppy: false })));
    return reads.filter(({ status }) => status === "rejected").length;
  }

  async storeOf(index: number) {
    return (await statusOf(this.stage, index)).store;
  }

  /** Waits for the end of the repair, and reads every key from all members. */
  async check(members = [A, B, C]): Promise<void> {
    for (const index of members) await this.setPaused(index, false);
    const read = (key: string) =>
      this.client.get(key, { r: members.length }).then((got) => got.texts().join(), () => null);
    const wrong = new Set<string>();
    await this.stage.until(async () => {
      const stores = await Promise.all(members.map((index) => this.storeOf(index)));
      if (stores.some(({ incomplete, engine }) => incomplete + engine.damagedFiles > 0)) return false;
      const answered = await Promise.all([...this.expected].map(async ([key, values]) => {
        const found = await read(key);
        if (found !== null && found !== values.join()) wrong.add(key);
        return found !== null;
      }));
      return !answered.includes(false);
    });
    assertEquals(wrong.size, 0, `lost or revived: ${[...wrong].slice(0, 5)}`);
  }
}

function withPast(
  engine: EngineName,
  play: (scenario: Scenario, stage: Stage) => Promise<void>,
  partitions = 8,
  nodes = 3,
) {
  const open: typeof openEngine = (name, options) => openEngine(name, { ...options, ...SIZES });
  return onStage(
    { nodes, node: { partitions, storage: { engine } }, internals: { openEngine: open } },
    async (stage) => {
      await createPast(stage.cluster, new Map(KEYS.map((key) => [key, valueOf(key)])));
      await stage.sleep(500);
      await play(new Scenario(stage, await stage.cluster.connect({ to: [A, B] })), stage);
    },
  );
}

for (const engine of ["lsm", "bitcask"] as const) {
  for (const change of ["replaced", "force-removed"] as const) {
    Deno.test(`FAULTS 37: a bad sector under removal markers revives no key while a dead member is ${change} (${engine})`, () =>
      withPast(engine, async (scenario, { cluster, sleep, until }) => {
        const old = cluster.node(C).id;
        cluster.kill(C);
        await sleep(12_000);
        const { path, position } = findMarkers(scenario.disk(A))[0] ?? scenario.find(A, DELETED_KEYS[0]!);
        scenario.disk(A).breakSector(path, position);
        if (engine === "bitcask") scenario.flipValue(A, KEYS[0]!); // no read meets its markers
        if (change === "replaced") {
          await cluster.start(3);
          await scenario.setPaused(3, true);
          const replacement = await cluster.connect({ to: [3] });
          assert((await replacement.admin("replace", { known: cluster.node(A).address, old }, SLOW)).ok);
        } else {
          await holdMoveOpen(scenario);
          assert((await scenario.client.admin("forceRemove", { ids: [old], confirmed: true }, SLOW)).ok);
        }
        for (let round = 0; round < 3; round++) {
          await scenario.touch(A);
          await sleep(7_000);
        }
        const { moves, store } = await statusOf(scenario.stage, A);
        assert(moves !== null && store.damage > 0);
        const members = change === "replaced" ? [A, B, 3] : [A, B];
        for (const index of members) await scenario.setPaused(index, false);
        await until(() => isAtRest(scenario.client, members.length));
        await scenario.check(members);
      }));
  }

  Deno.test(`FAULTS 37: a bad last page of a file and a restart leave the other keys readable in a rolling restart (${engine})`, () =>
    withPast(engine, async (scenario, { cluster, sleep }) => {
      await cluster.stop(A);
      const { path, sizeBytes } = scenario.find(A, `value of ${KEYS[0]}.`);
      scenario.disk(A).breakSector(path, sizeBytes - 1);
      await cluster.stop(C);
      await cluster.start(A);
      await sleep(15_000);
      const failed = await scenario.countFailedReads();
      assert(failed <= KEYS.length / 4, `${failed} reads fail`);
      await cluster.start(C);
      await scenario.check();
    }, 64));

  for (const restarts of [false, true]) {
    const when = restarts ? "across a restart" : "while the node runs";
    Deno.test(`FAULTS 40: a flipped bit and a lost disk lose no write outside the damaged block, ${when} (${engine})`, () =>
      withPast(engine, async (scenario, { sleep }) => {
        await scenario.leaveBehind(async () => {
          scenario.flipValue(A, KEYS[0]!);
          await scenario.touch(A, [KEYS[0]!]);
          await sleep(500);
          if (restarts) await scenario.restart(A);
        });
        await sleep(10_000);
        await scenario.loseStore(B);
        await scenario.check();
      }));
  }

  Deno.test(`FAULTS 40: with one member down, a flipped bit fails no more reads after a restart than before (${engine})`, () =>
    withPast(engine, async (scenario, { cluster, sleep }) => {
      cluster.kill(C);
      scenario.flipValue(A, KEYS[0]!);
      await scenario.touch(A);
      await sleep(12_000);
      const before = await scenario.countFailedReads();
      assert(before > 0 && before < 10, `${before} reads fail`);
      const { incomplete } = await scenario.storeOf(A);
      await scenario.restart(A);
      await sleep(3_000);
      assertEquals(
        [(await scenario.storeOf(A)).incomplete, await scenario.countFailedReads()],
        [incomplete, before],
      );
      await cluster.start(C);
      await scenario.check();
    }, 64));

  for (const owners of [[A, B], [A, B, C]]) {
    Deno.test(`FAULTS 40: different holes at ${owners.length} owners of one partition lose and revive nothing (${engine})`, () =>
      withPast(engine, async (scenario) => {
        const [markers] = findMarkers(scenario.disk(A));
        if (markers) scenario.disk(A).flipBit(markers.path, markers.position);
        // The first markers are in the first partition. These keys lie several blocks apart in it.
        const keys = KEYS.filter((key) => partitionOf(encodeUtf8(key), 4) === 0).sort();
        for (const index of owners) scenario.flipValue(index, keys[5 * index]!);
        await scenario.touch(A); // asks all owners
        await scenario.check();
        for (const index of owners) assert((await scenario.storeOf(index)).damage > 0);
      }, 4));
  }
}

/** Makes A and B differ in every partition, and pauses them, so that neither can finish a copy from the other. */
async function holdMoveOpen(scenario: Scenario): Promise<void> {
  const { cluster, world, sleep } = scenario.stage;
  await scenario.setPaused(A, true);
  await scenario.setPaused(B, true);
  cluster.kill(B);
  await using client = await cluster.connect({ to: [A] });
  await Promise.all(LATE_KEYS.map((key) => client.put(key, "only at A", { w: 1 })));
  world.network.partition([nodeName(A)], [nodeName(B)]);
  await cluster.start(B);
  await scenario.setPaused(B, true);
  world.heal();
  await sleep(12_000);
}

/** Damage after which A cannot tell which of its records are outdated. */
const UNCOVERING: Record<string, (scenario: Scenario) => void> = {
  "a damaged log": (scenario) => scenario.flipValue(A, LATE_KEYS[0]!, /^data\/lsm\/wal\/\d+/),
  "a table without its end": (scenario) => {
    const [{ path, position }] = findMarkers(scenario.disk(A)) as [{ path: string; position: number }];
    using file = scenario.stage.world.environment(nodeName(A)).disk.open(path, { write: true });
    file.truncate(position);
  },
};

for (const [damage, cause] of Object.entries(UNCOVERING)) {
  const leaveBehind = (scenario: Scenario) =>
    scenario.leaveBehind(async () => {
      await scenario.stage.sleep(500);
      scenario.stage.cluster.kill(A);
      cause(scenario);
      await scenario.stage.cluster.start(A);
    });

  Deno.test(`after ${damage}, a copy is dropped only when the other owners have exchanged it, even while repair is paused`, () =>
    withPast("lsm", async (scenario, { cluster, sleep }) => {
      await leaveBehind(scenario);
      await sleep(10_000);
      const { outdated, incomplete } = await scenario.storeOf(A);
      assert(outdated === 0 && incomplete > 0, "A has dropped its copies, and not fetched them yet");
      cluster.kill(C, { power: true });
      await scenario.loseStore(B);
      await cluster.start(C);
      await scenario.check();
    }));

  Deno.test(`after ${damage}, a copy waits as long as the exchange fails, and is merged if another owner loses its data`, () =>
    withPast("lsm", async (scenario, stage) => {
      await leaveBehind(scenario);
      scenario.disk(C).faults.capacityBytes = 0;
      await stage.sleep(90_000);
      const { store, health } = await statusOf(stage, A);
      assert(store.outdated > 0);
      assertMatch(
        health.problems.map(({ message }) => message).join(),
        /other owners of an outdated replica fails/,
      );
      await scenario.loseStore(B);
      stage.world.heal();
      for (const key of [LATE_KEYS[0]!, ...DELETED_KEYS]) scenario.expected.delete(key); // the price of this fault
      await scenario.check();
    }));
}

Deno.test("a copy is not dropped if its only other owner has damage that nobody has noticed", () =>
  withPast(
    "lsm",
    async (scenario, { cluster, sleep }) => {
      await scenario.write(LATE_KEYS);
      await sleep(500);
      cluster.kill(A);
      UNCOVERING["a damaged log"]!(scenario);
      scenario.flipValue(B, KEYS[0]!);
      await cluster.start(A);
      await scenario.check([A, B]);
    },
    8,
    2,
  ));

Deno.test("a restart does not make the partitions incomplete again that an empty node has fetched already", () =>
  withPast(
    "lsm",
    async (scenario, { cluster, sleep }) => {
      cluster.kill(4);
      await scenario.loseStore(A);
      await sleep(20_000);
      const { incomplete } = await scenario.storeOf(A);
      cluster.kill(3);
      await scenario.restart(A);
      await sleep(20_000);
      assert(incomplete > 0);
      assertEquals((await scenario.storeOf(A)).incomplete, incomplete);
    },
    32,
    5,
  ));

Deno.test("a salvage that keeps failing shows in the status, and ends when the disk has space", () =>
  withPast("lsm", async (scenario, stage) => {
    scenario.disk(A).beforeEach = (operation, path) => {
      if (operation === "write" && path.endsWith(".sst")) throw new DiskError("no-space", path, "full");
    };
    scenario.flipValue(A, KEYS[0]!);
    await scenario.touch(A, [KEYS[0]!]);
    await stage.sleep(75_000);
    const problems = async () =>
      (await statusOf(stage, A)).health.problems.map(({ message }) => message).join();
    assertMatch(await problems(), /rebuilding damaged files fails/);
    scenario.disk(A).beforeEach = null;
    await scenario.check();
    await stage.until(async () => await problems() === "");
  }));

/** Lets a fault begin at one change of A's disk during a repair. Returns false if the repair has fewer changes. */
async function interruptRepair(
  fault: "a power cut" | "a full disk",
  step: number,
  isWriting: boolean,
): Promise<boolean> {
  let steps = 0;
  await withPast("lsm", async (scenario, { cluster, world, sleep }) => {
    const disk = scenario.disk(A), [markers] = findMarkers(disk);
    disk.flipBit(markers!.path, markers!.position);
    scenario.flipValue(A, KEYS[0]!);
    scenario.flipValue(A, KEYS[1]!);
    let writes: Promise<void> | null = null;
    disk.beforeEach = (operation, path) => {
      if (["read", "prefetch", "list", "exists", "open"].includes(operation) || path.includes("probe")) {
        return;
      }
      // The salvage has found its holes, and begins to write.
      if (isWriting && path.endsWith(".sst")) {
        writes ??= sleep(0).then(() => scenario.write([KEYS[0]!], () => "new"));
      }
      if (++steps !== step) return;
      if (fault === "a full disk") disk.faults.capacityBytes = 0;
      else cluster.kill(A, { power: true });
    };
    await scenario.touch(A, [KEYS[0]!]).catch(() => {});
    await sleep(2_500);
    disk.beforeEach = null;
    world.heal();
    if (!world.isAlive(nodeName(A))) await cluster.start(A);
    await writes;
    await scenario.touch(A, [KEYS[1]!]);
    await sleep(100);
    await scenario.check();
  }, 4);
  return steps >= step;
}

for (const fault of ["a power cut", "a full disk"] as const) {
  for (const isWriting of [false, true]) {
    Deno.test(`FAULTS 44: ${fault} at each step of a salvage revives and loses nothing${isWriting ? ", while a client writes" : ""}`, async () => {
      let step = 1;
      while (await interruptRepair(fault, step, isWriting)) step += IS_DAY ? 3 : 1;
      assert(step > 20, `${step} steps`);
    });
  }
}
