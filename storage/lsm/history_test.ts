import * as fc from "fast-check";
import { compareBytes } from "../util/bytes.ts";
import { assert, assertEquals, assertRejects } from "../util/testing/assert.ts";
import { keyOf, recordOf } from "../testing/operation.ts";
import { type SimulatedWorld, simulatedWorld } from "../testing/worlds.ts";
import { type LsmEngine, openLsmEngine } from "./engine.ts";
import type { Memtable } from "./memtable.ts";
import { planted } from "./testing/planted.ts";
import { TINY } from "./testing/tiny.ts";
import { LsmTree } from "./lsm_tree.ts";
import type { VersionChanges } from "./version.ts";
import { LsmVersion } from "./version.ts";

/** The simple model of an engine: maps each partition to its keys (in hex) and their records. */
type Model = Map<number, Map<string, Uint8Array>>;

const PARTITIONS = [0, 1, 7];

const change = fc.record({
  p: fc.constantFrom(...PARTITIONS),
  k: fc.nat(15),
  size: fc.option(fc.nat(150), { freq: 3 }),
});
const step = fc.oneof(
  {
    weight: 12,
    arbitrary: fc.record({
      kind: fc.constant("write" as const),
      changes: fc.array(change, { maxLength: 8 }),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant("drop" as const), p: fc.constantFrom(...PARTITIONS) }),
  },
  {
    weight: 8,
    arbitrary: fc.record({
      kind: fc.constant("pass" as const),
      ms: fc.nat(20).map((tenths) => tenths / 10),
    }),
  },
  { weight: 1, arbitrary: fc.constant({ kind: "compact" as const }) },
  { weight: 1, arbitrary: fc.constant({ kind: "reopen" as const }) },
);

function show(engine: LsmEngine, model: Model): void {
  for (const partition of PARTITIONS) {
    const expected = [...model.get(partition) ?? []].map(([hex, record]) => ({
      key: Uint8Array.fromHex(hex),
      record,
    }))
      .sort((a, b) => compareBytes(a.key, b.key));
    const page = engine.scan({ partition, limit: 1000, limitBytes: Infinity });
    assertEquals(page, { entries: expected, done: true });
    for (let k = 0; k <= 15; k++) {
      const key = keyOf(k);
      assertEquals(engine.get(partition, key), model.get(partition)?.get(key.toHex()) ?? null);
    }
  }
}

/** Write, drop, compact and reopen at random. The engine must show the same as a simple model. */
async function matchesModel(numRuns: number): Promise<void> {
  const steps = fc.array(step, { minLength: 10, maxLength: 120, size: "max" });
  const property = fc.property(fc.nat(), steps, async (seed, steps) => {
    const world = simulatedWorld(seed);
    const open = () => world.settle(openLsmEngine({ ...world.place(), ...TINY }));
    const model: Model = new Map();
    let engine = await open();
    let serial = 0;
    for (const step of steps) {
      if (step.kind === "write") {
        engine.write(step.changes.map(({ p, k, size }) => {
          const [key, record] = [keyOf(k), size === null ? null : recordOf(++serial, size)];
          const keys = model.get(p) ?? new Map<string, Uint8Array>();
          model.set(p, keys);
          if (record) keys.set(key.toHex(), record);
          else keys.delete(key.toHex());
          return { partition: p, key, record, isThrottleExempt: true };
        }));
      } else if (step.kind === "drop") {
        engine.dropPartition(step.p);
        model.delete(step.p);
      } else if (step.kind === "pass") await world.runFor(step.ms);
      else if (step.kind === "compact") engine.compact().catch(() => {}); // the engine may be closed before this ends
      else {
        await world.settle(engine.close());
        engine = await open();
      }
      show(engine, model);
      const partitions = [...model].filter(([, keys]) => keys.size > 0).map(([partition]) => partition);
      assertEquals(engine.partitions(), partitions.sort((a, b) => a - b));
    }
    await world.settle(engine.compact());
    show(engine, model);
    assertExact(engine, model);
    assertEquals(await world.settle(engine.verify()), []);
    await world.settle(engine.close());
    onlyWhatIsNeeded(world);
  });
  await fc.assert(property, { numRuns, endOnFailure: numRuns > 200 });
}

/** Check that the engine counts each key only once. Call this after a compaction. */
function assertExact(engine: LsmEngine, model: Model): void {
  for (const partition of PARTITIONS) assertEquals(engine.count(partition), model.get(partition)?.size ?? 0);
  const records = [...model.values()].flatMap((keys) => [...keys]);
  assertEquals(engine.stats().keys, records.length);
  assertEquals(
    engine.stats().liveBytes,
    records.reduce((sum, [hex, record]) => sum + hex.length / 2 + record.length, 0),
  );
}

/** Check that few files of tables are left, because the engine has to remove tables that are not needed any more. */
function onlyWhatIsNeeded(world: SimulatedWorld): void {
  const { disk, directory } = world.place();
  const tables = disk.list(directory).filter((name) => name.endsWith(".sst"));
  assert(tables.length < 20, `${tables.length} tables`);
}

Deno.test("lsm: during flushes and compactions, the engine behaves like a Map", () => matchesModel(20));

Deno.test("planted bug is caught: a table's sequence number is taken from its file number, so compaction brings back entries of a dropped partition", () =>
  planted(
    LsmTree.prototype,
    "commit",
    function (changes: VersionChanges, flushed: readonly Memtable[] = []) {
      const cutoff = this.manifest.nextFile();
      const added = changes.added?.map(({ level, table }) => ({
        level,
        table: { ...table, sequence: table.number },
      }));
      const drops = changes.drops?.map(([partition]) => [partition, cutoff] as const);
      return commit.call(this, { ...changes, ...added ? { added } : {}, ...drops ? { drops } : {} }, flushed);
    },
    async () => void await assertRejects(() => matchesModel(1000)),
  ));
const { commit } = LsmTree.prototype;

Deno.test("planted bug is caught: after a partition was dropped, its old entries can still be read", () =>
  planted(
    LsmVersion.prototype,
    "dropCutoff",
    () => -1,
    async () => void await assertRejects(() => matchesModel(1000)),
  ));

Deno.test("FAULTS 45, planted bug is caught: compaction drops the record of a removal while a deeper level has the removed value", () =>
  planted(
    LsmVersion.prototype,
    "mayHoldBelow",
    () => false,
    async () => void await assertRejects(() => matchesModel(1000)),
  ));
