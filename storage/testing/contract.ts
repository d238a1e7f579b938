/**
 * Tests of every engine on a disk that works. They check the {@link Engine} interface.
 *
 * @module
 */

import * as fc from "fast-check";
import { equalBytes } from "../util/bytes.ts";
import type { DiskFile } from "../env/environment.ts";
import { LIMITS } from "../util/limits.ts";
import {
  assert,
  assertEquals,
  assertMatch,
  assertNotEquals,
  assertRejects,
  assertThrows,
} from "../util/testing/assert.ts";
import { type Engine, EngineError, type Entry, HEAD_BYTES, type ScanPage } from "../engine/engine.ts";
import { removeAll } from "./directory.ts";
import { calmOperation, keyOf, recordOf } from "./operation.ts";
import { histories } from "./histories.ts";
import { writePatiently } from "./patient_write.ts";
import type { Check, EngineSubject, EngineWorld } from "./subject.ts";
import { withMethod } from "./with_method.ts";
import { compactsAway, compactsToNothing, copiesItself, copiesStay, progressRises } from "./upkeep.ts";

const SCAN_ALL = { limit: 1_000_000, limitBytes: Infinity };

/** Read all entries of a partition, in small pages. */
export async function scanAll(engine: Engine, partition: number, limit = 3): Promise<Entry[]> {
  const entries: Entry[] = [];
  for (;;) {
    const after = entries.at(-1)?.key;
    const page: ScanPage = await engine.scan({
      partition,
      limit,
      limitBytes: 500,
      ...(after ? { after } : {}),
    });
    assert(page.entries.length <= limit, "a page is longer than its limit");
    assert(page.done || page.entries.length > 0, "a page that is not the last is empty");
    entries.push(...page.entries);
    if (page.done) return entries;
  }
}

async function matchesModel(subject: EngineSubject, newWorld: (seed: number) => EngineWorld): Promise<void> {
  await fc.assert(histories(subject, newWorld, calmOperation), { numRuns: 25 });
}

async function pagesOfAScan(subject: EngineSubject, newWorld: (seed: number) => EngineWorld): Promise<void> {
  const world = newWorld(1);
  const engine = await world.settle(subject.open(world.place()));
  const keys = Array.from({ length: 200 }, (_, i) => Uint8Array.of(i));
  await world.settle(engine.write(keys.toReversed().map((key) => ({ partition: 9, key, record: key }))));
  const page = await engine.scan({
    partition: 9,
    after: Uint8Array.of(4, 0),
    limit: 10,
    limitBytes: Infinity,
  });
  assertEquals(page.entries.map(({ key }) => key[0]), [5, 6, 7, 8, 9, 10, 11, 12, 13, 14]);
  assertEquals(page.done, false);
  // The first entry is returned even if it exceeds the limit of bytes.
  const narrow = await engine.scan({ partition: 9, limit: 10, limitBytes: 1 });
  assertEquals(narrow.entries.length, 1);
  const few = await engine.scan({ partition: 9, limit: 10, limitBytes: 6 });
  assertEquals(few.entries.length, 3);
  const rest = await engine.scan({ partition: 9, after: Uint8Array.of(198), ...SCAN_ALL });
  assertEquals([rest.entries.length, rest.done], [1, true]);
  assertEquals(await engine.scan({ partition: 9, after: Uint8Array.of(199), ...SCAN_ALL }), {
    entries: [],
    done: true,
  });
  assertEquals(await engine.scan({ partition: 8, ...SCAN_ALL }), { entries: [], done: true });
  const between = async (after: number, upTo: number, limit: number, reverse = false) => {
    const range = { after: Uint8Array.of(after), upTo: Uint8Array.of(upTo), reverse };
    const { entries, done } = await engine.scan({ partition: 9, ...range, ...SCAN_ALL, limit });
    return [entries.map(({ key }) => key[0]), done];
  };
  assertEquals(await between(4, 6, 2), [[5, 6], true]);
  assertEquals(await between(4, 7, 2), [[5, 6], false]);
  assertEquals(await between(6, 4, 2), [[], true]);
  assertEquals(await between(6, 4, 2, true), [[5, 4], true]);
  assertEquals(await between(7, 4, 2, true), [[6, 5], false]);
  assertEquals(await between(4, 6, 2, true), [[], true]);
  const records = [HEAD_BYTES - 1, HEAD_BYTES + 1, 20_000, 0, 20_001]
    .map((length) => Uint8Array.from({ length }, (_, i) => i + length));
  await world.settle(engine.write(records.map((record, i) => ({ partition: 7, key: keys[i]!, record }))));
  for (let round = 0; round < 2; round++) {
    const heads = await engine.scan({ partition: 7, headsOnly: true, ...SCAN_ALL });
    assertEquals(
      heads.entries.map(({ record }) => record),
      records.map((record) => record.slice(0, HEAD_BYTES)),
    );
    const descending = await engine.scan({ partition: 7, reverse: true, headsOnly: true, ...SCAN_ALL });
    assertEquals(descending.entries, heads.entries.toReversed());
    assertEquals((await scanAll(engine, 7)).map(({ record }) => record), records);
    await world.settle(engine.compact());
  }
  await world.settle(engine.close());
}

