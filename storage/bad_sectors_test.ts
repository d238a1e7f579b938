/** Stores on a disk with a bad sector, and on a volume that fails. */

import { salvageOwner } from "./testing/salvage_owner.ts";
import * as badSectors from "./engine/bad_sectors.ts";
import { type Engine, EngineError, isDamage } from "./engine/engine.ts";
import { type EngineName, ENGINES } from "./engine/engines.ts";
import { type Disk, DiskError, PAGE_BYTES } from "./env/environment.ts";
import { RealDisk } from "./env/real/disk.ts";
import { readPiece } from "./env/slow_reads.ts";
import * as wrappedDisk from "./env/wrapped_disk.ts";
import { diskWith, fileWith } from "./env/wrapped_disk.ts";
import { RECORD_HEADER_BYTES } from "./journal/format.ts";
import { openEngine, openForInspection } from "./open.ts";
import { SimulatedWorld } from "./testing/worlds.ts";
import { assert, assertEquals, assertRejects, assertThrows } from "./util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "./util/testing/substitute.ts";

const KEYS = Array.from({ length: 50 }, (_, n) => n);
const SIZES = {
  memtableBytes: 12_000,
  segmentBytes: 16_000,
  cacheBytes: 0,
  level0Tables: 100,
  level0MaxTables: 200,
};
const ONE_LOG = { memtableBytes: 1 << 20, segmentBytes: 1 << 20 };
const recordOf = (n: number) => new Uint8Array(700).fill(n + 1);

function open(world: SimulatedWorld, name: EngineName, opener = openEngine): Promise<Engine> {
  return world.settle(opener(name, { ...world.place(), ...SIZES, sync: "always" }));
}

/** Returns a machine with a closed store, and the store's id. */
async function withData(name: EngineName) {
  const world = new SimulatedWorld(1);
  const store = await open(world, name);
  for (const n of KEYS) {
    await world.settle(store.write([{ partition: 1, key: Uint8Array.of(n), record: recordOf(n) }]));
  }
  await world.runFor(100);
  await world.settle(store.close());
  return { world, storeId: store.storeId };
}

/** Reads all keys. Returns the outcomes: `intact`, `missing`, or the code of an error. */
function readAll(store: Engine): Set<string> {
  return new Set(KEYS.map((n) => {
    try {
      const record = store.get(1, Uint8Array.of(n));
      if (record === null) return "missing";
      assertEquals(record.join(), recordOf(n).join());
      return "intact";
    } catch (error) {
      if (error instanceof EngineError) return error.code;
      throw error;
    }
  }));
}

/** Waits until the unreadable pages count as bad, and gives their records up. */
async function salvageBadSectors(world: SimulatedWorld, store: Engine): Promise<void> {
  while (readAll(store).has("io")) await world.runFor(12_000);
  await world.runFor(100);
  await world.settle(store.salvaging!.salvage(salvageOwner()));
}

for (const name of ENGINES) {
  Deno.test(`FAULTS 37: a bad sector in any page of any file is reported as damage, and no loss goes unnoticed (${name})`, async () => {
    const { world, storeId } = await withData(name);
    const files = world.disk.snapshot();
    const refused: string[] = [];
    for (const [path, bytes] of files) {
      for (let at = 0; at < (bytes?.length ?? 0); at += PAGE_BYTES) {
        world.kill();
        world.disk.restore(files);
        for (let i = 0; i < PAGE_BYTES; i += 512) world.disk.breakSector(path, at + i);
        const offline = await open(world, name, openForInspection).catch((error) => {
          assert(
            isDamage(error) && error.message.includes(path) && /move it away/.test(error.message),
            error,
          );
          refused.push(`${path} ${at}`);
        });
        if (!offline) continue;
        const damage = [...offline.damageAtOpen, ...await world.settle(offline.verify())];
        const isReported = damage.some((report) => report.path === path && report.kind !== "torn-tail");
        // These notes only repeat the names of other files, and every start writes them again.
        assertEquals(isReported, !/\/(range|newest)$/.test(path), `${path} ${at}`);
        await world.settle(offline.close());
        const store = await open(world, name);
        if (readAll(store).has("io")) await world.runFor(12_000);
        const outcomes = readAll(store);
        assert(outcomes.has("intact") && !outcomes.has("io"), `${path} ${at}`);
        assert(!outcomes.has("missing") || store.storeId !== storeId, `${path} ${at}`);
        await world.settle(store.close());
        const repaired = await open(world, name);
        if (repaired.salvaging) await salvageBadSectors(world, repaired);
        assert(readAll(repaired).isSubsetOf(new Set(["intact", "missing"])), `${path} ${at}`);
      }
    }
    // That page has both copies of the header.
    assertEquals(refused, name === "lsm" ? ["data/store/manifest/0000000001.seg 0"] : []);
  });
}

