import * as fc from "fast-check";
import { DiskError } from "../env/environment.ts";
import { assert, assertEquals, assertRejects } from "../util/testing/assert.ts";
import { EngineError } from "../engine/engine.ts";
import { openJournal } from "../journal/journal.ts";
import { segmentPath } from "../journal/segments.ts";
import { type SimulatedWorld, simulatedWorld } from "../testing/worlds.ts";
import { decodeEdit, encodeEdit } from "./edit_codec.ts";
import { type Manifest, openManifest } from "./manifest.ts";
import { DEFAULTS } from "./options.ts";
import { type Edit, firstEdit, LsmVersion, type TableMeta } from "./version.ts";

const bytes = fc.uint8Array({ minLength: 3, maxLength: 40 });
const u32 = fc.nat(2 ** 32 - 1);
const contents = fc.record({ partition: fc.nat(65535), entries: u32, removed: u32, sizeBytes: u32 });
const table = fc.record({
  number: u32,
  sizeBytes: u32,
  seed: u32,
  sequence: fc.maxSafeNat(),
  first: bytes,
  last: bytes,
  contents: fc.array(contents, { maxLength: 4 }),
});
const edit: fc.Arbitrary<Edit> = fc.record({
  number: fc.maxSafeNat(),
  isSnapshot: fc.boolean(),
  walFrom: u32,
  sequence: fc.maxSafeNat(),
  nextFile: u32,
  storeId: fc.record({ serial: u32, bytes: fc.uint8Array({ minLength: 16, maxLength: 16 }) }),
  added: fc.array(fc.record({ level: fc.nat(6), table }), { maxLength: 4 }),
  removed: fc.array(u32, { maxLength: 4 }),
  drops: fc.array(fc.tuple(fc.nat(65535), fc.maxSafeNat()), { maxLength: 4 }),
  damaged: fc.array(u32, { maxLength: 4 }),
});

Deno.test("manifest edits: decoding restores an encoded edit, and returns null if bytes are missing or left over", async () => {
  await fc.assert(
    fc.property(edit, (edit) => {
      const encoded = encodeEdit(edit);
      assertEquals(decodeEdit(encoded), edit);
      for (let length = 0; length < encoded.length; length++) {
        assertEquals(decodeEdit(encoded.subarray(0, length)), null);
      }
      assertEquals(
        decodeEdit(new Uint8Array(encoded.length + 1).fill(0).map((_, i) => encoded[i] ?? 0)),
        null,
      );
    }),
    { numRuns: 50 },
  );
});

function tableOf(number: number): TableMeta {
  const key = Uint8Array.of(0, number % 7, number);
  const contents = [{ partition: number % 7, entries: 1, removed: 0, sizeBytes: 1 }];
  return { number, sizeBytes: 100, seed: number, sequence: number, first: key, last: key, contents };
}

const DIRECTORY = "data/store";

async function open(world: SimulatedWorld, manifestBytes = 1 << 20): Promise<Manifest> {
  const options = { ...DEFAULTS, ...world.place(), sync: "always" as const, manifestBytes };
  const first = () => firstEdit({ serial: 1, bytes: new Uint8Array(16).fill(9) });
  return await world.settle(openManifest(options, () => {}, first));
}

/** The contents of a version, without its last edit. */
function contentsOf({ levels, drops, damaged, edit }: LsmVersion) {
  const { walFrom, sequence, storeId } = edit;
  return { levels, drops: [...drops], damaged: [...damaged], walFrom, sequence, storeId };
}

async function addTables(world: SimulatedWorld, manifest: Manifest, count: number): Promise<void> {
  for (let n = 0; n < count; n++) {
    const number = manifest.nextFile();
    const removed = number > 5 && manifest.version.has(number - 5) ? [number - 5] : [];
    const changes = {
      added: [{ level: 0, table: tableOf(number) }],
      removed,
      walFrom: number,
      sequence: number + 1,
    };
    await world.settle(manifest.commit(changes));
  }
}

Deno.test("manifest: reopening restores the latest state, however often the manifest was compacted", async () => {
  for (const manifestBytes of [1, 20_000, 1 << 20]) {
    const world = simulatedWorld(1);
    for (let start = 0; start < 4; start++) {
      const manifest = await open(world, manifestBytes);
      await addTables(world, manifest, 15);
      const before = contentsOf(manifest.version);
      await world.settle(manifest.journal.close());
      const again = await open(world, manifestBytes);
      assertEquals(contentsOf(again.version), before);
      assertEquals(again.journal.damageAtOpen, []);
      assert(manifestBytes > 20_000 || again.journal.sizeBytes < 60_000, `${again.journal.sizeBytes} bytes`);
      await world.settle(again.journal.close());
    }
  }
});

Deno.test("manifest: edits become durable in order, and each edit takes effect only when it is durable", async () => {
  const world = simulatedWorld(1);
  const manifest = await open(world);
  const seen: number[] = [];
  const commits = [1, 2, 3].map((number) =>
    manifest.commit({ added: [{ level: 0, table: tableOf(number) }] }, () => {
      seen.push(number);
      assert(manifest.version.has(number));
    })
  );
  assertEquals(manifest.version.has(1), false);
  await world.settle(Promise.all(commits));
  assertEquals(seen, [1, 2, 3]);
  world.crash();
  const again = await open(world);
  assertEquals([1, 2, 3].every((number) => again.version.has(number)), true);
  await world.settle(again.journal.close());
});

