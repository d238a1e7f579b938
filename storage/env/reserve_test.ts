/**
 * Tests of the reserved disk space, on a simulated disk that becomes full.
 *
 * @module
 */

import { withMethod } from "../testing/with_method.ts";
import { type Disk, DiskError } from "./environment.ts";
import { assert, assertEquals, assertThrows } from "../util/testing/assert.ts";
import { Simulation } from "./simulated/simulation.ts";
import { Reserve, reserveDisk } from "./reserve.ts";

const NODE = "n1";
const KIB = 1024;
const MIB = 1024 * KIB;
const LATER_MS = 10_500;

function machine() {
  const simulation = new Simulation({ seed: 1 });
  const environment = simulation.environment(NODE);
  environment.disk.makeDirectory("data");
  const disk = simulation.disk(NODE);
  const room = (bytes: number) => disk.faults.capacityBytes = disk.usedBytes + bytes;
  return { simulation, environment, disk, room };
}

/** A machine whose disk holds other data, so that the disk does not count as small. `disk.usedBytes` leaves it out. */
function largeMachine() {
  const made = machine();
  const otherBytes = write(made.environment.disk, "other", 8 * MIB);
  const disk = {
    get usedBytes() {
      return made.disk.usedBytes - otherBytes;
    },
  };
  return { ...made, disk };
}

function diskOf(reserve: Reserve, { disk }: { readonly disk: Disk }): Disk {
  return reserveDisk(disk, reserve);
}

/** Write this many bytes to a file. Returns how many of them there was space for. */
function write(disk: Disk, path: string, sizeBytes: number): number {
  using file = disk.open(path, { write: true, create: true });
  try {
    file.write(new Uint8Array(sizeBytes), 0);
    return sizeBytes;
  } catch (error) {
    assert(error instanceof DiskError && error.code === "no-space");
    return file.size();
  }
}

Deno.test("reserve: disk space is reserved in chunks, and a restarted node keeps the existing reserve instead of adding another", async () => {
  const { simulation, environment, disk } = machine();
  const reserve = new Reserve(environment, "data", 3 * MIB);
  assertEquals(reserve.keptBytes, 0);
  reserve.keep(reserve.environment.clock);
  await simulation.runFor(30);
  assertEquals([reserve.keptBytes, disk.usedBytes], [0, 2 * MIB]);
  await simulation.runFor(100);
  assertEquals([reserve.keptBytes, disk.usedBytes], [3 * MIB, 3 * MIB]);
  simulation.killNode(NODE);
  const again = new Reserve(simulation.environment(NODE), "data", 3 * MIB);
  assertEquals(again.keptBytes, 3 * MIB);
  again.keep(again.environment.clock);
  await simulation.runFor(100);
  assertEquals(disk.usedBytes, 3 * MIB);
});

Deno.test("disk space reserve: if its configured size is 0, no disk space is reserved", async () => {
  const { simulation, environment, disk } = machine();
  const reserve = new Reserve(environment, "data", 0);
  reserve.keep(reserve.environment.clock);
  await simulation.runFor(LATER_MS);
  assertEquals([reserve.keptBytes, disk.usedBytes], [0, 0]);
  assertEquals(reserve.onFull(10), false);
});

Deno.test("reserve: if the disk has too little space, nothing is reserved, and a later attempt succeeds", async () => {
  const { simulation, environment, disk, room } = largeMachine();
  room(2 * MIB);
  const reserve = new Reserve(environment, "data", 3 * MIB);
  reserve.keep(reserve.environment.clock);
  await simulation.runFor(500);
  assertEquals([reserve.keptBytes, disk.usedBytes], [0, 0]);
  room(4 * MIB);
  await simulation.runFor(LATER_MS);
  assertEquals([reserve.keptBytes, disk.usedBytes], [3 * MIB, 3 * MIB]);
});

Deno.test("reserve: while the reserve of disk space is still incomplete, any write may use its space", async () => {
  const { simulation, environment, disk, room } = largeMachine();
  room(4 * MIB);
  const reserve = new Reserve(environment, "data", 4 * MIB);
  reserve.keep(reserve.environment.clock);
  await simulation.runFor(50);
  assertEquals(disk.usedBytes, 3 * MIB);
  assertEquals(write(diskOf(reserve, environment), "data/x.seg", 2 * MIB), 2 * MIB);
  assertEquals([reserve.keptBytes, disk.usedBytes], [0, 2 * MIB]);
});

