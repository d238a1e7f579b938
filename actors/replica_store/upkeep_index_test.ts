/** The index of a store on the `lsm` engine, across stops, power cuts and damage. */

import { salvageOwner } from "../../storage/testing/salvage_owner.ts";
import { type Engine, EngineError } from "../../storage/engine/engine.ts";
import { dataPartition, isLocal, LOCAL, localPartition } from "../../storage/engine/local.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { openLsmEngine } from "../../storage/lsm/engine.ts";
import { GapRepair } from "../../storage/lsm/gap.ts";
import type { LsmOptions } from "../../storage/lsm/options.ts";
import { assert, assertEquals, assertRejects, assertThrows } from "../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { formatExample } from "../../storage/testing/format_example.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { isCut } from "../dynamo/merkle/hash_tree.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { keyOf, numberOf, objectOf, PARTITION } from "./testing/counted_records.ts";
import { findStaleLeaves, openIndex } from "./testing/saved_index.ts";
import { settled } from "./testing/store_stage.ts";
import type { IndexOptions, UpkeepIndex } from "./upkeep_index.ts";

const SEEDS = Number(Deno.env.get("POWER_CUTS") ?? 9);

class Store {
  readonly world: Simulation;
  engine!: Engine;
  index!: UpkeepIndex;
  /** The objects that scans have returned since the last start. */
  scanned = 0;

  constructor(public options: IndexOptions & Partial<LsmOptions> = {}, seed = 1) {
    this.world = new Simulation({ seed });
  }

  /** Opens the store, and checks its saved leaves. */
  async start(): Promise<this> {
    const place = {
      ...this.world.environment("n"),
      directory: "d",
      sync: "always" as const,
      blockBytes: 1024,
    };
    const engine = this.engine = await this.world.complete(openLsmEngine({ ...place, ...this.options }));
    assertEquals(await findStaleLeaves(engine), [], "stale leaves");
    const scan = engine.scan.bind(engine);
    this.scanned = 0;
    engine.scan = (options) => {
      const page = scan(options);
      if (!isLocal(options.partition)) this.scanned += page.entries.length;
      return page;
    };
    this.index = await openIndex(engine, { leafKeys: 4, ...this.options });
    return this;
  }

  async restart(): Promise<void> {
    await this.world.complete(this.engine.close());
    await this.start();
  }

  cutPower(): void {
    this.world.killNode("n");
    this.world.disk("n").crash();
  }

  put(n: number, object: StoredObject | null): void {
    const key = keyOf(n);
    const change = { partition: PARTITION, key, record: object && encodeObject(object) };
    this.index.write([{ ...change, before: this.engine.get(PARTITION, key) }]).catch(() => {});
  }

  /** Writes 600 keys. Every tenth is deleted, and key 7 expires. */
  async fill(): Promise<this> {
    await this.start();
    for (let n = 0; n < 600; n++) {
      this.put(n, objectOf(n % 10 ? { expiresMs: n === 7 ? 5 : Infinity } : null));
    }
    await this.world.complete(this.engine.sync());
    return this;
  }

  /** Ends the tree rebuild, and returns all that the index knows. */
  rebuildAll() {
    const { trees, expiry } = this.index;
    while (trees.rebuildSlice() === "more") continue;
    const due = (expiry.nextChunk(4, 9, () => 0))?.due.map(numberOf);
    return { root: trees.root(PARTITION), tombstones: trees.tombstones, due, wrong: trees.describe().wrong };
  }

  /** Damages a block of the data or of the leaves in the only table, and lets the engine find the damage. */
  async rot(what: "data" | "leaves"): Promise<void> {
    await this.world.complete(this.engine.compact());
    const disk = this.world.disk("n");
    const tables = [...disk.snapshot()].filter(([path]) => path.endsWith(".sst"));
    const [path, bytes] = tables.at(-1)!;
    disk.flipBit(path, what === "data" ? 100 : bytes!.length - 4_500);
    await this.restart();
    await this.world.complete(this.engine.verify());
    await this.world.complete(sleep(this.world.environment("test").clock, 10));
  }
}

