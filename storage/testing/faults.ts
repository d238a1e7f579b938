/**
 * Tests of every engine on a disk that fails. The most important rule is that after any crash, acknowledged
 * records are there and removed ones are not.
 *
 * @module
 */

import * as fc from "fast-check";
import { equalBytes } from "../util/bytes.ts";
import { LIMITS } from "../util/limits.ts";
import { assert, assertEquals, assertRejects, assertThrows } from "../util/testing/assert.ts";
import { EngineError } from "../engine/engine.ts";
import { scanAll } from "./contract.ts";
import {
  anyOperation,
  calmOperation,
  type HistoryOperation,
  keyOf,
  mortalOperation,
  recordOf,
} from "./operation.ts";
import { histories, play } from "./histories.ts";
import { writePatiently } from "./patient_write.ts";
import type { Check, EngineSubject, FaultyWorld, Missed } from "./subject.ts";
import { copiesDurably } from "./upkeep.ts";

/** A fixed workload: batches, removals, a dropped partition, pauses, and enough dead bytes for a compaction. */
function workload(): HistoryOperation[] {
  const operations: HistoryOperation[] = [];
  for (let i = 0; i < 30; i++) {
    const size = i % 5 === 4 ? null : 40 + 7 * (i % 13);
    operations.push({
      kind: "write",
      changes: [{ p: i % 2, k: i % 6, size }, { p: 1, k: (i * 5) % 9, size: 60 }],
    });
    if (i % 3 === 0) operations.push({ kind: "pause" });
    if (i === 20) operations.push({ kind: "drop", p: 0 });
    if (i % 12 === 11) {
      operations.push({ kind: "compact" }, { kind: "write", changes: [{ p: 0, k: 3, size: 50 }] });
    }
  }
  return [...operations, { kind: "reopen" }, { kind: "compact" }, { kind: "pause" }];
}

async function crashesAtEveryChange(
  subject: EngineSubject,
  newWorld: (seed: number) => FaultyWorld,
): Promise<void> {
  const calm = newWorld(0);
  await play(subject, calm, workload());
  const changes = calm.changes();
  const missed: Missed[] = [];
  for (let at = 1; at <= changes; at++) {
    const world = newWorld(at);
    const again = workload().slice(0, 9);
    await play(subject, world, [
      { kind: "power", change: at },
      ...workload(),
      { kind: "power", change: 0 },
      ...again,
    ]);
    if (world.missed()) missed.push(world.missed()!);
  }
  for (const operation of ["write", "sync", "rename", "remove", "syncDirectory"]) {
    assert(missed.some((crash) => crash.operation === operation), `no crash was before a ${operation}`);
  }
  for (const [kind, path] of Object.entries(subject.files ?? {})) {
    const count = missed.filter((crash) => crash.operation === "write" && path.test(crash.path)).length;
    assert(count > 0, `of ${changes} crashes none was before a write to a ${kind} file`);
  }
}

/** The engines write records of different sizes in different ways: large records are not copied to a buffer. */
async function anySizeIsDurable(
  subject: EngineSubject,
  newWorld: (seed: number) => FaultyWorld,
): Promise<void> {
  for (const size of [0, 1_000, 32_768, 300_000]) {
    // The seed decides what a power cut leaves of the unsynced data: nothing, some or all of it.
    for (let seed = 1; seed <= 8; seed++) {
      const world = newWorld(seed);
      let engine = await world.settle(subject.open(world.place()));
      await world.settle(engine.write([{ partition: 0, key: keyOf(1), record: recordOf(1, 50) }]));
      await world.settle(engine.write([{ partition: 0, key: keyOf(2), record: recordOf(2, size) }]));
      world.crash();
      engine = await world.settle(subject.open(world.place()));
      for (const [k, bytes] of [[1, 50], [2, size]] as const) {
        const found = await engine.get(0, keyOf(k));
        assert(found !== null && equalBytes(found, recordOf(k, bytes)), `${bytes} bytes are lost`);
      }
      await world.settle(engine.close());
    }
  }
}

/** Otherwise a caller that remembers the id believes that the store has lost data. */
async function itsIdIsDurable(
  subject: EngineSubject,
  newWorld: (seed: number) => FaultyWorld,
): Promise<void> {
  for (let seed = 1; seed <= 8; seed++) {
    const world = newWorld(seed);
    const { storeId } = await world.settle(subject.open(world.place()));
    world.crash();
    const again = await world.settle(subject.open(world.place()));
    assertEquals(again.storeId, storeId);
    await world.settle(again.close());
  }
}