async function whatItRefuses(subject: EngineSubject, newWorld: (seed: number) => EngineWorld): Promise<void> {
  const world = newWorld(1);
  const engine = await world.settle(subject.open(world.place()));
  const write = (key: Uint8Array, partition = 0) => engine.write([{ partition, key, record: key }]);
  assertThrows(() => write(new Uint8Array(0)), RangeError);
  assertThrows(() => write(new Uint8Array(LIMITS.storedKeyBytes + 1)), RangeError);
  assertThrows(() => write(Uint8Array.of(1), 65536), RangeError);
  assertThrows(() => write(Uint8Array.of(1), -1), RangeError);
  assertEquals(engine.partitions(), []);
  await world.settle(write(new Uint8Array(LIMITS.storedKeyBytes)));
  await world.settle(engine.write([]));
  await world.settle(engine.dropPartition(77));
  assertEquals(engine.stats().refusing, null);
  const closing = engine.close();
  const refused = async () => {
    const calls: (() => unknown)[] = [
      () => write(Uint8Array.of(1)),
      () => engine.get(0, Uint8Array.of(1)),
      () => engine.scan({ partition: 0, limit: 1, limitBytes: 1 }),
      () => engine.partitions(),
      () => engine.count(0),
      () => engine.dropPartition(0),
      () => engine.sync(),
      () => engine.compact(),
      () => engine.verify(),
      () => engine.copyTo("copy"),
    ];
    for (const call of calls) {
      const error = await assertRejects(() => world.settle((async () => await call())()), EngineError);
      assertEquals(error.code, "closed", `${call}`);
    }
  };
  await refused(); // the engine still closes
  await world.settle(closing);
  await world.settle(engine.close());
  await refused();
}

async function closesItsFiles(
  subject: EngineSubject,
  newWorld: (seed: number) => EngineWorld,
): Promise<void> {
  const world = newWorld(1);
  const place = world.place();
  const open = new Set<DiskFile>();
  const disk = withMethod(place.disk, "open", (path, options) => {
    const file = place.disk.open(path, options);
    open.add(file);
    const close = () => {
      open.delete(file);
      file.close();
    };
    return withMethod(withMethod(file, "close", close), Symbol.dispose, close);
  });
  for (let run = 0; run < 2; run++) {
    const engine = await world.settle(subject.open({ ...place, disk }));
    for (let serial = 0; serial < 60; serial++) {
      const write = { partition: 0, key: keyOf(serial % 30), record: recordOf(serial, 200) };
      await world.settle(writePatiently(engine, world.place().clock, [write]));
    }
    await scanAll(engine, 0);
    assert(open.size > 0);
    await world.settle(engine.close());
    assertEquals([...open].map(({ path }) => path), []);
  }
}

async function largeRecords(subject: EngineSubject, newWorld: (seed: number) => EngineWorld): Promise<void> {
  const world = newWorld(1);
  let engine = await world.settle(subject.open(world.place()));
  const key = Uint8Array.of(1);
  const sizes = [0, 1, 32_767, 32_768, 262_144, 1_000_000, 8 * 1024 * 1024];
  for (const [i, size] of sizes.entries()) {
    const record = new Uint8Array(size).fill(i + 1);
    await world.settle(writePatiently(engine, world.place().clock, [{ partition: i, key, record }]));
  }
  const isWhole = async () => {
    for (const [i, size] of sizes.entries()) {
      const record = await engine.get(i, key);
      assert(record && record.length === size && record.every((byte) => byte === i + 1), `${size} bytes`);
    }
  };
  await world.settle(isWhole());
  await world.settle(engine.close());
  engine = await world.settle(subject.open(world.place()));
  await world.settle(isWhole());
  await world.settle(engine.close());
}

