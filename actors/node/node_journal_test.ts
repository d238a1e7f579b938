import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals, assertNotEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { EngineError } from "../../storage/engine/engine.ts";
import { openJournal } from "../../storage/journal/journal.ts";
import {
  type MetadataEntry,
  type NodeJournal,
  type NodeJournalOptions,
  openNodeJournal,
} from "./node_journal.ts";
import { formatExample } from "../../storage/testing/format_example.ts";
import { type SimulatedWorld, simulatedWorld } from "../../storage/testing/worlds.ts";

const BYTES = new Uint8Array(16).fill(7);

function open(world: SimulatedWorld): Promise<NodeJournal> {
  return world.settle(openNodeJournal(world.place()));
}

Deno.test("node journal: after crashes, it still has the node's id and all entries, and has counted each start", async () => {
  const world = simulatedWorld(1);
  const first = await open(world);
  assertEquals(first.identity.length, 32);
  assertEquals([first.startNumber, first.get("ring")], [1, null]);
  await world.settle(first.set("ring", Uint8Array.of(1)));
  await world.settle(first.set("ring", Uint8Array.of(2, 3)));
  for (let startNumber = 2; startNumber < 8; startNumber++) {
    if (startNumber % 2) world.crash();
    else world.kill();
    const node = await open(world);
    assertEquals([node.identity, node.startNumber], [first.identity, startNumber]);
    assertEquals(node.get("ring"), Uint8Array.of(2, 3));
  }
  const other = await open(simulatedWorld(2));
  assertNotEquals(other.identity, first.identity);
});

Deno.test("node journal: no two starts get the same number, even if a crash interrupts the process at any write to the disk", async () => {
  for (let at = 1; at < 60; at++) {
    const world = simulatedWorld(at);
    const seen: number[] = [];
    const live = async () => {
      const node = await openNodeJournal(world.place());
      seen.push(node.startNumber);
      await node.set("x", Uint8Array.of(node.startNumber));
      await node.close();
    };
    world.crashAt(at);
    for (let startNumber = 0; startNumber < 4; startNumber++) {
      await world.survives(live());
      if (startNumber === 2) world.crashAt(1 + at % 7);
    }
    await world.settle(live());
    assertEquals(seen, [...new Set(seen)], `crash at ${at}`);
    assertEquals(seen, seen.toSorted((a, b) => a - b));
  }
});

const FIRST = "data/store/0000000001.seg";
/** The first start continues in this segment, once it has marked the journal. */
const MARKED = "data/store/0000000002.seg";

/** The disk of a node that has started twice. The second start set the entry `ring` to 2 and was closed in order. */
async function twoStarts(): Promise<SimulatedWorld> {
  const world = simulatedWorld(1);
  const first = await open(world);
  await world.settle(first.set("ring", Uint8Array.of(1)));
  world.kill();
  const second = await open(world);
  await world.settle(second.set("ring", Uint8Array.of(2)));
  await world.settle(second.close());
  world.kill();
  return world;
}

function openWith(world: SimulatedWorld, options: Partial<NodeJournalOptions>): Promise<NodeJournal> {
  return world.settle(openNodeJournal({ ...world.place(), ...options }));
}

Deno.test("FAULTS 41: after damage in one place, the journal still has the node's id, and records that entries may be lost", async () => {
  const whole = await twoStarts();
  const bytes = whole.disk.snapshot().get(MARKED)!;
  const { identity } = await open(whole);
  const doubts: readonly MetadataEntry[] = [["in-doubt", BYTES], ["ring", Uint8Array.of(0)]];
  for (let at = 64; at < bytes.length - 16; at++) {
    const world = await twoStarts();
    world.disk.flipBit(MARKED, at);
    const node = await openWith(world, { doubts });
    assertEquals(node.identity, identity);
    if (node.damageAtOpen.length === 0) continue; // the bit was in padding
    assertEquals(node.damageAtOpen.map(({ kind }) => kind), ["corrupt"]);
    await world.settle(node.close());
    world.crash();
    const later = await open(world);
    assertEquals([later.get("in-doubt"), later.get("ring")], [BYTES, Uint8Array.of(0)], `byte ${at}`);
  }
});

Deno.test("FAULTS 41: a node's journal that has lost the node's id or a required entry (the ring) does not open, and no file changes", async () => {
  for (const [flips, vital, lost] of [[[9, 41], [], "identity"], [[132], ["ring"], "ring"]] as const) {
    const world = simulatedWorld(1);
    await world.settle((await open(world)).close());
    world.kill();
    const whole = world.disk.snapshot();
    for (const path of [FIRST, MARKED]) for (const at of flips) world.disk.flipBit(path, at);
    const before = world.disk.checksum();
    const error = await assertRejects(
      () => openWith(world, { vital }),
      EngineError,
      `lost the node's ${lost}`,
    );
    assertEquals([error.code, world.disk.checksum()], ["corrupt", before]);
    world.kill();
    world.disk.restore(whole); // from a backup
    assertEquals((await openWith(world, { vital })).startNumber, 2);
  }
});

