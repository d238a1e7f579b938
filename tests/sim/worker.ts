/**
 * A worker process of `pool.ts`. It reads plans from standard input, simulates them one at a time, and writes the
 * results to standard output, one JSON text per line. A prefix distinguishes the results from other output.
 */

import { eachLine } from "../../cli/common/local_node.ts";
import { STOPS } from "../../cli/common/before_loading.ts";
import { judge, VERDICT } from "./checkers/verdict.ts";

// Ignore Ctrl-C and SIGTERM. The parent process handles them, and ends this process.
for (const signal of STOPS) Deno.addSignalListener(signal, () => {});

let previous = Promise.resolve();
await eachLine(Deno.stdin.readable, (line) => {
  previous = previous.then(async () => say(`${VERDICT}${JSON.stringify(await judge(JSON.parse(line)))}`));
});
await previous;

function say(line: string): void {
  const bytes = new TextEncoder().encode(`${line}\n`);
  for (let written = 0; written < bytes.length;) written += Deno.stdout.writeSync(bytes.subarray(written));
}
