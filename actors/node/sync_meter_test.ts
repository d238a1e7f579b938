import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { SyncMeter } from "./sync_meter.ts";

Deno.test("sync meter: a long sync of a journal makes the disk slow until it ends, and that of a table does not", async () => {
  const world = new Simulation({ seed: 1 });
  const meter = new SyncMeter(world.environment("node"), "lock");
  Object.assign(world.disk("node").faults, { syncMinMs: 5_000, syncMaxMs: 5_000, syncErrorRate: 1 });
  for (const [path, isSlow] of [["0000000001.sst", false], ["0000000001.seg", true]] as const) {
    using file = meter.disk.open(path, { write: true, create: true });
    const ended = file.sync().catch(() => {});
    await world.runFor(2_000);
    assertEquals(meter.isSlow(), isSlow);
    await world.complete(ended);
    assertEquals(meter.isSlow(), false);
  }
  assertEquals(meter.status().durations.sumS, 5);
});

Deno.test("sync meter: five syncs of 400 ms in a row make the disk slow, until one is fast", async () => {
  const world = new Simulation({ seed: 1 });
  const meter = new SyncMeter(world.environment("node"), "lock");
  using file = meter.disk.open("0000000001.seg", { write: true, create: true });
  const verdicts = [];
  for (const ms of [400, 400, 400, 400, 400, 1]) {
    Object.assign(world.disk("node").faults, { syncMinMs: ms, syncMaxMs: ms });
    await world.complete(file.sync());
    verdicts.push(meter.isSlow());
  }
  assertEquals(verdicts, [false, false, false, false, true, false]);
});

Deno.test("sync meter: the fast probes that follow slow syncs of a journal do not hide them", async () => {
  const world = new Simulation({ seed: 1 });
  const meter = new SyncMeter(world.environment("node"), "lock");
  meter.disk.open("lock", { write: true, create: true }).close();
  using file = meter.disk.open("0000000001.seg", { write: true, create: true });
  meter.keep(meter.environment.clock);
  for (let n = 0; n < 5; n++) {
    Object.assign(world.disk("node").faults, { syncMinMs: 350, syncMaxMs: 350 });
    file.sync();
    Object.assign(world.disk("node").faults, { syncMinMs: 1, syncMaxMs: 1 });
    await world.runFor(360);
  }
  assertEquals([meter.isSlow(), meter.status().durations.counts.reduce((a, b) => a + b)], [true, 5 + 4]);
});

Deno.test("sync meter: a prefetch that hangs makes the disk slow, and a long queue of prefetches does not", async () => {
  const world = new Simulation({ seed: 1 });
  const meter = new SyncMeter(world.environment("node"), "lock");
  meter.disk.open("table", { write: true, create: true }).close();
  for (const [readMs, length, isSlow] of [[100, 600, false], [5_000, 1, true]] as const) {
    world.disk("node").readMs = readMs;
    const ended = Promise.all(
      Array.from({ length }, () => meter.disk.prefetch("table", new Uint8Array(1), 0)),
    );
    await world.runFor(2_000);
    assertEquals(meter.isSlow(), isSlow);
    await world.complete(ended);
    assertEquals(meter.isSlow(), false);
  }
});

Deno.test("sync meter: three slow prefetches in a row make the disk slow, but not if they overlap", async () => {
  for (
    const [readMs, rounds, isSlow] of [
      [250, 9, false],
      [350, 2, false],
      [350, 3, true],
      [900, 3, true],
    ] as const
  ) {
    const world = new Simulation({ seed: 1 });
    const meter = new SyncMeter(world.environment("node"), "lock");
    meter.disk.open("table", { write: true, create: true }).close();
    const prefetch = () => meter.disk.prefetch("table", new Uint8Array(1), 0);
    world.disk("node").readMs = readMs;
    for (let round = 0; round < rounds; round++) {
      await world.complete(Promise.all([1, 2, 3, 4].map(prefetch)));
    }
    assertEquals(meter.isSlow(), isSlow);
    await world.runFor(5_000);
    await world.complete(prefetch());
    assertEquals(meter.isSlow(), false, "the series has ended");
    world.disk("node").readMs = 1;
    await world.complete(prefetch());
    assertEquals(meter.isSlow(), false);
  }
});

Deno.test("sync meter: the probe finds an idle disk slow, although a disk syncs only files that are open for writing", async () => {
  const world = new Simulation({ seed: 1 });
  const meter = new SyncMeter(world.environment("node"), "lock");
  meter.disk.lock("lock");
  Object.assign(world.disk("node").faults, { syncMinMs: 60_000, syncMaxMs: 60_000 });
  meter.keep(meter.environment.clock);
  await world.runFor(20_000);
  assertEquals(meter.isSlow(), true);
});
