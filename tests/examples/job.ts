// deno-lint-ignore-file no-console
/**
 * Three workers want to run the same job, and it runs once.
 *
 *     deno run -A tests/examples/job.ts
 *
 * "Once" means this:
 *
 * - At most one result is ever recorded. Every call that returns gives that result.
 * - The work runs exactly once, if its worker keeps the lock until the result is recorded.
 * - If the worker dies or fails before that, another worker runs the work again from its start, even if it was
 *   finished. After a death, this takes until the lease has ended.
 * - If the worker is paused or cut off for longer than its lease, two workers may even run the work at the same time.
 *
 * So the work itself runs at least once, as long as a worker is left. No store can promise more, because the work and
 * its record are two steps. Work with an effect elsewhere, such as a payment, must be safe to repeat: send the name of
 * the job with it, as an idempotency key.
 */

import { Client, Cluster } from "@denamo/denamo";

const LEASE_MS = 5_000;

/**
 * Run `work` unless the job has a result already, and return the job's result. The signal tells `work` that the lock
 * is lost. Rejects if `work` rejects or the cluster fails; it is safe to call it again.
 */
export async function runOnce(
  client: Client,
  job: string,
  work: (signal: AbortSignal) => Promise<string>,
): Promise<string> {
  await using lock = await client.lock(`lock:${job}`, { ttlMs: LEASE_MS });
  const recorded = (await client.get<string>(`result:${job}`, { linearizable: true })).json();
  if (recorded !== undefined) return recorded;
  const result = await work(lock.signal);
  // The lock may be lost by now. So write only if no other worker has recorded a result.
  const outcome = await client.compareAndSet<string>(`result:${job}`, result);
  return outcome.isWritten ? result : outcome.current.json()!;
}

if (import.meta.main) {
  await using cluster = await Cluster.inProcess({ nodes: 3 });
  await Promise.all(["Ann", "Bob", "Eve"].map(async (worker) => {
    await using client = await Client.connect(cluster.addresses, { failFast: false }); // or your own nodes
    const result = await runOnce(client, "report:2026-01-31", () => {
      console.log(`${worker} does the work`);
      return Promise.resolve(`the report by ${worker}`);
    });
    console.log(`${worker} gets ${result}`);
  }));
}
