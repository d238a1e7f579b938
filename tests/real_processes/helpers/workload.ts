/**
 * A workload of clients that write and read continuously, record every acknowledged write, and check that none is lost.
 *
 * Each client writes unique values to its own keys, and a read must return exactly the acknowledged value. All clients
 * also share shopping carts: to add an item, a client reads a cart and writes it back with the context of the read.
 * Every acknowledged item must be in one of the siblings of its cart (DeCandia et al., "Dynamo", SOSP 2007, section
 * 4.4). An unacknowledged write may or may not have taken effect.
 */

import { Client, type GetResult } from "../../../net/api/client_mod.ts";
import { sleep } from "./harness.ts";

/** A request that failed. */
export interface FailedRequest {
  /** The time of the failure, as `performance.now()` gives it. */
  readonly at: number;
  /** The text of the error. */
  readonly message: string;
}

/** How many items a client puts into a cart before it uses the next cart. */
const ITEMS_PER_CART = 10;
/** How many reads run at the same time when all writes are checked. */
const READS_AT_ONCE = 128;

let workloads = 0;

/** Several clients that write and read. */
export class ClientWorkload implements AsyncDisposable {
  /** Requests that failed, oldest first. */
  readonly failures: FailedRequest[] = [];
  /** The number of requests that succeeded. */
  done = 0;
  /** The duration of the slowest request in milliseconds. Set it to 0 to begin again. */
  slowestMs = 0;
  readonly #own = new Map<string, string>();
  readonly #carts = new Map<string, Set<string>>();
  readonly #wrong: string[] = [];
  readonly #workers: Promise<void>[];
  /** A part of every key, so that two workloads do not use the same keys. */
  readonly #number = ++workloads;
  #stopping = false;

  /** Start one client for each list of addresses. */
  constructor(addresses: readonly (readonly string[])[]) {
    this.#workers = addresses.map((of, worker) => this.#work(worker, of));
  }

  /** Start clients that each know one address. The addresses are used in turn. */
  static at(addresses: readonly string[], clients: number): ClientWorkload {
    return new ClientWorkload(Array.from({ length: clients }, (_, i) => [addresses[i % addresses.length]!]));
  }

  /** The number of acknowledged writes: values, and items in carts. */
  get acknowledged(): number {
    let items = 0;
    for (const cart of this.#carts.values()) items += cart.size;
    return this.#own.size + items;
  }

  /** The keys of acknowledged writes, in the order in which they were first acknowledged. */
  get keys(): { own: string[]; carts: string[] } {
    return { own: [...this.#own.keys()], carts: [...this.#carts.keys()] };
  }

  /** Milliseconds from `start` to the last failure after it; 0 when there was none. */
  windowAfter(start: number): number {
    const last = this.failures.findLast(({ at }) => at >= start);
    return last ? last.at - start : 0;
  }

  /** Resolves when `count` more requests have succeeded. Rejects after 30 s. */
  async progress(count: number): Promise<void> {
    const enough = this.done + count;
    for (const start = performance.now(); this.done < enough; await sleep(5)) {
      if (performance.now() - start < 30_000) continue;
      const said = this.failures.slice(-3).map(({ message }) => message);
      throw new Error(`${enough - this.done} of ${count} requests not answered in 30 s: ${said.join("; ")}`);
    }
  }

  /** Stop the clients. Resolves when their last requests are over. */
  async stop(): Promise<void> {
    this.#stopping = true;
    await Promise.all(this.#workers);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /**
   * Read all acknowledged writes again. Returns a line for each one that is missing or wrong: first those that were
   * noticed earlier, then values, then carts, each in the order of their first write.
   */
  async wrong(address: string, r: number): Promise<string[]> {
    // Gossip may call a restarted node alive before it answers reads. Each read still needs its `r` answers.
    await using client = await Client.connect(address, { discover: false, failFast: false });
    const reads = [
      ...[...this.#own].map(([key, value]) => ({ key, judge: judgeOwn(value) })),
      ...[...this.#carts].map(([key, items]) => ({ key, judge: judgeCart(items) })),
    ];
    const wrong = [...this.#wrong];
    for (let at = 0; at < reads.length; at += READS_AT_ONCE) {
      const lines = await Promise.all(
        reads.slice(at, at + READS_AT_ONCE).map(async ({ key, judge }) => {
          const problem = judge(await client.get(key, { r }));
          return problem === null ? [] : [`${key}, read at ${address} with R = ${r}: ${problem}`];
        }),
      );
      wrong.push(...lines.flat());
    }
    return wrong;
  }

  async #work(worker: number, addresses: readonly string[]): Promise<void> {
    const client = await Client.connect(addresses);
    const written: [key: string, value: string][] = [];
    for (let count = 0; !this.#stopping; count++) {
      const [key, value] = [`own-${this.#number}-${worker}-${count}`, `value ${count} of client ${worker}`];
      const put = await this.#timed(() => client.put(key, value));
      if (put.ok) {
        written.push([key, value]);
        this.#own.set(key, value);
      }
      const earlier = written[Math.floor(Math.random() * written.length)];
      if (earlier) await this.#readBack(client, ...earlier);
      if (count % 2 === 0) await this.#intoCart(client, `item-${worker}-${count}`, count);
      await sleep(put.ok ? 1 : 20);
    }
    await client.close();
  }

  async #readBack(client: Client, key: string, value: string): Promise<void> {
    const got = await this.#timed(() => client.get(key));
    const problem = got.ok ? judgeOwn(value)(got.value) : null;
    if (problem !== null) this.#wrong.push(`${key}, read under load at ${client.address}: ${problem}`);
  }

  async #intoCart(client: Client, item: string, count: number): Promise<void> {
    const key = `cart-${this.#number}-${Math.floor(count / 2 / ITEMS_PER_CART)}`;
    const got = await this.#timed(() => client.get(key));
    if (!got.ok) return;
    const items = [...itemsOf(got.value), item].join(" ");
    const put = await this.#timed(() => client.put(key, items, { context: got.value.context }));
    if (!put.ok) return;
    const cart = this.#carts.get(key);
    if (cart) cart.add(item);
    else this.#carts.set(key, new Set([item]));
  }

  async #timed<T>(task: () => Promise<T>): Promise<{ ok: true; value: T } | { ok: false }> {
    const start = performance.now();
    try {
      const value = await task();
      this.done++;
      return { ok: true, value };
    } catch (error) {
      this.failures.push({ at: performance.now(), message: String(error) });
      return { ok: false };
    } finally {
      this.slowestMs = Math.max(this.slowestMs, performance.now() - start);
    }
  }
}

function itemsOf(got: GetResult): Set<string> {
  return new Set(got.texts().flatMap((text) => text.split(" ")));
}

type Judge = (got: GetResult) => string | null;

/** Judge a key that was written once: it has exactly this value, however often the write was retried. */
function judgeOwn(value: string): Judge {
  return (got) => {
    const texts = got.texts();
    return texts.length === 1 && texts[0] === value
      ? null
      : `acknowledged ${JSON.stringify(value)}, found ${JSON.stringify(texts)}`;
  };
}

/** Judge a cart: every acknowledged item is in one of its siblings. */
function judgeCart(items: ReadonlySet<string>): Judge {
  return (got) => {
    const found = itemsOf(got);
    const missing = [...items].filter((item) => !found.has(item));
    return missing.length === 0 ? null : `acknowledged and missing: ${missing.join(" ")}`;
  };
}
