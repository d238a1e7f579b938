import { existsSync, writeSync } from "node:fs";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { eachLine } from "./local_node.ts";
import { OutputFile } from "./output_file.ts";

Deno.test("an output file gives every line, also the one just before the end, and leaves no file", async () => {
  const path = Deno.makeTempFileSync();
  const file = new OutputFile(path);
  const long = "ü".repeat(100_000);
  writeSync(file.descriptor, `first\n${long}\n`);
  const lines: string[] = [];
  let hasEnded = false;
  const isRunning = () => {
    if (lines.length < 2 || hasEnded) return !hasEnded;
    writeSync(file.descriptor, "last");
    hasEnded = true;
    return false;
  };
  await eachLine(file.read(isRunning), (line) => lines.push(line));
  assertEquals(lines, ["first", long, "last"]);
  assertEquals(existsSync(path), false);
});
