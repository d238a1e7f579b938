/** Measures what a client gains if it sends each request to an owner of its key (Dynamo, section 6.4). */

import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { Streams } from "../../cli/bench/streams.ts";
import { sleep } from "../../cli/common/local_node.ts";
import { Client } from "../../net/client/client.ts";
import { BenchCluster, measured, printTable, randomKeys, say } from "./bench_cluster.ts";
import { median } from "./floor.ts";

const NODES = 6;
const IN_FLIGHT = 64;

/** `deno task bench owners`: puts to six nodes, of which three own each key. Both sides use six connections. */
export async function straightToOwners(rounds: number): Promise<void> {
  await using cluster = await BenchCluster.start(NODES);
  await using knowing = await Client.connect(cluster.nodes[0]!.address);
  const each = await Promise.all(cluster.nodes.map((_, number) => cluster.connect(number)));
  const statuses = () => Promise.all(each.map((client) => client.admin("status", {})));
  const cpuMs = async () => (await statuses()).reduce((sum, { process }) => sum + process!.cpuMs, 0);
  const [key, value] = [randomKeys(16), new Uint8Array(100)];
  const measure = async (clients: readonly Client[]) => {
    const streams = new Streams(new RealClock());
    for (let stream = 0; stream < IN_FLIGHT; stream++) {
      const client = clients[stream % clients.length]!;
      streams.add((ended) =>
        client.submitPut(storedKeyOf(key()), value, {}, (done) => ended("put", done.ok ? null : done.code))
      );
    }
    await sleep(2_000);
    const before = await cpuMs();
    const figures = await measured(streams, sleep(5_000));
    const cpuUs = (await cpuMs() - before) * 1_000 / (5 * figures.perSecond);
    await streams.stop();
    return { ...figures, cpuUs: Math.round(cpuUs) };
  };
  const sides = { "any node": each, "an owner": [knowing] };
  const results = [];
  for (let round = 1; round <= rounds; round++) {
    say(`round ${round} of ${rounds}`);
    for (const [to, clients] of Object.entries(sides)) results.push({ to, ...await measure(clients) });
  }
  printTable([...Map.groupBy(results, ({ to }) => to)].map(([to, all]) => {
    const names = ["perSecond", "cpuUs", "p99Ms", "failed"] as const;
    return { to, ...Object.fromEntries(names.map((name) => [name, median(all.map((one) => one[name]))])) };
  }));
}
