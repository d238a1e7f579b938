/**
 * Clients that write and read without pause, and check later that each acknowledged write is still there. Each key
 * is written only once, so its right value is known. Failed writes are not checked, because some may have succeeded.
 */

import type { Context } from "./command.ts";
import type { NodeClient } from "./node_client.ts";

export type LoadCounts = ReturnType<Load["take"]>;

/** Creates a fresh set of request counters. `failures` collects the timestamp of each failed request. */
const NONE = () => ({ puts: 0, gets: 0, slowestMs: 0, failures: [] as number[] });

export class Load {
  readonly #acknowledged = new Map<string, string>();
  readonly #wrong: string[] = [];
  readonly #workers: Promise<void>[];
  #stopping = false;
  #counts = NONE();
  #since = performance.now();

  constructor(context: Context, clients: number, addresses: readonly string[]) {
    const addressOf = (worker: number) => addresses[worker % addresses.length]!;
    this.#workers = Array.from({ length: clients }, (_, at) => this.#work(context, at, addressOf(at)));
  }

  /** Returns the request counts and the slowest latency since the previous call, and resets the counters. */
  take() {
    const now = performance.now();
    const { failures, ...counts } = this.#counts;
    const failingMs = failures.length === 0 ? 0 : failures.at(-1)! - failures[0]!; // from the first failure to the last
    const tally = { ...counts, failed: failures.length, failingMs, ms: now - this.#since };
    this.#counts = NONE();
    this.#since = now;
    return tally;
  }

  /** Stop all clients. Resolves when their last requests are finished. */
  async stop(): Promise<void> {
    this.#stopping = true;
    await Promise.all(this.#workers);
  }

  get acknowledged(): number {
    return this.#acknowledged.size;
  }

  /** Read all acknowledged writes again. Returns one line for each value that is missing or wrong. */
  async verify(client: NodeClient): Promise<string[]> {
    for (const [key, value] of this.#acknowledged) await this.#read(client, key, value);
    return this.#wrong;
  }

  async #work(context: Context, worker: number, address: string): Promise<void> {
    await using client = await context.connect(address);
    for (let count = 0; !this.#stopping; count++) {
      const [key, value] = [`load-${worker}-${count}`, `value ${count} of client ${worker}`];
      const written = await this.#timed(async () => {
        await client.put(key, value);
        this.#acknowledged.set(key, value);
        this.#counts.puts++;
      });
      const earlier = `load-${worker}-${count >> 1}`;
      const expected = this.#acknowledged.get(earlier);
      if (expected !== undefined) await this.#timed(() => this.#read(client, earlier, expected));
      if (!written) await new Promise((resolve) => setTimeout(resolve, 10));
    }
  }

  async #read(client: NodeClient, key: string, expected: string): Promise<void> {
    const found = (await client.get(key)).texts();
    if (found.length === 1 && found[0] === expected) this.#counts.gets++;
    else this.#wrong.push(`${key}: acknowledged "${expected}", found ${JSON.stringify(found)}`);
  }

  async #timed(task: () => Promise<void>): Promise<boolean> {
    const start = performance.now();
    try {
      await task();
      return true;
    } catch {
      this.#counts.failures.push(performance.now());
      return false;
    } finally {
      this.#counts.slowestMs = Math.max(this.#counts.slowestMs, performance.now() - start);
    }
  }
}