Deno.test("reserve: on a full disk, the node's own writes may use the reserved space, but writes of clients may not", async () => {
  const { simulation, environment, disk, room } = machine();
  const reserve = new Reserve(environment, "data", MIB);
  reserve.keep(reserve.environment.clock);
  await simulation.runFor(100);
  room(0);
  const own = diskOf(reserve, environment);
  assertEquals(reserve.admit(100, () => "value"), false);
  assertEquals(reserve.keptBytes, MIB);
  assertEquals(write(own, "data/table", 100), 100);
  assertEquals(reserve.keptBytes, MIB - 4 * KIB);
  assertEquals(write(own, "data/more.seg", 100 * KIB), 100 * KIB);
  assert(reserve.keptBytes >= MIB - 108 * KIB);
  assertEquals(write(own, "data/all", 2 * MIB) > 900 * KIB, true);
  assertEquals([reserve.keptBytes, disk.usedBytes], [0, disk.faults.capacityBytes]);
  const last = own.open("data/table", { write: true });
  assertThrows(() => last.write(new Uint8Array(9), 200), DiskError, "no space");
});

Deno.test("reserve: after writes have used reserved disk space, the reserve grows back as soon as the disk has room", async () => {
  const { simulation, environment, disk, room } = machine();
  const reserve = new Reserve(environment, "data", MIB);
  reserve.keep(reserve.environment.clock);
  await simulation.runFor(100);
  room(0);
  assertEquals(write(diskOf(reserve, environment), "data/own", 10_000), 10_000);
  const left = reserve.keptBytes;
  await simulation.runFor(LATER_MS);
  assertEquals([reserve.keptBytes, disk.usedBytes], [left + 2_288, disk.faults.capacityBytes]);
  diskOf(reserve, environment).remove("data/own");
  assertEquals([reserve.keptBytes, disk.usedBytes], [MIB, MIB]);
  write(environment.disk, "data/other", 100);
  write(diskOf(reserve, environment), "data/own", 10_000);
  disk.faults.capacityBytes = Infinity;
  await simulation.runFor(2 * LATER_MS);
  assertEquals(reserve.keptBytes, MIB);
  reserve.stop();
});

Deno.test("disk space reserve: on a read-only disk or in a missing directory, nothing is reserved, and no error is thrown", async () => {
  const { simulation, environment, disk } = machine();
  disk.faults.readOnly = true;
  const reserve = new Reserve(environment, "data", MIB);
  reserve.keep(reserve.environment.clock);
  await simulation.runFor(LATER_MS);
  assertEquals([reserve.keptBytes, reserve.onFull(1)], [0, false]);
  const elsewhere = new Reserve(environment, "none", MIB);
  elsewhere.keep(elsewhere.environment.clock);
  await simulation.runFor(LATER_MS);
  assertEquals(elsewhere.keptBytes, 0);
  elsewhere.stop();
});

async function madeReserve(sizeBytes: number) {
  const made = machine();
  const reserve = new Reserve(made.environment, "data", sizeBytes);
  reserve.keep(reserve.environment.clock);
  await made.simulation.runFor(100);
  return { ...made, reserve };
}

Deno.test("reserve: a refill counts the space that its failed write has taken, and can free it again", async () => {
  const { reserve, room, environment } = await madeReserve(2 * MIB);
  room(0);
  const disk = diskOf(reserve, environment);
  assertEquals([write(disk, "data/all", 2 * MIB), reserve.keptBytes], [2 * MIB, 0]);
  room(600 * KIB);
  reserve.refill();
  assertEquals([reserve.keptBytes, reserve.spareBytes], [600 * KIB, 600 * KIB]);
  assertEquals(write(disk, "data/deletes.seg", 500 * KIB), 500 * KIB);
});

Deno.test("reserve: a write that fits in part takes only the rest of its space from the reserve", async () => {
  const { reserve, room, environment } = await madeReserve(MIB);
  room(600 * KIB);
  assertEquals(write(diskOf(reserve, environment), "data/table", 700 * KIB), 700 * KIB);
  assertEquals(reserve.keptBytes, MIB - 100 * KIB);
});