async function crashesAnywhere(
  subject: EngineSubject,
  newWorld: (seed: number) => FaultyWorld,
): Promise<void> {
  await fc.assert(histories(subject, newWorld, mortalOperation), { numRuns: 150 });
}

async function anythingAtAll(subject: EngineSubject, newWorld: (seed: number) => FaultyWorld): Promise<void> {
  await fc.assert(histories(subject, newWorld, anyOperation), { numRuns: 300 });
}

async function batchesAreAtomic(
  subject: EngineSubject,
  newWorld: (seed: number) => FaultyWorld,
): Promise<void> {
  const keys = [Uint8Array.of(1), Uint8Array.of(2), Uint8Array.of(3)];
  for (let seed = 1; seed <= 60; seed++) {
    const world = newWorld(seed);
    world.crashAt(5 + seed % 20);
    const run = async () => {
      const place = world.place();
      const engine = await subject.open(place);
      for (let serial = 1;; serial++) {
        await writePatiently(
          engine,
          place.clock,
          keys.map((key, i) => ({ partition: i, key, record: recordOf(serial, 700) })),
        );
      }
    };
    assertEquals(await world.survives(run()), false);
    const engine = await world.settle(subject.open(world.place()));
    const found = await Promise.all(keys.map((key, i) => engine.get(i, key)));
    assertEquals(found[1], found[0]);
    assertEquals(found[2], found[0]);
    await world.settle(engine.close());
  }
}

/**
 * After a failed sync, the next process may read data that never reached the disk. If the process returns this data,
 * the data must survive a power cut.
 */
async function failedSync(subject: EngineSubject, newWorld: (seed: number) => FaultyWorld): Promise<void> {
  const some = fc.array(calmOperation, { minLength: 10, maxLength: 40, size: "max" });
  const property = fc.property(fc.nat(), some, fc.boolean(), async (seed, operations, isPowerCut) => {
    await play(subject, newWorld(seed), [
      ...operations.slice(0, 5),
      { kind: "afflict", affliction: "syncErrorRate", rate: 0.2 },
      ...operations,
      { kind: "kill" },
      { kind: "heal" },
      { kind: "pause" },
      isPowerCut ? { kind: "power", change: 0 } : { kind: "kill" },
    ]);
  });
  await fc.assert(property, { numRuns: 100 });
}

async function poisonedForGood(
  subject: EngineSubject,
  newWorld: (seed: number) => FaultyWorld,
): Promise<void> {
  const world = newWorld(3);
  const engine = await world.settle(subject.open(world.place()));
  const put = (k: number) => engine.write([{ partition: 0, key: keyOf(k), record: recordOf(k, 50) }]);
  await world.settle(put(1));
  world.faults.syncErrorRate = 1;
  const [first, second] = [put(2), put(3)];
  for (const promise of [first, second]) {
    assertEquals((await assertRejects(() => world.settle(promise), EngineError)).code, "poisoned");
  }
  world.faults.syncErrorRate = 0;
  await world.runFor(10_000);
  assertEquals(assertThrows(() => put(4), EngineError).code, "poisoned");
  assertEquals((await assertRejects(() => world.settle(engine.sync()), EngineError)).code, "poisoned");
  assert(engine.stats().refusing?.startsWith("poisoned: "));
  assertEquals(await engine.get(0, keyOf(1)), recordOf(1, 50));
  await assertRejects(() => world.settle(engine.close()), EngineError);
}

async function fullDisk(subject: EngineSubject, newWorld: (seed: number) => FaultyWorld): Promise<void> {
  for (let seed = 0; seed < 20; seed++) {
    const world = newWorld(seed);
    let engine = await world.settle(subject.open(world.place()));
    let acknowledged = 0;
    const put = (k: number) =>
      engine.write([{ partition: 0, key: Uint8Array.of(k), record: recordOf(k, 100) }]);
    for (; acknowledged < 5; acknowledged++) await world.settle(put(acknowledged));
    world.faults.capacityBytes = world.usedBytes() + 50 + 40 * seed;
    let refused: unknown = null;
    while (!refused) {
      await world.settle(put(acknowledged)).then(() => acknowledged++, (error) => refused = error);
    }
    assert(refused instanceof EngineError && refused.code === "full", String(refused));
    assertEquals(assertThrows(() => put(200), EngineError).code, "full");
    assert(engine.stats().refusing?.startsWith("full: "));
    for (let k = 0; k < acknowledged; k++) {
      assertEquals(await engine.get(0, Uint8Array.of(k)), recordOf(k, 100));
    }
    if (seed % 2) {
      world.faults.capacityBytes = Infinity;
      await world.runFor(2 * LIMITS.fullProbeMs);
      await world.settle(put(201));
      assertEquals(engine.stats().refusing, null);
      const before = await scanAll(engine, 0);
      await world.settle(engine.close());
      engine = await world.settle(subject.open(world.place()));
      assertEquals(await scanAll(engine, 0), before); // the next process shows exactly the same
    } else {
      world.crash();
      world.faults.capacityBytes = Infinity;
      engine = await world.settle(subject.open(world.place()));
      for (let k = 0; k < acknowledged; k++) {
        assertEquals(await engine.get(0, Uint8Array.of(k)), recordOf(k, 100));
      }
    }
    await world.settle(engine.close());
  }
}

