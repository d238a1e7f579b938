/**
 * A light workload of writes, deletes and increments, which runs until it reads a line or the end of its standard
 * input, and prints the calls that fail. FILE records the acknowledged writes and deletes, including those of earlier
 * runs. At the end, the program reads them all back, and fails if one was lost.
 *
 * Usage: `load.ts FILE SECRET...`
 */

import { Client } from "../../../../net/api/client_mod.ts";
import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import { sleep, until } from "../harness.ts";

const PAUSE_MS = 400;

const [file, ...secrets] = Deno.args as [string, ...string[]];
/** The text of each key; null if it was deleted. */
const expected: Record<string, string | null> = JSON.parse(Deno.readTextFileSync(file));
const say = (line: string) => Deno.stdout.writeSync(new TextEncoder().encode(`${line}\n`));
const addresses = ["node1.example:3001", "node2.example:3001"];
await using client = await until(
  "the cluster",
  () => Client.connect(addresses, { secrets, timeoutMs: 30_000 }),
);

/** Returns null if the call fails. */
async function attempt<T>(call: Promise<T>): Promise<T | null> {
  try {
    return await call;
  } catch (error) {
    say(`failed: ${error}`);
    return null;
  }
}

let isOver = false;
Deno.stdin.read(new Uint8Array(1)).then(() => {
  isOver = true;
});
const counter = crypto.randomUUID();
let count = 0;
for (let round = 1; !isOver; round++) {
  const key = `${counter}:${round}`;
  const written = await attempt(client.set(key, key));
  if (written !== null) {
    if (round % 4 > 0) expected[key] = key;
    else if (await attempt(client.delete(key, { context: written.context })) !== null) expected[key] = null;
  }
  const result = await attempt(client.increment(counter));
  if (result !== null) {
    assert(count < result && result <= round, `increment ${round} returned ${result}, after ${count}`);
    count = Number(result);
    say("running");
  }
  await sleep(PAUSE_MS);
}

Deno.writeTextFileSync(file, JSON.stringify(expected));
for (const [key, text] of Object.entries(expected)) {
  const found = await until(key, () => client.get(key));
  assertEquals([...new Set(found.texts())], text === null ? [] : [text], key);
}