Deno.test("reserve: a new reserve file whose first chunk does not fit gives the last free space back", async () => {
  const { simulation, environment, room } = largeMachine();
  room(600 * KIB);
  new Reserve(environment, "data", 3 * MIB).keep(environment.clock);
  await simulation.runFor(100);
  assertEquals([environment.disk.list("data"), environment.disk.space("data")!.freeBytes], [[], 600 * KIB]);
});

Deno.test("reserve: values that are admitted at the same time must fit beside the reserve together", async () => {
  const { reserve, room } = await madeReserve(MIB);
  room(300 * KIB);
  assertEquals([1, 2, 3].map(() => reserve.admit(100 * KIB, () => "value")), [true, true, false]);
  assert(reserve.refusal?.startsWith("full: "));
  reserve.release(100 * KIB); // this write has failed
  assertEquals(reserve.refusal, null);
});

Deno.test("reserve: a store uses the reserve for its own files, but not for a backup", async () => {
  const { reserve, room, environment } = await madeReserve(MIB);
  room(0);
  const disk = reserveDisk(environment.disk, reserve, "data/lsm");
  assertEquals([write(disk, "data/snapshot", 100), write(disk, "data/lsm", 100)], [0, 100]);
});

Deno.test("reserve: deletes may use a quarter of the reserve, and more when that space has come back", async () => {
  const { reserve, room, environment } = await madeReserve(MIB);
  room(0);
  const disk = diskOf(reserve, environment);
  assert(reserve.admit(256 * KIB, () => "delete"));
  write(disk, "data/deletes.seg", 256 * KIB);
  reserve.release(256 * KIB);
  assertEquals(reserve.admit(100, () => "delete"), false);
  disk.remove("data/deletes.seg");
  assertEquals([reserve.admit(100, () => "value"), reserve.admit(100, () => "delete")], [false, true]);
});

Deno.test("reserve: values leave the space of a reserve that is not made yet, which is half of a small disk", () => {
  const { environment, room } = machine();
  room(4 * MIB);
  const reserve = new Reserve(environment, "data", 72 * MIB);
  assertEquals([reserve.admit(2 * MIB, () => "value"), reserve.admit(MIB, () => "value")], [false, true]);
});

Deno.test("reserve: if the free space is unknown, values are refused while a part of the reserve is used", async () => {
  const { simulation, environment, room } = machine();
  const disk = withMethod(environment.disk, "space", () => null);
  const reserve = new Reserve({ ...environment, disk }, "data", MIB);
  reserve.keep(reserve.environment.clock);
  await simulation.runFor(100);
  room(0);
  write(reserveDisk(disk, reserve), "data/all", MIB);
  assertEquals([reserve.admit(100, () => "value"), reserve.admit(100, () => "delete")], [false, true]);
  reserveDisk(disk, reserve).remove("data/all");
  assertEquals([reserve.admit(100, () => "value"), reserve.keptBytes], [true, MIB]);
});

Deno.test("reserve: a flood of writes on a full disk does not measure the free space for each of them", async () => {
  const { simulation, environment, room } = machine();
  let measurements = 0;
  const disk = withMethod(environment.disk, "space", (directory: string) => {
    measurements++;
    return environment.disk.space(directory);
  });
  const reserve = new Reserve({ ...environment, disk }, "data", MIB);
  reserve.keep(reserve.environment.clock);
  await simulation.runFor(100);
  room(0);
  measurements = 0;
  for (let i = 0; i < 1_000; i++) {
    assert(!reserve.admit(100, () => "value") && reserve.refusal !== null);
    assert(reserve.admit(100, () => "delete"));
  }
  assert(measurements < 10, `${measurements} measurements`);
  room(MIB);
  await simulation.runFor(100);
  assert(reserve.admit(100, () => "value"));
});

Deno.test("reserve: its file is durable, although a disk syncs only files that are open for writing", async () => {
  const { simulation, environment, disk } = machine();
  await simulation.complete(environment.disk.syncDirectory("."));
  new Reserve(environment, "data", KIB).keep(environment.clock);
  await simulation.runFor(1_000);
  assertEquals([...disk.durableFiles("data")].map(([, bytes]) => bytes.length), [KIB]);
});

Deno.test("reserve: tombstones can be removed when deletes have used their share, but leave room for compaction", async () => {
  const { simulation, environment, room } = machine();
  const reserve = new Reserve(environment, "data", MIB);
  reserve.keep(environment.clock);
  await simulation.runFor(100);
  room(0);
  const admitted = (effect: "delete" | "removal") =>
    Array.from({ length: 1_024 }).filter(() => reserve.admit(KIB, () => effect)).length;
  assertEquals([admitted("delete"), admitted("removal")], [256, 85]);
});