/** The last acknowledged record has zeros, as a torn one has. A power cut has taken the marker behind it. */
async function breakLastRecord(name: EngineName): Promise<void> {
  const world = new SimulatedWorld(1);
  const store = await open(world, name);
  await world.settle(store.write([{ partition: 1, key: Uint8Array.of(1), record: new Uint8Array(10_000) }]));
  await world.runFor(5_000);
  const [path, bytes] = [...world.disk.snapshot()].find(([path, bytes]) =>
    !path.includes("manifest") && bytes?.length
  )!;
  world.place().disk.open(path, { write: true }).truncate(bytes!.length - RECORD_HEADER_BYTES);
  world.kill();
  world.disk.breakSector(path, PAGE_BYTES);
  const offline = await open(world, name, openForInspection);
  await world.settle(offline.close());
  const reopened = await open(world, name);
  assert(reopened.storeId !== store.storeId, "the loss goes unnoticed");
  assertEquals(reopened.damageAtOpen.map(({ kind }) => kind), ["corrupt"]);
  assertEquals(offline.damageAtOpen, reopened.damageAtOpen);
}

Deno.test("an unreadable part of a log's last record is lost data, and not a torn tail", async () => {
  for (const name of ENGINES) await breakLastRecord(name);
});

testWithSubstitutes("planted bug: an unreadable part of a log is taken for its end", async () => {
  substitute(wrappedDisk, (original) => ({
    fileWith: (file, methods) => original.fileWith(file, { ...methods, hasBadPage: () => false }),
  }));
  await assertRejects(() => breakLastRecord("lsm"), Error, "the loss goes unnoticed");
});

Deno.test("a torn record is a torn tail, even if its value looks like a bad page", async () => {
  const records = [new TextEncoder().encode("BADSECTR".repeat(5_000)), new Uint8Array(40_000).fill(0xa5)];
  for (const name of ENGINES) {
    for (const record of records.flatMap((bytes) => KEYS.slice(0, 8).map((shift) => bytes.subarray(shift)))) {
      const world = new SimulatedWorld(1);
      const store = await open(world, name, (name, options) => openEngine(name, { ...options, ...ONE_LOG }));
      await world.settle(store.write([{ partition: 1, key: Uint8Array.of(1), record }]));
      world.kill();
      const [path, bytes] = [...world.disk.snapshot()].find(([, bytes]) => bytes && bytes.length > 30_000)!;
      world.place().disk.open(path, { write: true }).write(new Uint8Array(bytes!.length), 5 * PAGE_BYTES);
      const reopened = await open(world, name);
      assertEquals(new Set(reopened.damageAtOpen.map(({ kind }) => kind)), new Set(["torn-tail"]));
      assertEquals(reopened.storeId, store.storeId);
    }
  }
});

/** Opens stores on a disk on which the second page of `path` fails while `isAway`. Counts the failures that block. */
function withWeakPage(path: string) {
  const page = { isAway: false, blockingFailures: 0 };
  const fails = (other: string, { length }: Uint8Array, at: number) =>
    page.isAway && other === path && at < 2 * PAGE_BYTES && at + length > PAGE_BYTES;
  const error = new DiskError("io", path, "EIO");
  const weaken = (disk: Disk) =>
    diskWith(disk, {
      prefetch: (...args) => fails(...args) ? Promise.reject(error) : disk.prefetch(...args),
      open(other, how) {
        const file = disk.open(other, how);
        return fileWith(file, {
          read(into, at) {
            if (!fails(other, into, at)) return file.read(into, at);
            page.blockingFailures++;
            throw error;
          },
        });
      },
    });
  const opener: typeof openEngine = (name, options) =>
    openEngine(name, { ...options, disk: weaken(options.disk) });
  return { page, opener, weaken };
}

