/**
 * Tests of compaction and of copies.
 *
 * @module
 */

import { assert, assertEquals, assertRejects } from "../util/testing/assert.ts";
import { type Engine, EngineError } from "../engine/engine.ts";
import { bytesIn } from "./directory.ts";
import { keyOf, recordOf } from "./operation.ts";
import { writePatiently } from "./patient_write.ts";
import type { EngineLocation, EngineSubject, EngineWorld, FaultyWorld } from "./subject.ts";

/** Most bytes that an almost empty store may take. */
const NEXT_TO_NOTHING = 64 * 1024;

const ROUNDS = 30;
const KEYS = 13;

/** Write every key once in each round, in three partitions. Each record has the number of its round. */
async function fill(world: EngineWorld, engine: Engine, from: number, rounds: number): Promise<void> {
  for (let round = from; round < from + rounds; round++) {
    for (let k = 0; k < KEYS; k++) {
      await world.settle(put(world, engine, k, round));
    }
  }
}

function put(world: EngineWorld, engine: Engine, k: number, round: number): Promise<void> {
  return writePatiently(engine, world.place().clock, [{
    partition: k % 3,
    key: keyOf(k),
    record: recordOf(round, 300 + k),
  }]);
}

/** Returns the round in which each key was last written; 0 if the key is missing. */
async function roundsOf(engine: Engine): Promise<number[]> {
  const rounds: number[] = [];
  for (let k = 0; k < KEYS; k++) {
    const record = await engine.get(k % 3, keyOf(k));
    const round = record ? new DataView(record.buffer, record.byteOffset).getUint32(0) : 0;
    if (record) assertEquals(record, recordOf(round, 300 + k));
    rounds.push(round);
  }
  return rounds;
}

function all(round: number): number[] {
  return Array<number>(KEYS).fill(round);
}

/** Compaction leaves little more than the live records, and the engine takes writes meanwhile. */
export async function compactsAway(
  subject: EngineSubject,
  newWorld: (seed: number) => EngineWorld,
): Promise<void> {
  const world = newWorld(1);
  const engine = await world.settle(subject.open(world.place()));
  await fill(world, engine, 1, ROUNDS);
  const fractions: number[] = [];
  const compacting = engine.compact((fraction) => fractions.push(fraction));
  const durable = [...all(0).keys()].map((k) => put(world, engine, k, ROUNDS + 1));
  await world.settle(Promise.all([compacting, ...durable]));
  assertEquals(await roundsOf(engine), all(ROUNDS + 1));
  assertEquals(fractions, fractions.toSorted((a, b) => a - b), "progress goes back");
  assertEquals(fractions.at(-1), 1);

  await world.settle(engine.compact());
  const { diskBytes, deadBytes, compactionDebtBytes, liveBytes } = engine.stats();
  assert(diskBytes < 2 * liveBytes + NEXT_TO_NOTHING, `${diskBytes} bytes on disk for ${liveBytes}`);
  assert(deadBytes < NEXT_TO_NOTHING, `${deadBytes} dead bytes`);
  assertEquals(compactionDebtBytes, 0);
  await world.settle(engine.close());
}

/** Long work reports fractions that rise from 0 to 1, however much the store grows meanwhile. */
export async function progressRises(
  subject: EngineSubject,
  newWorld: (seed: number) => EngineWorld,
): Promise<void> {
  for (const work of ["compact", "verify", "copy"] as const) {
    for (const keys of [0, KEYS, 10 * KEYS]) {
      const world = newWorld(1);
      const engine = await world.settle(subject.open(world.place()));
      await fill(world, engine, 1, 3);
      const fractions = [0];
      const writes: Promise<void>[] = [];
      const onProgress = (fraction: number) => {
        fractions.push(fraction);
        while (writes.length < keys) writes.push(put(world, engine, KEYS + writes.length, 1));
      };
      const { directory } = copyOf(world.place());
      const working = work === "copy" ? engine.copyTo(directory, onProgress) : engine[work](onProgress);
      await world.settle<unknown>(working);
      await world.settle(Promise.all(writes));
      await world.settle(engine.close());
      const rises = fractions.every((fraction, index) => fraction >= (fractions[index - 1] ?? 0));
      assert(rises, `${work} with ${keys} new keys: progress goes back: ${fractions}`);
      assertEquals(fractions.at(-1), 1);
    }
  }
}