Deno.test("node journal: when told of an earlier process start that it has no record of, it saves that start's id and numbers the current start higher", async () => {
  const world = simulatedWorld(1);
  const node = await open(world);
  const { bootId } = node;
  await world.settle(node.outlive({ startNumber: 7, bootId: "f".repeat(16) }));
  assertEquals(node.startNumber, 8);
  await world.settle(node.outlive({ startNumber: 3, bootId: "e".repeat(16) }));
  assertEquals([node.startNumber, node.bootId], [8, bootId]);
  assertEquals(node.pastBootIds, ["e".repeat(16), "f".repeat(16)]);
  world.crash();
  const next = await open(world);
  assertEquals([next.startNumber, next.pastBootIds], [9, [bootId, ...node.pastBootIds]]);
  assert(next.bootId !== bootId);
});

Deno.test("node journal: concurrent updates of the restart counter all take effect, and survive a crash", async () => {
  const world = simulatedWorld(1);
  const node = await open(world);
  const [a, b] = ["e".repeat(16), "f".repeat(16)];
  const starts = [
    { startNumber: 7, bootId: a },
    { startNumber: 3, bootId: b },
    { startNumber: 3, bootId: b },
  ];
  await world.settle(Promise.all(starts.map((start) => node.outlive(start))));
  assertEquals([node.startNumber, node.pastBootIds], [8, [b, a]]);
  world.crash();
  assertEquals((await open(world)).startNumber, 9);
});

Deno.test("node journal: it remembers the ids of the last 199 process starts", async () => {
  const world = simulatedWorld(1);
  const seen: string[] = [];
  for (let startNumber = 0; startNumber < 210; startNumber++) {
    const node = await open(world);
    assertEquals(node.pastBootIds, seen.slice(0, 199));
    seen.unshift(node.bootId);
    world.kill();
  }
});

Deno.test("node journal: forgetReplaced() erases the old values of overwritten entries from the journal's files", async () => {
  const world = simulatedWorld(1);
  const node = await open(world);
  const [old, young] = [new Uint8Array(40).fill(111), new Uint8Array(40).fill(222)];
  await world.settle(node.set("ring", old));
  await world.settle(node.set("ring", young));
  await world.settle(node.forgetReplaced());
  const files = [...world.disk.snapshot()].filter(([path]) => path.endsWith(".seg"));
  const holds = (bytes: Uint8Array) =>
    files.some(([, file]) => String.fromCharCode(...file!).includes(String.fromCharCode(...bytes)));
  assertEquals([files.length, holds(old), holds(young)], [1, false, true]);
  world.crash();
  assertEquals((await open(world)).get("ring"), young);
});

Deno.test("node journal: it is rewritten when it has grown too long, and keeps every entry", async () => {
  const world = simulatedWorld(1);
  let node = await open(world);
  const large = new Uint8Array(60_000);
  await world.settle(node.set("old", Uint8Array.of(42)));
  for (let n = 0; n < 60; n++) await world.settle(node.set("ring", large.with(0, n)));
  await world.runFor(1000);
  assert(world.usedBytes() < 2 << 20, `${world.usedBytes()} bytes`);
  world.crash();
  node = await open(world);
  assertEquals(node.get("old"), Uint8Array.of(42));
  assertEquals(node.get("ring"), large.with(0, 59));
  await world.settle(node.close());
});

Deno.test("FAULTS 41: a journal without any record is refused as damaged, not opened as new (seed 927850872)", async () => {
  const world = simulatedWorld(1);
  const node = await open(world);
  for (let n = 0; n < 60; n++) await world.settle(node.set("ring", new Uint8Array(60_000).fill(n)));
  await world.runFor(1000);
  world.kill();
  const disk = world.disk.snapshot();
  const [path, bytes] = [...disk].filter(([path]) => path.endsWith(".seg")).at(-1)!;
  assert(!path.endsWith("1.seg"), path);
  world.disk.restore(new Map([...disk, [path, bytes!.slice(0, 80)]])); // keep its header and a torn record
  await assertRejects(() => openWith(world, {}), EngineError, "lost the node's identity");
});

