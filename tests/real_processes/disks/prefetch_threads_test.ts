/**
 * Checks what disk prefetching assumes about Deno's thread pool: prefetches of one file run in parallel, and an fsync
 * completes even if all of them hang.
 */

import { PREFETCH_THREADS } from "../../../storage/env/slow_reads.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { Running, Scratch, until } from "../helpers/harness.ts";
import { buildSlowDisk, canSlowDisk } from "../helpers/slow_disk.ts";

const PROGRAM = `
  const { RealDisk } = await import("${import.meta.resolve("../../../storage/env/real/disk.ts")}");
  const disk = new RealDisk();
  const file = disk.open("1.sst", { write: true, create: true });
  file.write(new Uint8Array(100), 0);
  for (let position = 0; position < 100; position++) disk.prefetch("1.sst", new Uint8Array(1), position);
  await Deno.stdin.read(new Uint8Array(1));
  await file.sync();
  await disk.syncDirectory(".");
  console.log("synced");
`;

Deno.test("the prefetches of one real file run side by side, and a sync ends although they all hang", {
  ignore: !canSlowDisk(),
}, async () => {
  using scratch = new Scratch();
  using disk = await buildSlowDisk(1_000_000, "all");
  await using running = new Running({
    args: ["eval", PROGRAM],
    cwd: scratch.path,
    variables: disk.variables,
  });
  await until("the prefetches", () => disk.delayed().onOtherThreads >= PREFETCH_THREADS);
  await running.type("");
  await running.said(/synced/);
  assertEquals(disk.delayed(), { inPlace: 0, onOtherThreads: PREFETCH_THREADS });
});
