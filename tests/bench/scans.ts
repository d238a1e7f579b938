/**
 * `deno task bench scans`: what nodes read and compute to expire a few keys, to list keys, and to find the first item
 * behind many deleted ones. Only Linux tells the bytes.
 */

import { sleep } from "../../cli/common/local_node.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { BenchCluster, type NodeUsage, printTable, rounded, say, sum } from "./bench_cluster.ts";

const PATIENT = { timeoutMs: 60_000 };

/** The cases, by the names that `--case` takes. */
const SCAN_CASES = { expiry, listing, tombstones } as const;

/** Runs one case, or all of them. Each case has its own nodes. */
export async function scanCosts(only?: keyof typeof SCAN_CASES): Promise<void> {
  const rows = [];
  for (const run of only ? [SCAN_CASES[only]] : Object.values(SCAN_CASES)) rows.push(...await run());
  printTable(rows);
}

/** One node has 100 MB of lasting data, and 3,000 keys of one byte expire within five seconds. */
async function expiry() {
  await using cluster = await BenchCluster.start(1);
  const client = await cluster.connect(0);
  const value = randomBytes(100_000);
  await inParallel(1_000, 8, (n) => client.set(`lasting ${n}`, value, PATIENT));
  await untilQuiet(cluster);
  const firstMs = Date.now() + 5_000;
  const ttlOf = (n: number) => Math.max(1, Math.round(firstMs + n * 5 / 3 - Date.now()));
  await inParallel(3_000, 64, (n) => client.set(`brief ${n}`, "x", { ...PATIENT, ttlMs: ttlOf(n) }));
  const deleted = async () => (await client.admin("status", {})).store.tombstones.known;
  return [
    await measure("3,000 keys expire beside 100 MB", cluster, async () => {
      while (await deleted() < 3_000) await sleep(1_000);
    }),
  ];
}

/** One node has 30 values of 8 MiB, and a small one. */
async function listing() {
  await using cluster = await BenchCluster.start(1);
  const client = await cluster.connect(0);
  const value = randomBytes(LIMITS.valueBytes);
  await inParallel(31, 1, (n) => client.set(`key ${n}`, n === 0 ? "x" : value, PATIENT));
  await untilQuiet(cluster);
  return [
    await measure("keys() of 31 keys with 252 MB", cluster, async () => {
      const { length } = await Array.fromAsync(client.keys(PATIENT));
      if (length !== 31) throw new Error(`${length} keys were listed`);
    }),
  ];
}

/** A key of one node has 100,000 deleted items, and one item behind them. */
async function tombstones() {
  await using cluster = await BenchCluster.start(1);
  const queue = (await cluster.connect(0)).items("queue");
  const nameOf = (n: number) => `${n}`.padStart(6, "0");
  await inParallel(100_001, 512, async (n) => {
    const { context } = await queue.put(nameOf(n), "x", PATIENT);
    if (n < 100_000) await queue.delete(nameOf(n), { ...PATIENT, context });
  });
  await untilQuiet(cluster);
  const first = async () => {
    const [found] = await Array.fromAsync(queue.range({ ...PATIENT, limit: 1 }));
    if (found?.text() !== "x") throw new Error("the last item was not found");
  };
  return [
    await measure("range({ limit: 1 }) behind 100,000 deletes", cluster, first),
    await measure("the same again, average of 10", cluster, first, 10),
  ];
}

/** Returns what all nodes together spend on one call of `work`. */
async function measure(name: string, cluster: BenchCluster, work: () => Promise<void>, repeats = 1) {
  say(`measuring: ${name}`);
  const before = await cluster.usage();
  for (let n = 0; n < repeats; n++) await work();
  const after = await cluster.usage();
  const each = (of: keyof NodeUsage) => (sum(after, of) - sum(before, of)) / repeats;
  return {
    case: name,
    "kB read": Math.round(each("readBytes") / 1_000),
    "CPU ms": rounded(each("cpuMs"), 1),
  };
}

/** Waits until the nodes read almost nothing for two seconds, but at most two minutes. */
async function untilQuiet(cluster: BenchCluster): Promise<void> {
  const readBytes = async () => sum(await cluster.usage(), "readBytes");
  for (let tries = 0; tries < 60; tries++) {
    const before = await readBytes();
    await sleep(2_000);
    const sizeBytes = await readBytes() - before;
    if (!(sizeBytes > 100_000)) return;
    say(`background work has read ${sizeBytes} bytes in two seconds`);
  }
}

async function inParallel(count: number, width: number, run: (n: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  await Promise.all(Array.from({ length: width }, async () => {
    while (next < count) await run(next++);
  }));
}

function randomBytes(length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  for (let at = 0; at < length; at += 65_536) crypto.getRandomValues(bytes.subarray(at, at + 65_536));
  return bytes;
}