Deno.test("node journal: a crash while the journal is rewritten loses no entry", async () => {
  for (let at = 20; at < 90; at++) {
    const world = simulatedWorld(at);
    let acknowledged = -1;
    const live = async () => {
      const node = await openNodeJournal(world.place());
      await node.set("old", Uint8Array.of(42));
      for (let n = 0; n < 25; n++) {
        await node.set("ring", new Uint8Array(60_000).with(0, n));
        acknowledged = n;
      }
    };
    world.crashAt(at);
    await world.survives(live());
    world.crash();
    const node = await open(world);
    if (acknowledged < 0) continue;
    assertEquals(node.get("old"), Uint8Array.of(42));
    const ring = node.get("ring")![0]!;
    assert(ring === acknowledged || ring === acknowledged + 1, `${ring} after ${acknowledged}`);
  }
});

Deno.test("node journal: it refuses reserved names, a second process, and writes after it was closed", async () => {
  const world = simulatedWorld(1);
  const node = await open(world);
  await assertRejects(() => node.set("identity", BYTES), RangeError);
  await assertRejects(() => open(world), EngineError, "another process has locked this file");
  await world.settle(node.close());
  const error = await assertRejects(() => node.set("ring", BYTES), EngineError);
  assertEquals(error.code, "closed");
});

Deno.test("node journal: after a failed sync, it refuses all writes", async () => {
  const world = simulatedWorld(1);
  const node = await open(world);
  world.faults.syncErrorRate = 1;
  assertEquals(
    (await assertRejects(() => world.settle(node.set("ring", BYTES)), EngineError)).code,
    "poisoned",
  );
  world.faults.syncErrorRate = 0;
  assertEquals(
    (await assertRejects(() => world.settle(node.set("ring", BYTES)), EngineError)).code,
    "poisoned",
  );
  assert(node.refusing?.startsWith("poisoned"));
});

Deno.test("node journal: get returns a new value once it is durable, and the old one if the sync fails", async () => {
  const [old, young] = [Uint8Array.of(1), Uint8Array.of(2)];
  const world = simulatedWorld(1);
  const node = await open(world);
  const first = node.set("ring", old);
  assertEquals(node.get("ring"), null);
  await world.settle(first);
  assertEquals(node.get("ring"), old);
  world.faults.syncErrorRate = 1;
  await assertRejects(() => world.settle(node.set("ring", young)), EngineError);
  assertEquals(node.get("ring"), old);
});

Deno.test("node journal: an entry that did not fit on a full disk is written with the next entry, or after a restart", async () => {
  for (const settled of [false, true]) {
    const world = simulatedWorld(1);
    const node = await open(world);
    await world.settle(node.set("ring", Uint8Array.of(1)));
    world.faults.capacityBytes = 0;
    const error = await assertRejects(() => world.settle(node.set("ring", Uint8Array.of(2))), EngineError);
    assertEquals(error.code, "full");
    await assertRejects(() => node.set("ring", Uint8Array.of(3)), EngineError, "full"); // refused at once
    assertEquals(node.get("ring"), Uint8Array.of(1));
    world.faults.capacityBytes = Infinity;
    await world.runFor(2 * LIMITS.fullProbeMs);
    assertEquals([node.refusing, node.get("ring")], [null, Uint8Array.of(1)]);
    if (settled) {
      await world.settle(node.set("other", Uint8Array.of(4)));
      assertEquals(node.get("ring"), Uint8Array.of(2));
    }
    world.crash();
    assertEquals((await open(world)).get("ring"), Uint8Array.of(2));
  }
});

Deno.test("node journal: a rewrite does not undo writes that are pending when it begins", async () => {
  const world = simulatedWorld(1);
  const node = await open(world);
  const large = new Uint8Array(200_000);
  await world.settle(node.set("old", Uint8Array.of(1)));
  for (let n = 0; n < 6; n++) await world.settle(node.set("ring", large.with(0, n)));
  // The second write makes the journal long enough for a rewrite, which begins before both writes are durable.
  const begun = [node.set("old", Uint8Array.of(2)), node.set("ring", large.with(0, 6))];
  await world.settle(Promise.all(begun));
  await world.runFor(1000);
  assert(world.usedBytes() < 1 << 20, "it was rewritten");
  world.crash();
  const next = await open(world);
  assertEquals([next.get("old"), next.get("ring")], [Uint8Array.of(2), large.with(0, 6)]);
});

Deno.test("node journal: the example in FORMAT.md is read as documented", async () => {
  const bytes = formatExample("metadata");
  const world = simulatedWorld(1);
  const journal = await world.settle(openJournal({ ...world.place(), sync: "always" }, () => true));
  journal.append(1, [bytes]);
  await world.settle(journal.close());
  const node = await open(world);
  assertEquals([node.identity, node.startNumber], ["00112233445566778899aabbccddeeff", 2]);
});
