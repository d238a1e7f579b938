/** A copy of a store has exactly the changes from before the call, however much later it is written. */

import type { Engine } from "./engine/engine.ts";
import * as wholeStore from "./lsm/whole_store.ts";
import { ENGINES } from "./testing/engines.ts";
import { copyWithLateTables } from "./testing/late_tables.ts";
import type { EngineSubject } from "./testing/subject.ts";
import { simulatedWorld } from "./testing/worlds.ts";
import { assertEquals, assertRejects } from "./util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "./util/testing/substitute.ts";

const KEYS = [0, 1];

function writeRound(engine: Engine, round: number): Promise<void> {
  const record = new Uint8Array(8).fill(round);
  return engine.write(KEYS.map((key) => ({ partition: 0, key: Uint8Array.of(key), record })));
}

/** Pins a store while a write still waits for the disk, and starts the copy after later writes and a compaction. */
async function copyAfterLaterWrites(subject: EngineSubject): Promise<void> {
  const world = simulatedWorld(1);
  const place = world.place();
  const engine = await world.settle(subject.open(place));
  await world.settle(writeRound(engine, 1));
  const unwritten = writeRound(engine, 2);
  const start = Promise.withResolvers<void>();
  const copied = engine.copyTo("copy", () => {}, start.promise);
  await world.settle(unwritten);
  await world.settle(writeRound(engine, 3));
  const compacted = engine.compact();
  await world.runFor(1_000);
  assertEquals(place.disk.exists("copy"), false);
  start.resolve();
  await world.settle(Promise.all([copied, compacted]));
  await world.settle(engine.close());

  const copy = await world.settle(subject.open({ ...place, directory: "copy" }));
  const rounds = KEYS.map((key) => copy.get(0, Uint8Array.of(key))?.[0]);
  assertEquals(rounds, KEYS.map(() => 2), "the copy is not of the moment of the call");
  assertEquals(await world.settle(copy.verify()), []);
  await world.settle(copy.close());
}

for (const subject of Object.values(ENGINES)) {
  Deno.test(`${subject.name}: a copy has exactly the changes from before the call`, () =>
    copyAfterLaterWrites(subject));

  Deno.test(`${subject.name}: a copy that is never started leaves nothing, and lets a compaction end`, async () => {
    const world = simulatedWorld(1);
    const place = world.place();
    const engine = await world.settle(subject.open(place));
    await world.settle(writeRound(engine, 1));
    const start = Promise.withResolvers<void>();
    const refused = assertRejects(() => engine.copyTo("copy", () => {}, start.promise), Error, "not needed");
    await world.settle(writeRound(engine, 2));
    const compacted = engine.compact();
    await world.runFor(1_000);
    start.reject(new Error("not needed"));
    await world.settle(Promise.all([refused, compacted]));
    assertEquals(place.disk.exists("copy"), false);
    await world.settle(engine.close());
  });
}

testWithSubstitutes("planted bug is caught: lsm pins its tables late", async () => {
  substitute(wholeStore, (original) => ({ copyTree: copyWithLateTables(original.copyTree) }));
  await assertRejects(() => copyAfterLaterWrites(ENGINES.lsm), Error, "not of the moment of the call");
});