/** Later writes never change the bytes that an engine has returned. */
async function viewsStay(subject: EngineSubject, newWorld: (seed: number) => EngineWorld): Promise<void> {
  const world = newWorld(1);
  const engine = await world.settle(subject.open(world.place()));
  const key = Uint8Array.of(1);
  const given: { view: Uint8Array; copy: Uint8Array }[] = [];
  for (let serial = 0; serial < 3000; serial++) {
    const changes = [{ partition: 0, key, record: recordOf(serial, serial % 400) }];
    const durable = writePatiently(engine, world.place().clock, changes);
    if (engine.stats().isThrottled) await world.settle(durable);
    if (serial % 100 === 0) await world.settle(durable);
    const view = await engine.get(0, key);
    assert(view);
    given.push({ view, copy: view.slice() });
  }
  for (const { view, copy } of given) assert(equalBytes(view, copy), "a view has changed");
  await world.settle(engine.close());
}

/**
 * The id of a store stays the same as long as its files exist, even if all other records are overwritten and cleaned.
 */
async function itsId(subject: EngineSubject, newWorld: (seed: number) => EngineWorld): Promise<void> {
  const world = newWorld(1);
  let id: string | null = null;
  for (let run = 0; run < 4; run++) {
    const engine = await world.settle(subject.open(world.place()));
    assertMatch(engine.storeId ?? "", /^[0-9a-f]{32}$/);
    assertEquals(engine.storeId, id ??= engine.storeId);
    for (let serial = 0; serial < 300; serial++) {
      await world.settle(
        writePatiently(engine, world.place().clock, [{
          partition: 0,
          key: keyOf(serial % 3),
          record: recordOf(serial, 200),
        }]),
      );
    }
    await world.settle(engine.close());
  }
  const { disk, directory } = world.place();
  removeAll(disk, directory);
  const other = await world.settle(subject.open(world.place()));
  assertMatch(other.storeId ?? "", /^[0-9a-f]{32}$/);
  assertNotEquals(other.storeId, id);
  await world.settle(other.close());
}

async function twoProcesses(subject: EngineSubject, newWorld: (seed: number) => EngineWorld): Promise<void> {
  const world = newWorld(1);
  const engine = await world.settle(subject.open(world.place()));
  await world.settle(engine.write([{ partition: 0, key: Uint8Array.of(1), record: Uint8Array.of(2) }]));
  const error = await assertRejects(() => world.settle(subject.open(world.place())), EngineError);
  assertEquals(error.code, "locked");
  assertEquals(await engine.get(0, Uint8Array.of(1)), Uint8Array.of(2));
  await world.settle(engine.close());
  await world.settle((await world.settle(subject.open(world.place()))).close());
}

/** The tests for any disk, by name. Numbers refer to `tests/FAULTS.md`. */
export const CONTRACT: Readonly<Record<string, Check<EngineWorld>>> = {
  "it behaves like a Map, also after compactions and restarts": matchesModel,
  "a scan returns keys in order, page by page": pagesOfAScan,
  "invalid keys and partitions are refused, and so is every call after close()": whatItRefuses,
  "close() closes all files": closesItsFiles,
  "records of any size can be read, also after a restart": largeRecords,
  "returned bytes never change": viewsStay,
  "the store id stays the same until the files are removed": itsId,
  "a compaction removes dead records while writes continue": compactsAway,
  "if all keys were removed, a compaction leaves almost no data on the disk": compactsToNothing,
  "a copy has all writes before the call, and writes continue meanwhile": copiesItself,
  "a copy does not change when the store changes": copiesStay,
  "the progress of long work never goes back, although the store grows meanwhile": progressRises,
  "FAULTS 46: a second process cannot open the store: the error is `locked`": twoProcesses,
};
