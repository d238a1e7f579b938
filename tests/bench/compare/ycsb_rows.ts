/**
 * The workloads of YCSB as rows of `bench compare`. go-ycsb needs 0.4 s to open its connections, so it cannot take
 * turns of 0.1 s. This load resembles it: 64 callers, its shares of reads and writes, and a skewed choice of keys.
 */

import { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { RealNetwork } from "../../../net/sockets/network.ts";
import { type RowDriver, times } from "../calls/rows.ts";
import type { DenamoSystem } from "../calls/systems.ts";
import { YCSB_WORKLOADS, type YcsbWorkload } from "../ycsb/report.ts";

const KEYS = 10_000;
const CALLERS = 64;

export interface YcsbRow {
  readonly port: "redis" | "native";
  readonly workload: YcsbWorkload;
}

/** The rows by name, such as `redis a`. */
export const YCSB_ROWS: Readonly<Record<string, YcsbRow>> = Object.fromEntries(
  (["redis", "native"] as const).flatMap((port) =>
    (Object.keys(YCSB_WORKLOADS) as YcsbWorkload[]).map((
      workload,
    ) => [`${port} ${workload}`, { port, workload }])
  ),
);

/** Both calls throw if they fail, or if the value is not the one that was written. */
interface Caller {
  read(key: string): Promise<void>;
  write(key: string): Promise<unknown>;
}

/** Sends the load from this process, so the CPU time of the clients does not count. */
export class YcsbDriver implements RowDriver {
  readonly #value: string;
  #stack = new AsyncDisposableStack();
  #callers: readonly Caller[] = [];
  #workload: YcsbWorkload = "a";

  constructor(readonly system: Pick<DenamoSystem, "addresses" | "redisPort">, valueBytes: number) {
    this.#value = "v".repeat(valueBytes);
  }

  async begin(name: string): Promise<void> {
    const { port, workload } = YCSB_ROWS[name]!;
    this.#workload = workload;
    this.#stack = new AsyncDisposableStack();
    this.#callers = port === "redis"
      ? await Promise.all(times(CALLERS, () => this.#connectRedis()))
      : Array(CALLERS).fill(await this.#connectNative());
    let written = 0;
    await Promise.all(this.#callers.map(async (caller) => {
      while (written < KEYS) await caller.write(`ycsb:${written++}`);
    }));
  }

  reset(): Promise<void> {
    return Promise.resolve();
  }

  async run(durationMs: number): Promise<number> {
    const { read, update } = YCSB_WORKLOADS[this.#workload];
    const endsAt = performance.now() + durationMs;
    let calls = 0;
    await Promise.all(this.#callers.map(async (caller) => {
      do {
        const key = `ycsb:${Math.floor(Math.random() ** 2 * KEYS)}`;
        // The operations between the reads and the updates do both: they are the read-modify-writes.
        const choice = Math.random();
        if (choice < 1 - update) await caller.read(key);
        if (choice >= read) await caller.write(key);
        calls++;
      } while (performance.now() < endsAt);
    }));
    return calls;
  }

  end(): Promise<void> {
    return this.#stack.disposeAsync();
  }

  async #connectRedis(): Promise<Caller> {
    const redis = await RedisClient.connect(new RealNetwork(), {
      host: "127.0.0.1",
      port: this.system.redisPort,
    });
    this.#stack.defer(() => redis.close());
    return {
      read: async (key) => expectReply(this.#value, await redis.ask(`GET ${key}`)),
      write: async (key) => expectReply("OK", await redis.ask(`SET ${key} ${this.#value}`)),
    };
  }

  async #connectNative(): Promise<Caller> {
    const client = this.#stack.use(await Client.connect(this.system.addresses));
    return {
      read: async (key) => expectReply(this.#value, (await client.get(key)).text()),
      write: (key) => client.set(key, this.#value),
    };
  }
}

function expectReply(expected: string, reply: unknown): void {
  if (reply !== expected) throw new Error(`unexpected reply: ${String(reply).slice(0, 200)}`);
}
