import { openEngine } from "../../storage/open.ts";
import { counted } from "../../storage/testing/counted.ts";
import { simulatedWorld } from "../../storage/testing/worlds.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { Records } from "./records.ts";

const ENGINES = [["memory", {}], ["bitcask", {}], ["lsm", {}], ["lsm", { compressFrom: 0 }]] as const;

for (const [name, options] of ENGINES) {
  Deno.test(`records: 640 reads with a low limit learn a record's size without reading it (${name} ${JSON.stringify(options)})`, async () => {
    const world = simulatedWorld(1);
    const place = world.place();
    const disk = counted(place.disk, /^$/);
    const engine = await world.settle(openEngine(name, { ...place, sync: "always", ...options }));
    const key = Uint8Array.of(1);
    const record = new Uint8Array(100_000).fill(7);
    await world.settle(engine.write([{ partition: 0, key, record }]));
    await world.settle(engine.compact());
    const records = new Records(engine, place.log, place.clock);
    const before = disk.readBytes;
    for (let n = 0; n < 640; n++) assertEquals(records.read(0, key, false, record.length - 1), record.length);
    assert(disk.readBytes - before < 640 * 600, `${disk.readBytes - before} bytes were read`);
    assert(name === "memory" || engine.get(0, key, 1024) === record.length, "the record was decompressed");
    assertEquals(records.read(0, key, false, record.length), record);
    assertEquals(records.read(0, Uint8Array.of(2), false, 0), null);
    await world.settle(engine.close());
  });
}