Deno.test("index: after a stop and after a power cut, it knows its tree, tombstones and expiry without a scan", async () => {
  const store = await new Store().fill();
  const known = store.rebuildAll();
  assertEquals([known.tombstones, known.due], [60, [7]]);
  store.cutPower();
  await store.start();
  assertEquals([store.rebuildAll(), store.scanned], [known, 0]);
  await store.restart();
  assertEquals([store.rebuildAll(), store.scanned], [known, 0]);
});

Deno.test("index: local records count neither as partitions nor as keys, and go with their partition", async () => {
  const store = await new Store().fill();
  const { engine, world } = store;
  for (const _ of ["in the memtable", "in tables"]) {
    assertEquals([engine.partitions(), engine.stats().keys], [[PARTITION], 600]);
    await world.complete(engine.compact());
  }
  await world.complete(engine.dropPartition(PARTITION));
  await world.complete(engine.compact());
  assertEquals([...world.disk("n").snapshot().keys()].filter((path) => path.endsWith(".sst")), []);
});

Deno.test("index: the local records in FORMAT.md are written as documented", async () => {
  const store = await new Store().start();
  Object.assign(store.engine, { storeId: "a0a1a2a3a4a5a6a7a8a9aaabacadaeaf" });
  store.index = await openIndex(store.engine);
  store.put(1, objectOf(null));
  store.put(2, objectOf({ expiresMs: 0x0300 }));
  const written: number[] = [];
  for (const kind of Object.values(LOCAL)) {
    const page = store.engine.scan({
      partition: localPartition(PARTITION, kind),
      limit: 9,
      limitBytes: 999,
    });
    for (const { key, record } of page.entries) written.push(...key, ...record);
  }
  assertEquals(new Uint8Array(written).toHex(), formatExample("local").toHex());
});

Deno.test("index: a store without saved trees rebuilds them once, and a restart continues the rebuild", async () => {
  const store = await new Store().fill();
  const known = store.rebuildAll();
  store.engine.localRecords!.dropLocal(PARTITION);
  await store.restart();
  assertEquals(store.index.trees.describe().unreadKeys, 600);
  store.index.trees.rebuildSlice();
  await store.restart();
  assertEquals(store.index.trees.describe().unreadKeys, 344);
  assertEquals(store.rebuildAll(), known);
  assertEquals(store.scanned, 344);
});

/** Changes a store at random, and cuts its power again and again. Each start checks the saved leaves. */
async function cutAtRandom(seed: number): Promise<void> {
  const sync = (["always", "never", { intervalMs: 1 }] as const)[seed % 3]!;
  const memory = { readers: 0, trees: seed % 4 === 0 ? 2_000 : Infinity };
  const store = new Store({ sync, memory, memtableBytes: 64 * 1024 }, seed);
  const { random, clock } = store.world.environment("test");
  const below = (limit: number) => Math.floor(random.next() * limit);
  for (let cut = 0; cut < 20; cut++) {
    const { index, engine } = await store.start();
    for (let step = below(150); step > 0; step--) {
      const [choice, n] = [below(400), below(40 + 5 * cut)];
      if (choice === 0) index.trees.rebuild(PARTITION);
      else if (choice === 1) engine.dropPartition(PARTITION).catch(() => {}), index.forget(PARTITION);
      else if (choice < 8) await store.world.complete(sleep(clock, 0.2));
      else if (choice < 14) index.trees.markDirty(PARTITION, keyOf(n));
      else if (choice < 40) index.trees.rebuildSlice();
      else if (choice < 120) store.put(n, null);
      else if (choice < 180) store.put(n, objectOf(null));
      else store.put(n, objectOf({ sizeBytes: below(600), expiresMs: below(2) ? below(99) : Infinity }));
    }
    await settled();
    assertEquals(index.trees.describe().wrong, 0);
    store.cutPower();
  }
}