/**
 * If no file descriptor is left, calls that have to open a file fail or wait. `HistoryRunner` checks that the store
 * works again later, in the same process.
 */
async function noDescriptor(subject: EngineSubject, newWorld: (seed: number) => FaultyWorld): Promise<void> {
  const some = fc.array(calmOperation, { minLength: 20, maxLength: 60, size: "max" });
  const property = fc.property(fc.nat(), some, fc.boolean(), async (seed, operations, isTotal) => {
    await play(subject, newWorld(seed), [
      ...operations.slice(0, 5),
      { kind: "afflict", affliction: "exhaustedRate", rate: isTotal ? 1 : 0.3 },
      ...operations.filter(({ kind }) => kind !== "reopen"),
      { kind: "heal" },
      ...operations.slice(0, 5),
    ]);
  });
  await fc.assert(property, { numRuns: 100 });
}

async function failedWrite(subject: EngineSubject, newWorld: (seed: number) => FaultyWorld): Promise<void> {
  const some = fc.array(calmOperation, { maxLength: 40, size: "max" });
  const property = fc.property(fc.nat(), some, async (seed, operations) => {
    await play(subject, newWorld(seed), [
      ...operations.slice(0, 5),
      { kind: "afflict", affliction: "writeErrorRate", rate: 0.05 },
      ...operations,
      { kind: "power", change: 0 },
    ]);
  });
  await fc.assert(property, { numRuns: 100 });
}

async function failedOpen(subject: EngineSubject, newWorld: (seed: number) => FaultyWorld): Promise<void> {
  for (const fault of ["writeErrorRate", "syncErrorRate", "exhaustedRate"] as const) {
    const world = newWorld(1);
    world.faults[fault] = 1;
    await assertRejects(() => world.settle(subject.open(world.place())), EngineError);
    world.faults[fault] = 0;
    const engine = await world.settle(subject.open(world.place()));
    await world.settle(engine.write([{ partition: 0, key: keyOf(1), record: recordOf(1, 50) }]));
    await world.settle(engine.close());
  }
}

async function readOnlyDisk(subject: EngineSubject, newWorld: (seed: number) => FaultyWorld): Promise<void> {
  const world = newWorld(1);
  await world.settle((await world.settle(subject.open(world.place()))).close());
  world.faults.readOnly = true;
  const error = await assertRejects(() => world.settle(subject.open(world.place())), EngineError);
  assertEquals(error.code, "io");
  assert(error.message.includes(world.place().directory), error.message);
}

/** The tests on failing disks, by name. Numbers refer to `tests/FAULTS.md`. */
export const FAULTS: Readonly<Record<string, Check<FaultyWorld>>> = {
  "FAULTS 44: a crash at any change of the disk loses no acknowledged record and brings no removed one back":
    crashesAtEveryChange,
  "FAULTS 44: an acknowledged record survives a power cut, whatever its size": anySizeIsDurable,
  "the store id survives a power cut right after the store was opened": itsIdIsDurable,
  "random crashes, also during recovery, lose no acknowledged record": crashesAnywhere,
  "random crashes and disk faults lose no acknowledged record, and the store works again afterwards":
    anythingAtAll,
  "FAULTS 15: after a crash, a batch of writes is there completely or not at all": batchesAreAtomic,
  "FAULTS 38: after a failed sync, the next process still has all acknowledged records": failedSync,
  "FAULTS 38: after a failed sync, the store refuses all writes": poisonedForGood,
  "FAULTS 36: if the disk is full, writes are refused until there is space again": fullDisk,
  "FAULTS 67: if file descriptors run out, no record is lost, and the store works again later": noDescriptor,
  "a failed write loses no acknowledged record": failedWrite,
  "FAULTS 43: after a crash, a copy is complete or does not open; a finished copy is complete": copiesDurably,
  "if the disk fails while the store is opened, it can be opened again at once": failedOpen,
  "FAULTS 48: on a read-only disk, opening fails with an error that names the directory": readOnlyDisk,
};
