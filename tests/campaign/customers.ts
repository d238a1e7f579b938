/**
 * Clients that read and write all the time, as users of the client library do, and check every answer.
 *
 * After an error that may pass (no quorum, overload, a node that stops, a broken connection) a client tries again
 * for a while, beginning with the read. If that does not help, the request has failed.
 */

import { Client, DenamoError } from "../../mod.ts";
import { LatencyHistogram } from "../../cli/bench/histogram.ts";
import { sleep } from "../real_processes/helpers/harness.ts";
import type { Security } from "../real_processes/helpers/security.ts";
import type { Ledger } from "./ledger.ts";

/** A client gives up a request after this time. */
const TIMEOUT_MS = 15_000;
/** Pause between two tries. */
const PAUSE_MS = 25;
/** Requests under way at once on each connection, while all keys are written or read. */
const AT_ONCE = 128;
/** Most problems to list. The others are only counted. */
const MAX_LISTED = 10;

/** Codes of the errors after which a request is tried again. */
const MAY_PASS: ReadonlySet<string> = new Set([
  "quorum-unmet",
  "timeout",
  "overloaded",
  "ring-changing",
  "unavailable",
  "stopping",
  "connect",
  "lost",
  "dead",
]);

/** Measurements since the last call of {@link Customers.take}. */
export interface CustomerCounts {
  /** Answered requests per second. */
  readonly perSecond: number;
  /** The 99th percentile of the latency, in milliseconds. */
  readonly p99: number;
  /** The highest latency, in milliseconds. */
  readonly slowest: number;
}

/** Clients that read and write all the time. */
export class Customers implements AsyncDisposable {
  /** Number of answered requests. */
  done = 0;
  /** The first failed requests, one line each. */
  readonly failures: string[] = [];
  /** Number of failed requests. */
  failed = 0;
  /** Number of failed tries that were followed by another one, by error code. */
  readonly retries = new Map<string, number>();
  /** The first reads that showed a wrong value, one line each. */
  readonly wrong: string[] = [];
  /** Number of reads that showed a wrong value. */
  missed = 0;
  readonly #ledger: Ledger;
  readonly #perSecond: number;
  readonly #streams: Promise<void>[] = [];
  #all = 0;
  #latencies = new LatencyHistogram();
  #slowest = 0;
  #since = performance.now();
  #isStopping = false;

  /** @param ledger the keys @param perSecond most requests per second, of all clients together */
  constructor(ledger: Ledger, perSecond: number, readonly login: Security["login"]) {
    this.#ledger = ledger;
    this.#perSecond = perSecond;
  }

  /** Number of failed tries that were followed by another one. */
  get retried(): number {
    return this.retries.values().reduce((sum, count) => sum + count, 0);
  }

  /** The retries in words: a count for each error code. */
  get retriesInWords(): string {
    return [...this.retries].map(([code, count]) => `${count} ${code}`).join(", ") || "none";
  }

  /**
   * Start `count` more clients. `of` is the number of all clients that there will ever be: each of them writes its
   * own share of the keys. A client connects to the first address, and uses the others when that fails.
   */
  async come(addresses: readonly string[], count: number, of: number): Promise<void> {
    const clients = await Promise.all(
      Array.from({ length: count }, () => Client.connect(addresses, this.login)),
    );
    for (const client of clients) this.#streams.push(this.#work(client, this.#all++, of));
  }

  /** Return the measurements since the last call. */
  take(): CustomerCounts {
    const now = performance.now();
    const tally = {
      perSecond: Math.round(this.#latencies.count / Math.max(0.001, (now - this.#since) / 1000)),
      p99: this.#latencies.quantile(0.99),
      slowest: this.#slowest,
    };
    this.#latencies = new LatencyHistogram();
    this.#slowest = 0;
    this.#since = now;
    return tally;
  }

  /** Stop all clients. Resolves when their last requests have ended. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#streams.splice(0));
    this.#isStopping = false;
    this.#all = 0;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Write every key once, through all of these nodes at the same time. */
  async writeAll(addresses: readonly string[], onProgress: (share: number) => void): Promise<void> {
    await this.#each(addresses, onProgress, async (client, index) => {
      const { number, value } = this.#ledger.begin(index);
      try {
        await client.put(this.#ledger.key(index), value);
        this.#ledger.acknowledge(index, number);
      } catch (error) {
        this.#onFailedTry(error);
        await this.#write(client, index);
      }
    });
  }