Deno.test("a copy of a file never reads its bad page on the event loop", async () => {
  const { world } = await withData("lsm");
  const path = "data/store/0000000001.sst", { page, weaken } = withWeakPage(path);
  const sectors = badSectors.watchSectors({ ...world.place(), disk: weaken(world.place().disk) }, "data");
  page.isAway = true;
  using file = sectors.disk.open(path);
  await world.settle(sectors.retry(() => readPiece(sectors.disk, file, new Uint8Array(file.size()), 0)));
  assertEquals(page.blockingFailures, 0);
});

for (const [name, file] of [["lsm", "0000000001.sst"], ["bitcask", "0000000001.seg"]] as const) {
  Deno.test(`a page that is away for 9 s again and again is never damage (${name})`, async () => {
    const { world } = await withData(name);
    const { page, opener } = withWeakPage(`data/store/${file}`);
    const store = await open(world, name, opener);
    for (let outages = 0; outages < 3; outages++) {
      page.isAway = true;
      for (let seconds = 0; seconds < 9; seconds += 3) {
        assertEquals(readAll(store), new Set(["intact", "io"]));
        await world.runFor(3_000);
      }
      page.isAway = false;
      await world.runFor(2_000);
      assertEquals([[...readAll(store)], store.whyFailing()], [["intact"], null]);
    }
  });

  Deno.test(`a page that has failed once is never read on the event loop again (${name})`, async () => {
    const { world } = await withData(name);
    const { page, opener } = withWeakPage(`data/store/${file}`);
    const store = await open(world, name, opener);
    page.isAway = true;
    for (let seconds = 0; seconds < 60; seconds++) {
      world.faults.exhaustedRate = seconds % 10 === 5 ? 1 : 0;
      readAll(store);
      await world.runFor(1_000);
    }
    assertEquals(readAll(store), new Set(["intact", "corrupt"]));
    await world.settle(store.verify());
    assertEquals(page.blockingFailures, 1);
  });

  Deno.test(`the test of a page does not block on it, and a bad page that recovers before the salvage is kept (${name})`, async () => {
    const { world } = await withData(name);
    const { page, opener } = withWeakPage(`data/store/${file}`);
    const store = await open(world, name, opener);
    page.isAway = true;
    readAll(store);
    await world.runFor(2_000);
    page.blockingFailures = 0;
    readAll(store);
    await world.runFor(9_000);
    assertEquals([readAll(store), page.blockingFailures], [new Set(["intact", "corrupt"]), 0]);
    page.isAway = false;
    await world.runFor(2_000);
    await world.settle(store.salvaging!.salvage(salvageOwner()));
    assertEquals([...readAll(store)], ["intact"]);
  });
}

Deno.test("a start waits for a page of its log that is away for 9 s, and loses nothing", async () => {
  for (const name of ENGINES) {
    const { world, storeId } = await withData(name);
    const writer = await open(world, name);
    await world.settle(
      writer.write([{ partition: 2, key: Uint8Array.of(1), record: new Uint8Array(5_000) }]),
    );
    world.kill();
    const logs = [...world.disk.snapshot().keys()].filter((path) => path.endsWith(".seg"));
    const { page, opener } = withWeakPage(logs.sort().at(-1)!);
    page.isAway = true;
    world.place().clock.after(9_000, () => page.isAway = false);
    const store = await open(world, name, opener);
    assert(page.blockingFailures > 0, name);
    assertEquals([store.storeId, store.damageAtOpen, [...readAll(store)]], [storeId, [], ["intact"]]);
  }
});

type Outage = (world: SimulatedWorld) => void;

