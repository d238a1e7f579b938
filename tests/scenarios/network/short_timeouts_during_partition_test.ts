/**
 * Tests calls with short timeouts during a network partition, before gossip has reported the isolated node as down.
 * Such calls must soon succeed again, and a single attempt to take a lock must survive the failover of its leader.
 */

import type { Client } from "../../../net/client/client.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { onStage, others } from "../helpers/stage.ts";

const CALLS = 24;
const PAUSE_MS = 400;
/** An idle node probes each peer every 2 s, and finds it lost after another second. */
const DETECTION_MS = 3_500;

/** Isolates a node without waiting, and then makes calls one by one. Returns when each failed call began. */
async function failuresMs(
  { nodes, seed, isolated, reachesIsolated }: Setting,
  call: (client: Client, key: string) => Promise<unknown>,
): Promise<number[]> {
  const failures: number[] = [];
  await onStage({ nodes, seed }, async ({ cluster, sleep }) => {
    const client = await cluster.connect(reachesIsolated ? {} : { to: others(nodes, isolated) });
    for (const n of others(CALLS)) await call(client, `key ${n}`);
    await sleep(1_000);
    void cluster.cutOff(isolated);
    const cutAt = cluster.now();
    for (const n of others(CALLS)) {
      await sleep(PAUSE_MS);
      const atMs = cluster.now() - cutAt;
      await call(client, `key ${n}`).catch(() => failures.push(atMs));
    }
  });
  return failures;
}

interface Setting {
  readonly nodes: number;
  readonly seed: number;
  readonly isolated: number;
  readonly reachesIsolated: boolean;
}

for (const nodes of [3, 5]) {
  for (const reachesIsolated of [false, true]) {
    const settings = others(nodes).map((isolated) => ({ nodes, seed: isolated, isolated, reachesIsolated }));
    const where = `${nodes} nodes, a client of ${reachesIsolated ? "all nodes" : "the majority"}`;

    Deno.test(`a single attempt to take a lock outlasts the failover of its leader (${where})`, async () => {
      const lock = async (client: Client, key: string) =>
        (await client.lock(key, { timeoutMs: 0 })).release();
      for (const setting of settings) assertEquals(await failuresMs(setting, lock), []);
    });

    Deno.test(`calls with a timeout of a second soon succeed again during a partition (${where})`, async () => {
      const calls = [
        (client: Client, key: string) => client.increment(key, 1, { timeoutMs: 1_000 }),
        (client: Client, key: string) => client.set(key, 1, { timeoutMs: 1_000 }),
      ];
      for (const setting of settings) {
        for (const call of calls) {
          const failures = await failuresMs(setting, call);
          // The first call that needs the isolated node may still time out, while its coordinator searches for a relay.
          const late = failures.filter((atMs) => atMs >= DETECTION_MS);
          assert(late.length <= 1, `calls failed at ${failures.join(", ")} ms`);
        }
      }
    });
  }
}