Deno.test("index: after any power cut and under every sync policy, each known leaf describes the recovered objects", async () => {
  for (let seed = 1; seed <= SEEDS; seed++) await cutAtRandom(seed);
});

testWithSubstitutes(
  "planted bug: leaves behind a gap in the log are believed; the checker finds a stale one",
  async () => {
    substituteMethod(GapRepair.prototype, "toRecord", () => () => null);
    await assertRejects(
      async () => {
        for (let seed = 1; seed <= 30; seed++) await cutAtRandom(seed);
      },
      Error,
      "stale leaves",
    );
  },
);

Deno.test("index: no leaf is believed after the log has lost a durable write", async () => {
  const store = await new Store().fill();
  await store.world.complete(store.engine.close());
  store.world.disk("n").flipBit("d/wal/0000000001.seg", 20_000);
  await store.start();
  await store.restart(); // this start no longer sees the damage
  assertEquals(store.index.trees.describe().unreadKeys, 599);
});

Deno.test("index: a power cut right after a salvage leaves no stale leaf, and lost leaves are no lost data", async () => {
  for (const what of ["data", "leaves"] as const) {
    const store = await new Store().fill();
    const [known, { storeId }] = [store.rebuildAll(), store.engine];
    await store.rot(what);
    const owner = salvageOwner({
      onLoss: ({ lost }) => store.index.trees.beforeSalvage(lost.map(dataPartition)),
    });
    await store.world.complete(store.engine.salvaging!.salvage(owner));
    store.cutPower();
    await store.start();
    assertEquals(store.index.trees.describe().leaves, 1);
    if (what === "leaves") assertEquals([store.rebuildAll(), store.engine.storeId], [known, storeId]);
  }
});

Deno.test("index: a write that the engine refuses changes nothing", async () => {
  const store = await new Store().fill();
  const { engine, engine: { write } } = store;
  const known = store.rebuildAll();
  for (let n = 580; n < 620; n++) {
    engine.write = () => {
      throw new EngineError("overloaded", "not now");
    };
    assertThrows(() => store.put(n, n < 600 ? null : objectOf(null)), EngineError);
    engine.write = write;
    store.put(1, objectOf({}));
  }
  await store.restart();
  assertEquals(store.rebuildAll(), known);
});

Deno.test("index: a key that is too long for a saved leaf is refused, and its partition still takes writes", async () => {
  const store = await new Store().fill();
  const key = new Uint8Array(LIMITS.storedKeyBytes).fill(9);
  while (!isCut(key, 4)) key[1]!++;
  const change = { partition: PARTITION, key, record: encodeObject(objectOf({})), before: null };
  assertThrows(() => store.index.write([change]), RangeError);
  store.put(1, objectOf(null));
  await store.restart();
  assertEquals((store.rebuildAll()).tombstones, 61);
});

Deno.test("index: the tree rebuild waits while the disk has no space for its records", async () => {
  let hasSpace = false;
  const space = {
    refusal: null,
    needsSpace: false,
    admit: () => hasSpace,
    release() {},
    mayHold: () => true,
    onHeld() {},
  };
  const store = await new Store({ space }).fill();
  const known = store.rebuildAll();
  store.index.trees.rebuild(PARTITION);
  assertEquals(store.index.trees.rebuildSlice(), "failed");
  hasSpace = true;
  assertEquals(store.rebuildAll(), known);
});

Deno.test("index: leaves that exceed their memory are joined without a scan, and stay joined", async () => {
  const store = await new Store().fill();
  const known = store.rebuildAll();
  assert(store.index.trees.describe().leaves > 100);
  for (const trees of [6_000, Infinity]) {
    store.options = { memory: { readers: 0, trees } };
    await store.restart();
    assertEquals([store.rebuildAll(), store.scanned], [known, 0]);
    const { leaves } = store.index.trees.describe();
    assert(leaves > 5 && leaves <= 20, `${leaves} leaves`);
  }
});
