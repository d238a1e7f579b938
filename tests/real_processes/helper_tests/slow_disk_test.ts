/**
 * Tests the helper `tests/real_processes/helpers/slow_disk.ts`: it must delay and count the synchronous and
 * asynchronous reads of storage files, and leave other files alone.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { Running, Scratch } from "../helpers/harness.ts";
import { buildSlowDisk, canSlowDisk } from "../helpers/slow_disk.ts";

const READER = `
  import fs from "node:fs";
  for (const name of ["1.sst", "2.seg", "other"]) {
    fs.writeFileSync(name, "abcd");
    const [file, into] = [fs.openSync(name), Buffer.alloc(3)];
    fs.readSync(file, into, 0, 1, 3);
    for (const at of [1, 2]) await new Promise((done) => fs.read(file, into, at, 1, at, done));
    console.log(String(into));
  }`;

Deno.test("the slow disk delays and counts the reads of tables and logs, in place and on other threads", {
  ignore: !canSlowDisk(),
}, async () => {
  using scratch = new Scratch();
  using disk = await buildSlowDisk(1, "all");
  await using reader = new Running({ args: ["eval", READER], cwd: scratch.path, variables: disk.variables });
  assertEquals(await reader.ended, 0, reader.err.join("\n"));
  assertEquals(reader.out, ["dbc", "dbc", "dbc"]);
  assertEquals(disk.delayed(), { inPlace: 2, onOtherThreads: 4 });
});