/** When everything has been removed, compaction leaves almost nothing on disk. */
export async function compactsToNothing(
  subject: EngineSubject,
  newWorld: (seed: number) => EngineWorld,
): Promise<void> {
  const world = newWorld(1);
  let engine = await world.settle(subject.open(world.place()));
  await fill(world, engine, 1, ROUNDS);
  await world.settle(engine.dropPartition(0));
  for (let k = 0; k < KEYS; k++) {
    await world.settle(
      writePatiently(engine, world.place().clock, [{ partition: k % 3, key: keyOf(k), record: null }]),
    );
  }
  await world.settle(engine.compact());
  for (let run = 0; run < 2; run++) {
    assertEquals(await roundsOf(engine), all(0));
    assertEquals(engine.partitions(), []);
    assert(engine.stats().diskBytes < NEXT_TO_NOTHING, `${engine.stats().diskBytes} bytes for nothing`);
    await world.settle(engine.close());
    engine = await world.settle(subject.open(world.place()));
  }
  await world.settle(engine.close());
}

function copyOf(place: EngineLocation, name = "copy"): EngineLocation {
  return { ...place, directory: `${place.directory}-${name}` };
}

/** A copy has everything that was acknowledged before the call. */
export async function copiesItself(
  subject: EngineSubject,
  newWorld: (seed: number) => EngineWorld,
): Promise<void> {
  const world = newWorld(1);
  const engine = await world.settle(subject.open(world.place()));
  await fill(world, engine, 1, ROUNDS);
  const fractions: number[] = [];
  const { directory } = copyOf(world.place());
  const copying = engine.copyTo(directory, (fraction) => fractions.push(fraction));
  const durable = [0, 1, 2, 3].map((k) => put(world, engine, k, ROUNDS + 1));
  await world.settle(Promise.all([copying, ...durable]));
  assertEquals(fractions.at(-1), 1);
  await assertRejects(() => world.settle(engine.copyTo(directory)), EngineError);

  const { storeId } = engine;
  await world.settle(engine.close());
  const copy = await world.settle(subject.open(copyOf(world.place())));
  assertEquals([copy.damageAtOpen, copy.storeId], [[], storeId]);
  const rounds = await roundsOf(copy);
  assert(rounds.every((round) => round === ROUNDS || round === ROUNDS + 1), `the copy shows ${rounds}`);
  assertEquals(await world.settle(copy.verify()), []);
  await world.settle(copy.close());
}

/** Copies never change, whatever happens to the original. */
export async function copiesStay(
  subject: EngineSubject,
  newWorld: (seed: number) => EngineWorld,
): Promise<void> {
  const world = newWorld(1);
  const engine = await world.settle(subject.open(world.place()));
  const copies: { place: EngineLocation; bytes: Map<string, Uint8Array> }[] = [];
  for (let n = 0; n < 8; n++) {
    await world.settle(put(world, engine, n, 1));
    const place = copyOf(world.place(), `copy-${n}`);
    await world.settle(engine.copyTo(place.directory));
    copies.push({ place, bytes: bytesIn(place.disk, place.directory) });
  }
  await fill(world, engine, 2, ROUNDS);
  await world.settle(engine.compact());
  await world.settle(engine.close());
  for (const { place, bytes } of copies) assertEquals(bytesIn(place.disk, place.directory), bytes);
}

/** Cut the power at every change that copying makes. The original must be intact, and the copy too, if it opens. */
export async function copiesDurably(
  subject: EngineSubject,
  newWorld: (seed: number) => FaultyWorld,
): Promise<void> {
  let isDone = false;
  for (let at = 1; !isDone; at++) {
    const world = newWorld(at);
    await world.survives((async () => {
      const engine = await subject.open(world.place());
      for (let k = 0; k < KEYS; k++) await put(world, engine, k, 1);
      world.crashAt(at);
      await engine.copyTo(copyOf(world.place()).directory);
      isDone = true;
    })());
    world.crash();
    const original = await world.settle(subject.open(world.place()));
    assertEquals(await roundsOf(original), all(1));
    await world.settle(original.close());
    const copy = copyOf(world.place());
    if (!isDone && (!copy.disk.exists(copy.directory) || copy.disk.list(copy.directory).length === 0)) {
      continue;
    }
    try {
      const engine = await world.settle(subject.open(copy));
      assertEquals(await roundsOf(engine), all(1), `power cut at change ${at}`);
      await world.settle(engine.close());
    } catch (error) {
      if (isDone || !(error instanceof EngineError)) throw error;
    }
  }
}