Deno.test("FAULTS 41: a flipped bit in the manifest loses nothing", async () => {
  const world = simulatedWorld(1);
  const manifest = await open(world);
  await addTables(world, manifest, 6);
  const before = contentsOf(manifest.version);
  await world.settle(manifest.journal.close());
  const whole = world.disk.snapshot();
  const path = segmentPath(`${DIRECTORY}/manifest`, 1);
  const size = whole.get(path)!.length;
  for (let position = 0; position < size; position += 91) {
    world.kill();
    world.disk.restore(whole);
    world.disk.flipBit(path, position, position % 8);
    const again = await open(world);
    assertEquals(contentsOf(again.version), before, `byte ${position}`);
    await world.settle(again.journal.close());
  }
});

Deno.test("FAULTS 41: the manifest stores each edit twice, so one damaged sector loses no edit", async () => {
  const world = simulatedWorld(1);
  const manifest = await open(world);
  await addTables(world, manifest, 6);
  const before = contentsOf(manifest.version);
  await world.settle(manifest.journal.close());
  const whole = world.disk.snapshot();
  const path = segmentPath(`${DIRECTORY}/manifest`, 1);
  for (let position = 0; position < whole.get(path)!.length; position += 4096) {
    world.kill();
    world.disk.restore(whole);
    for (let i = 64; i < 4096; i++) world.disk.flipBit(path, position + i, i % 8);
    const again = await open(world);
    assertEquals(contentsOf(again.version), before, `sector at ${position}`);
    assert(again.journal.damageAtOpen.some(({ kind }) => kind === "corrupt"), `sector at ${position}`);
    await world.settle(again.journal.close());
  }
});

Deno.test("FAULTS 41: if both copies of an edit are damaged, the manifest does not open and nothing changes", async () => {
  const world = simulatedWorld(1);
  const manifest = await open(world);
  await addTables(world, manifest, 6);
  await world.settle(manifest.journal.close());
  const path = segmentPath(`${DIRECTORY}/manifest`, 1);
  // An edit takes a little more than a sector, because there is a spacer between its copies.
  for (let position = 9000; position < 19_000; position++) world.disk.flipBit(path, position);
  const before = world.disk.snapshot();
  const error = await assertRejects(() => open(world), EngineError);
  assertEquals(error.code, "corrupt");
  assert(error.message.includes("edits after number"), error.message);
  assertEquals(world.disk.snapshot(), before);
});

Deno.test("FAULTS 47: a manifest of a newer format is refused, and no file is changed", async () => {
  const world = simulatedWorld(1);
  const place = world.place();
  const journal = await world.settle(
    openJournal({ ...place, directory: `${DIRECTORY}/manifest`, sync: "always" }, () => true),
  );
  const newer = encodeEdit(firstEdit({ serial: 1, bytes: new Uint8Array(16) }));
  newer[0] = 2;
  await world.settle(journal.append(1, [newer]));
  await world.settle(journal.close());
  const before = world.disk.snapshot();
  assertEquals((await assertRejects(() => open(world), EngineError)).code, "unknown-format");
  assertEquals(world.disk.snapshot(), before);
});

Deno.test("manifest: a snapshot of the state gives the same result as replaying all edits", async () => {
  const step = fc.record({ level: fc.nat(2), drop: fc.option(fc.nat(6)), remove: fc.option(fc.nat(20)) });
  await fc.assert(fc.property(fc.array(step, { maxLength: 40, size: "max" }), (steps) => {
    let version = new LsmVersion(firstEdit({ serial: 1, bytes: new Uint8Array(16) }), null);
    steps.forEach(({ level, drop, remove }, i) => {
      const removed = remove !== null && version.has(remove) ? [remove] : [];
      const drops = drop === null ? [] : [[drop, i] as const];
      version = version.after({ added: [{ level, table: tableOf(i + 1) }], removed, drops });
      // A version keeps the cutoff of a dropped partition only while at least one table has entries that the cutoff
      // hides.
      for (const [partition, cutoff] of version.drops) {
        const hidden = [...version.tables()].filter(({ sequence, contents }) =>
          sequence <= cutoff && contents[0]!.partition === partition
        );
        assert(hidden.length > 0);
      }
      assertEquals(contentsOf(new LsmVersion(version.asSnapshot(99), null)), contentsOf(version));
    });
  }));
});

Deno.test("manifest: if the removal of old edits cannot be made durable, new edits are refused (seed 989006663)", async () => {
  const world = simulatedWorld(1);
  const manifest = await open(world, 1);
  let isRemoved = false;
  world.disk.beforeEach = (operation, path) => {
    isRemoved ||= operation === "remove";
    if (isRemoved && operation === "syncDirectory") throw new DiskError("io", path, "input/output error");
  };
  await addTables(world, manifest, 1);
  world.disk.beforeEach = null;
  assert(isRemoved && manifest.version.has(1));
  assert(manifest.journal.refusal?.message.startsWith("poisoned"), `${manifest.journal.refusal?.message}`);
  await assertRejects(() => addTables(world, manifest, 1), EngineError);
});

Deno.test("manifest: if creating a manifest fails, the lock file is released before the caller gets the error", async () => {
  for (const code of ["io", "no-space"] as const) {
    const world = simulatedWorld(1);
    world.disk.beforeEach = (operation, path) => {
      if (operation === "write" && path.endsWith(".seg")) throw new DiskError(code, path, "planted");
    };
    const place = world.place();
    const first = () => firstEdit({ serial: 1, bytes: new Uint8Array(16) });
    const opening = openManifest({ ...DEFAULTS, ...place, sync: "always" }, () => {}, first);
    const lock = () => place.disk.lock(`${DIRECTORY}/manifest/lock`).release();
    assertEquals(await world.settle(opening.then(() => "opened", lock)), undefined);
  }
});
