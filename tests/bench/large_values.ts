/** `deno task bench values`: many clients write the largest values at the same time. */

import { LIMITS } from "../../storage/util/limits.ts";
import { Client } from "../../net/client/client.ts";
import { DenamoError } from "../../net/client/errors.ts";
import { BenchCluster, printTable } from "./bench_cluster.ts";

/** The verbs that each client calls, one after the other, and the number of clients. */
const LOADS = [
  { clients: 16, verbs: ["put", "put", "put", "put"] },
  { clients: 64, verbs: ["put", "set"] },
] as const;

/** Runs each load on three new nodes. A call has `timeoutS` seconds, and is repeated after `overloaded`. */
export async function largeValues(timeoutS: number): Promise<void> {
  const value = new Uint8Array(LIMITS.valueBytes);
  for (let at = 0; at < value.length; at += 65_536) crypto.getRandomValues(value.subarray(at, at + 65_536));
  const rows = [];
  for (const { clients, verbs } of LOADS) {
    await using cluster = await BenchCluster.start(3);
    const addresses = cluster.fleet.addresses();
    const connected = await Promise.all(Array.from({ length: clients }, () => Client.connect(addresses)));
    const failures: string[] = [];
    let repeated = 0;
    const startedAt = performance.now();
    await Promise.all(connected.map(async (client, index) => {
      for (const [round, verb] of verbs.entries()) {
        const key = verb === "set" ? `${index} 0` : `${index} ${round}`;
        const failure = () =>
          client[verb](key, value, { timeoutMs: 1_000 * timeoutS }).then(() => null, codeOf);
        let code = await failure();
        for (; code === "overloaded"; code = await failure()) repeated++;
        if (code !== null) failures.push(code);
      }
      await client.close();
    }));
    const codes = [...Map.groupBy(failures, String)].map(([code, { length }]) => `${length} ${code}`);
    rows.push({
      load: `${clients} clients: ${verbs.join(", ")}`,
      succeeded: clients * verbs.length - failures.length,
      repeated,
      failed: codes.join(", ") || 0,
      seconds: Math.round((performance.now() - startedAt) / 100) / 10,
    });
  }
  printTable(rows);
}

function codeOf(error: unknown): string {
  if (error instanceof DenamoError) return error.code;
  throw error;
}