  /** Read every key once, through all of these nodes at the same time. `r` is the quorum of each read. */
  async readAll(
    addresses: readonly string[],
    onProgress: (share: number) => void,
    r?: number,
  ): Promise<void> {
    await this.#each(addresses, onProgress, (client, index) => this.#read(client, index, r));
  }

  async #each(
    addresses: readonly string[],
    onProgress: (share: number) => void,
    deed: (client: Client, index: number) => Promise<unknown>,
  ): Promise<void> {
    const { keys } = this.#ledger;
    let next = 0;
    await Promise.all(addresses.map(async (address) => {
      await using client = await Client.connect([address, ...addresses], this.login);
      await Promise.all(Array.from({ length: AT_ONCE }, async () => {
        while (next < keys) {
          const index = next++;
          if (index % 1000 === 0) onProgress(index / keys);
          await deed(client, index);
        }
      }));
    }));
  }

  /** The loop of one client. It reads all keys. It writes every `of`-th key, and no other client writes those. */
  async #work(client: Client, number: number, of: number): Promise<void> {
    const { keys } = this.#ledger;
    const roundMs = 1000 * of * 3 / this.#perSecond; // a round has three requests
    while (!this.#isStopping) {
      const startedAt = performance.now();
      const index = Math.floor(Math.random() * keys);
      const own = index - index % of + number;
      if (own < keys) await this.#write(client, own);
      await this.#read(client, index);
      const cooldownMs = roundMs * (0.5 + Math.random()) - (performance.now() - startedAt);
      if (cooldownMs > 1) await sleep(cooldownMs);
    }
    await client.close();
  }

  /** Read a key, and write its next value. */
  async #write(client: Client, index: number): Promise<void> {
    const key = this.#ledger.key(index);
    await this.#untilDone(`writing ${key}`, async () => {
      const { context } = await this.#readAndCheck(client, index);
      const { number, value } = this.#ledger.begin(index);
      await this.#timed(() => client.put(key, value, { context }));
      this.#ledger.acknowledge(index, number);
    });
  }

  async #read(client: Client, index: number, r?: number): Promise<void> {
    await this.#untilDone(`reading ${this.#ledger.key(index)}`, () => this.#readAndCheck(client, index, r));
  }

  async #readAndCheck(client: Client, index: number, r?: number) {
    const min = this.#ledger.acknowledged(index);
    const got = await this.#timed(() => client.get(this.#ledger.key(index), r === undefined ? {} : { r }));
    const problem = this.#ledger.judge(index, min, got.texts());
    if (problem !== null && ++this.missed <= MAX_LISTED) this.wrong.push(`${problem}, at ${client.address}`);
    return got;
  }

  async #timed<T>(request: () => Promise<T>): Promise<T> {
    const startedAt = performance.now();
    try {
      const answer = await request();
      this.done++;
      return answer;
    } finally {
      const ms = performance.now() - startedAt;
      this.#latencies.add(ms);
      this.#slowest = Math.max(this.#slowest, ms);
    }
  }

  /** Repeat an operation until it succeeds or the client gives up. */
  async #untilDone(what: string, deed: () => Promise<unknown>): Promise<void> {
    for (const startedAt = performance.now();;) {
      try {
        return void await deed();
      } catch (error) {
        if (performance.now() - startedAt > TIMEOUT_MS || !MAY_PASS.has((error as DenamoError).code)) {
          if (++this.failed <= MAX_LISTED) this.failures.push(`${what}: ${error}`);
          return;
        }
        this.#onFailedTry(error);
        await sleep(PAUSE_MS * (0.5 + Math.random()));
      }
    }
  }

  #onFailedTry(error: unknown): void {
    if (!(error instanceof DenamoError)) throw error;
    this.retries.set(error.code, 1 + (this.retries.get(error.code) ?? 0));
  }
}