const failingIf = (fails: (path: string, count: number) => boolean): Outage => (world) => {
  let count = 0;
  world.disk.beforeEach = (operation, path) => {
    if (/read|prefetch/.test(operation) && fails(path, count++)) throw new DiskError("io", path, "EIO");
  };
};

const BEHIND_CACHE: Outage = ({ faults }) => Object.assign(faults, { readErrorRate: 1, cachedShare: 0.85 });
const OUTAGES: readonly Outage[] = [
  BEHIND_CACHE,
  ...[1, 0.5, 0.1].map((rate): Outage => ({ faults }) => faults.readErrorRate = rate),
  ...[2, 9].map((every) => failingIf((_, count) => count % every === 0)),
  failingIf((_, count) => count % 100 < 50),
  failingIf((path) => /[13579]\./.test(path)), // one of two stripes
];

/** Reads, compacts and restarts during an outage of an hour. */
async function outlast(name: EngineName, outage: Outage): Promise<void> {
  const { world, storeId } = await withData(name);
  let store: Engine | void = await open(world, name);
  const ifIo = (error: EngineError) => assertEquals(error.code, "io");
  outage(world);
  for (let minutes = 0; minutes < 60; minutes += 6) {
    if (store) assert(readAll(store).isSubsetOf(new Set(["intact", "io"])), "the outage counts as damage");
    if (minutes === 30) await world.settle(store!.compact()).catch(ifIo);
    if (minutes >= 30) {
      world.kill();
      store = await open(world, name).catch(ifIo);
    }
    await world.runFor(6 * 60_000);
  }
  world.kill();
  world.faults.readErrorRate = 0;
  world.disk.beforeEach = null;
  store = await open(world, name);
  assertEquals([store.storeId, store.damageAtOpen, [...readAll(store)]], [storeId, [], ["intact"]]);
}

for (const name of ["lsm", "bitcask"] as const) {
  Deno.test(`FAULTS 37: a volume that fails all, some or only uncached reads for an hour loses nothing (${name})`, async () => {
    for (const outage of OUTAGES) await outlast(name, outage);
  });
}

testWithSubstitutes(
  "planted bug: the page cache vouches for the volume, so an outage is taken for damage",
  async () => {
    substitute(badSectors, (original) => ({
      watchSectors({ disk, ...rest }, root) {
        const cached = diskWith(disk, {
          open: (path, options) => disk.open(path, options?.direct ? {} : options),
        });
        return original.watchSectors({ ...rest, disk: cached }, root);
      },
    }));
    await assertRejects(() => outlast("lsm", BEHIND_CACHE), Error, "the outage counts as damage");
  },
);

Deno.test("a copy on another thread gets the filler for a bad sector, but a file without checksums never does", async () => {
  const { world } = await withData("lsm");
  const sectors = badSectors.watchSectors(world.place(), "data"), { disk } = sectors;
  const bytes = new Uint8Array(100_000);
  const [table, secret] = ["data/0000000099.sst", "data/secret"].map((path) => {
    const file = disk.open(path, { write: true, create: true });
    file.write(bytes, 0);
    world.disk.breakSector(path, 50_000);
    return file;
  });
  assertThrows(() => secret!.read(bytes, 0), DiskError);
  assertEquals(await world.settle(sectors.retry(() => readPiece(disk, table!, bytes, 0))), bytes.length);
  assertEquals(bytes.filter((byte) => byte !== 0).length, PAGE_BYTES);
});

Deno.test("the real disk reads whole and partial pages directly, but not for another device", {
  ignore: Deno.build.os !== "linux",
}, () => {
  const path = import.meta.filename!, disk = new RealDisk();
  const contents = Deno.readFileSync(path), page = new Uint8Array(PAGE_BYTES);
  using file = disk.open(path, { direct: { deviceOf: path } });
  for (let at = 0; at < contents.length; at += PAGE_BYTES) {
    assertEquals(page.slice(0, file.read(page, at)), contents.slice(at, at + PAGE_BYTES));
  }
  assertEquals(
    assertThrows(() => disk.open(path, { direct: { deviceOf: "/dev/null" } }), DiskError).code,
    "unsupported",
  );
});