Deno.test("reserve: it refills when a removal in the background has freed the space, not when the name is gone", async () => {
  const { simulation, environment, room } = largeMachine();
  const reserve = new Reserve(environment, "data", MIB);
  reserve.keep(environment.clock);
  await simulation.runFor(100);
  room(0);
  const disk = diskOf(reserve, environment);
  write(disk, "data/table", MIB);
  simulation.disk(NODE).faults.removeMs = 40;
  const removed = disk.removeInBackground("data/table");
  await simulation.runFor(30);
  assertEquals([disk.exists("data/table"), disk.space("data")!.freeBytes, reserve.keptBytes], [false, 0, 0]);
  await simulation.complete(removed);
  assertEquals(reserve.keptBytes, MIB);
});

/** A disk on which freed blocks help only after `owedBytes`, as on an ext4 that root has filled. Counts its writes. */
async function overfilled(reserveBytes: number, owedBytes: number) {
  const made = await madeReserve(reserveBytes);
  await made.simulation.runFor(2_000);
  assertEquals(made.reserve.keptBytes, reserveBytes);
  made.room(-owedBytes);
  const counts = { writes: 0 };
  made.disk.beforeEach = (operation) => {
    if (operation === "write") counts.writes++;
  };
  return { ...made, counts, own: diskOf(made.reserve, made.environment) };
}

Deno.test("reserve: if freed blocks help late or never, a write makes few attempts, and frees at most twice its need", async () => {
  for (const reserveBytes of [64 * KIB, MIB, 8 * MIB]) {
    for (const sizeBytes of [1, 4 * KIB, 4 * KIB + 1, 20 * KIB]) {
      const lastHelpingBytes = reserveBytes - sizeBytes;
      for (const owedBytes of [0, reserveBytes / 8, lastHelpingBytes, lastHelpingBytes + 1, reserveBytes]) {
        const { reserve, own, counts } = await overfilled(reserveBytes, owedBytes);
        const label = `${sizeBytes} bytes, ${owedBytes} of ${reserveBytes} owed`;
        const isWritten = write(own, "data/log", sizeBytes) === sizeBytes;
        assertEquals(isWritten, owedBytes <= lastHelpingBytes, label);
        assert(counts.writes <= 16, `${label}: ${counts.writes} attempts`);
        assert(reserveBytes - reserve.keptBytes <= 2 * (owedBytes + sizeBytes + 4 * KIB), label);
      }
    }
  }
});

Deno.test("reserve: a flood of calls tries to refill it twice a second, and finds new space as soon", async () => {
  const { simulation, reserve, own, counts, room } = await overfilled(MIB, MIB);
  write(own, "data/log", 100);
  counts.writes = 0;
  for (let ms = 0; ms < 2_000; ms++) {
    assert(reserve.needsSpace);
    if (reserve.admit(100, () => "delete")) reserve.release(100);
    await simulation.runFor(1);
  }
  assertEquals(counts.writes, 4);
  room(2 * MIB);
  await simulation.runFor(500);
  assertEquals([reserve.refusal, reserve.keptBytes], [null, MIB]);
});

Deno.test("reserve: intents leave room for other rewrites, and those for finishes and deletes", async () => {
  for (const last of ["finish", "delete"] as const) {
    const { reserve, room } = await madeReserve(MIB);
    room(0);
    const admittedKib = (["intent", "rewrite", "tombstone", last] as const).map((effect) =>
      Array.from({ length: 1_024 }).filter(() => reserve.admit(KIB, () => effect)).length
    );
    assertEquals(admittedKib, [32, 96, 32, 96], last);
  }
});

Deno.test("reserve: an intent is admitted only if the finishes of all intents have room", async () => {
  const { reserve, room } = await madeReserve(MIB);
  room(350 * KIB);
  assert(reserve.mayHold(100 * KIB));
  reserve.onHeld(200 * KIB);
  assertEquals(reserve.mayHold(100 * KIB), false);
  assert(reserve.refusal !== null);
  reserve.onHeld(-200 * KIB);
  assert(reserve.mayHold(100 * KIB));
});
