/**
 * An outage must add no work for the surviving nodes. Three nodes with small stores and slow disks take a steady load,
 * and the two that stay up must write no more to their disks, and fail no more calls, than with all three up.
 */

import type { EngineOpener } from "../../../actors/node/stores.ts";
import { diskWith, fileWith } from "../../../storage/env/wrapped_disk.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, others } from "../helpers/stage.ts";

const SURVIVORS = [0, 1];
const KIB = 1024;
const SIZES = {
  memtableBytes: 256 * KIB,
  waitingBytes: 1024 * KIB,
  segmentBytes: 256 * KIB,
  tableBytes: 512 * KIB,
  levelBytes: 4096 * KIB,
  compressFrom: Infinity,
};
const VALUE = "v".repeat(10 * KIB);
const WRITES = 1_200;
const WRITES_PER_S = 30;

interface Load {
  /** The rate of the written values, as a share of the disk's speed. */
  readonly diskShare: number;
  readonly keys: number;
}

/** Returns the bytes that each survivor writes to its disk, the number of failed writes, and their p90 latency. */
async function measure({ diskShare, keys }: Load, isOneDown: boolean) {
  const writtenBytes = [0, 0, 0];
  const openCounted = (index: number): EngineOpener => (name, options) => {
    const disk = diskWith(options.disk, {
      open(...how) {
        const file = options.disk.open(...how);
        const write = (bytes: Uint8Array, position: number) => {
          writtenBytes[index]! += bytes.length;
          return file.write(bytes, position);
        };
        return fileWith(file, { write });
      },
    });
    return openEngine(name, { ...options, ...SIZES, disk });
  };
  const latenciesMs: number[] = [];
  const internals = (index: number) => ({ openEngine: openCounted(index) });
  await onStage({ nodes: 3, internals }, async ({ cluster, world, sleep }) => {
    for (const index of others(3)) {
      world.disk(nodeName(index)).faults.writeBytesPerS = WRITES_PER_S * VALUE.length / diskShare;
    }
    if (isOneDown) await cluster.kill(2);
    const clients = await Promise.all(SURVIVORS.map((index) => cluster.connect({ to: [index] })));
    const writes: Promise<unknown>[] = [];
    for (let n = 0; n < WRITES; n++) {
      const begunMs = world.now();
      const written = clients[n % 2]!.set(`k${n % keys}`, VALUE);
      writes.push(written.then(() => latenciesMs.push(world.now() - begunMs), () => {}));
      await sleep(1_000 / WRITES_PER_S);
    }
    await Promise.all(writes);
    await sleep(30_000); // lets flushes and compactions finish
  });
  const p90Ms = latenciesMs.sort((a, b) => a - b)[Math.floor(0.9 * latenciesMs.length)]!;
  return { writtenBytes, failed: WRITES - latenciesMs.length, p90Ms };
}

const LOADS: readonly Load[] = [
  { diskShare: 0.01, keys: WRITES },
  { diskShare: 0.15, keys: WRITES },
  { diskShare: 0.17, keys: WRITES },
  { diskShare: 0.01, keys: 41 },
  { diskShare: 0.3, keys: 41 },
];

for (const load of LOADS) {
  Deno.test(`with one of three nodes down, writes to ${load.keys} keys at ${100 * load.diskShare}% of the disks' speed cost the others no more`, async () => {
    const healthy = await measure(load, false);
    const outage = await measure(load, true);
    assertEquals([healthy.failed, outage.failed], [0, 0]);
    assert(outage.p90Ms <= 2 * healthy.p90Ms, `the p90 rises from ${healthy.p90Ms} to ${outage.p90Ms} ms`);
    for (const index of SURVIVORS) {
      const factor = outage.writtenBytes[index]! / healthy.writtenBytes[index]!;
      assert(factor <= 1.05, `node ${index} writes ${factor} times as many bytes`);
    }
  });
}
