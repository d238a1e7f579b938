/** Damage costs a bitcask store only its unreadable records, also after a restart. */

import { type Engine, EngineError } from "../engine/engine.ts";
import { salvageOwner } from "../testing/salvage_owner.ts";
import type { SimulatedWorld } from "../testing/worlds.ts";
import { assert, assertEquals, assertRejects } from "../util/testing/assert.ts";
import { CHANGE_HEADER_BYTES } from "./change_codec.ts";
import {
  assertWhole,
  changesOf,
  expected,
  fileOf,
  key,
  KEYS,
  lastOf,
  open,
  partition,
  path,
  put,
  remove,
  replaceFiles,
  shown,
  smallStore,
} from "./testing/small_store.ts";

/** Opens a store in which the record of key 2 has a flipped bit. */
async function withFlippedBit() {
  const world = await smallStore();
  const { segment, offset } = await lastOf(world, 2);
  const flip = () => world.disk.flipBit(path(segment), offset + CHANGE_HEADER_BYTES + 10, 1);
  flip();
  return { world, engine: await open(world), flip };
}

/** Returns the partitions that lose records. */
async function salvageAll({ salvaging }: Engine): Promise<number[]> {
  const owner = salvageOwner();
  await salvaging!.salvage(owner);
  return owner.losses.flatMap(({ lost }) => lost);
}

/** Cuts the power, and checks that the store opens without a loss. */
async function restart(world: SimulatedWorld, { storeId }: Engine): Promise<Engine> {
  world.crash();
  const engine = await open(world);
  assertEquals([engine.storeId, engine.damageAtOpen.filter(({ kind }) => kind === "corrupt")], [storeId, []]);
  return engine;
}

const FINDERS: Record<string, (engine: Engine) => unknown> = {
  "a read": (engine) => shown(engine, 2),
  "a scan": (engine) => engine.scan({ partition: 2, limit: KEYS, limitBytes: Infinity, onDamaged: () => {} }),
  "a check": (engine) => engine.verify(),
  "a compaction": (engine) => assertRejects(() => engine.compact(), EngineError),
};

for (const [finder, find] of Object.entries(FINDERS)) {
  Deno.test(`FAULTS 40: a record that ${finder} finds damaged is salvaged, and no restart loses more`, async () => {
    let { world, engine } = await withFlippedBit();
    for (const salvages of [false, true]) {
      await world.settle(Promise.resolve(find(engine)));
      assertEquals(engine.salvaging!.damaged(), [partition(2)]);
      if (salvages) assertEquals(await world.settle(salvageAll(engine)), [partition(2)]);
      engine = await restart(world, engine);
    }
    for (let n = 0; n < KEYS; n++) assertEquals(await shown(engine, n), n === 2 ? null : expected(n));
    assertEquals((await world.settle(engine.verify())).map(({ kind }) => kind), ["rebuilt"]);
    await world.settle(engine.compact());
    assertEquals(await world.settle(engine.verify()), []);
  });
}

for (const cure of ["is written again", "becomes readable"]) {
  Deno.test(`bitcask: a salvage keeps a damaged key that ${cure}`, async () => {
    const { world, engine, flip } = await withFlippedBit();
    assertEquals(await shown(engine, 2), "corrupt");
    if (cure === "becomes readable") flip();
    else await world.settle(put(engine, 2, 1));
    assertEquals([await world.settle(salvageAll(engine)), engine.salvaging!.damaged()], [[], []]);
    await assertWhole(await restart(world, engine));
  });
}

Deno.test("FAULTS 39: a segment with a hint file that loses its beginning or end uncovers no older record", async () => {
  const changes = await changesOf(await smallStore());
  for (const segment of [1, 4, 5]) {
    const bytes = fileOf(await smallStore(), path(segment));
    for (let at = 0; at < bytes.length; at += 40) {
      for (
        const rest of [bytes.slice(0, at), bytes.slice().fill(0xee, at), bytes.slice().fill(0xee, 0, at)]
      ) {
        const world = await smallStore();
        replaceFiles(world, { [path(segment)]: rest });
        let engine = await open(world);
        assertEquals(engine.damageAtOpen, []);
        await world.settle(engine.verify());
        await world.settle(salvageAll(engine));
        engine = await restart(world, engine);
        await world.settle(engine.compact());
        for (let n = 0; n < KEYS; n++) {
          const last = changes.findLast((change) => change.key.join() === key(n).join())!;
          const within = (file: Uint8Array) =>
            file.subarray(last.offset, last.offset + last.sizeBytes).join();
          const isLost = last.segment === segment && within(rest) !== within(bytes);
          assertEquals(await shown(engine, n), isLost ? null : expected(n), `${segment} at ${at}: key ${n}`);
        }
      }
    }
  }
});

for (const event of ["a read", "a read on a full disk", "a clean stop"]) {
  Deno.test(`FAULTS 40: after ${event}, damage in the active segment brings no removed key back`, async () => {
    const world = await smallStore();
    const engine = await open(world, { segmentBytes: 1 << 20 });
    const active = [...world.disk.snapshot().keys()].filter((path) => path.endsWith(".seg")).sort().at(-1)!;
    const from = fileOf(world, active).length;
    await world.settle(remove(engine, 1));
    await world.settle(put(engine, 2, 9));
    for (let at = from; at < fileOf(world, active).length; at += 8) world.disk.flipBit(active, at);
    if (event.endsWith("full disk")) world.faults.capacityBytes = world.usedBytes();
    if (event === "a clean stop") await world.settle(engine.close());
    else assertEquals(await shown(engine, 2), "corrupt");
    await world.runFor(100);
    world.faults.capacityBytes = Infinity;
    await world.runFor(2_000);
    const again = await restart(world, engine);
    assertEquals(
      [await shown(again, 1), await shown(again, 2), await shown(again, 3)],
      [null, "corrupt", expected(3)],
    );
  });
}

Deno.test("FAULTS 44: a power cut while a damaged segment is salvaged and compacted loses no other record", async () => {
  for (let at = 1, isDone = false; !isDone; at++) {
    const { world, engine } = await withFlippedBit();
    await shown(engine, 2);
    world.crashAt(at);
    isDone = await world.survives(salvageAll(engine).then(() => engine.compact()));
    world.crashAt(Infinity);
    const again = await restart(world, engine);
    for (let n = 0; n < KEYS; n++) if (n !== 2) assertEquals(await shown(again, n), expected(n));
    assert(!isDone || at > 10);
  }
});
