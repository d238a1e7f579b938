/** Writes a {@link Dataset} to a cluster, and then reads and overwrites it with the calls that applications use. */

import { type Send, Streams } from "../../cli/bench/streams.ts";
import { sleep } from "../../cli/common/local_node.ts";
import type { Client } from "../../net/client/client.ts";
import { DenamoError } from "../../net/client/errors.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { type BenchCluster, print, progress, say } from "./bench_cluster.ts";
import type { Dataset } from "./dataset.ts";

/** The number of requests under way in a load without a rate. */
export const IN_FLIGHT = 128;
/** The most requests under way in the fill, and in a load with a rate. */
export const MAX_IN_FLIGHT = 1_024;
/** The time limit of a write of the fill, and of a read of the last check. Neither is measured. */
const LONG_TIMEOUT = { timeoutMs: 60_000 };
/** How long gets and sets run at full speed after the fill, so that V8 compiles their code. */
const WARM_UP_MS = 5_000;
/** The last check reads this many keys. */
const CHECKED_KEYS = 10_000;

/** One way to a cluster. The calls reject with a `DenamoError` or a {@link RedisRefusal}. */
export interface BenchPort {
  get(key: string, options?: typeof LONG_TIMEOUT): Promise<unknown>;
  set(key: string, value: string): Promise<unknown>;
}

/** The requests of a load. A `mixed` load has as many uniform gets as sets. */
export type BenchMix = "get, uniform" | "set, uniform" | "mixed";

export class RedisRefusal extends Error {
  /** The first word of the error reply. */
  readonly code = this.message.split(" ")[0]!;
}

export function nativePort(client: Client): BenchPort {
  return {
    // A `put` of the initial load that failed may remain as a sibling of the `set` that repeated it.
    get: async (key, options) => (await client.get(key, options)).text(([winner]) => winner),
    set: (key, value) => client.set(key, value),
  };
}

/** A dataset in a cluster. Every read is compared with the writes before it. */
export class VerifiedLoad {
  readonly #wrongKeys: string[] = [];

  /** @param port takes many requests at a time, unless each load names its own callers */
  constructor(readonly data: Dataset, readonly port: BenchPort) {}

  /**
   * Writes all keys in random order, with the usual quorum and syncs. It is quicker than a measured load only because
   * more writes share a sync, and a new key needs no read of its old versions. Then it warms the nodes up.
   */
  static async fill(cluster: BenchCluster, data: Dataset): Promise<VerifiedLoad> {
    const client = await cluster.connectToAll();
    const numbers = data.shuffled();
    const startedAt = performance.now();
    const rate = (count: number) => Math.round(1000 * count / (performance.now() - startedAt));
    let [written, repeated] = [0, 0];
    await forEach(numbers, MAX_IN_FLIGHT, async (number) => {
      const [key, value] = [encodeUtf8(data.key(number)), encodeUtf8(data.value(number))];
      const { ok } = await new Promise<{ ok: boolean }>((done) => client.submitPut(key, value, {}, done));
      if (!ok) {
        repeated++;
        await client.set(key, value, LONG_TIMEOUT);
      }
      if (++written % 1_000 > 0) return;
      progress.show(written / data.keys, `wrote ${written} of ${data.keys} keys, ${rate(written)}/s`);
    });
    const seconds = Math.round((performance.now() - startedAt) / 1000);
    say(`wrote ${data.keys} keys in ${seconds} s, ${rate(written)}/s; ${repeated} writes were repeated`);
    const load = new VerifiedLoad(data, nativePort(client));
    const warming = load.start("mixed");
    await sleep(WARM_UP_MS);
    await warming.stop();
    return load;
  }

  /** Starts sending requests, as fast as possible or `perSecond` times a second (open loop). */
  start(mix: BenchMix, { callers, perSecond, keys = this.data.keys }: BenchLoadOptions = {}): Streams {
    const streams = new Streams(new RealClock(), perSecond);
    callers ??= Array(perSecond === undefined ? IN_FLIGHT : MAX_IN_FLIGHT).fill(this.port);
    for (const port of callers) streams.add(this.#sender(mix, port, keys));
    return streams;
  }

  /** Reads a sample of the keys, the overwritten ones first. @throws {Error} if any read so far had a wrong value */
  async verify(count = CHECKED_KEYS): Promise<void> {
    const overwritten = this.data.overwritten();
    const stride = Math.max(1, overwritten.length / count);
    const numbers = Array.from(
      { length: count },
      (_, i) => overwritten[Math.floor(i * stride)] ?? Math.floor(Math.random() * this.data.keys),
    );
    await forEach(numbers, IN_FLIGHT, (number) => this.#read(this.port, number, LONG_TIMEOUT));
    this.assertRight();
    print("Every value that was read was right.");
  }

  /** @throws {Error} if any read so far had a wrong value */
  assertRight(): void {
    const { length, 0: first } = this.#wrongKeys;
    if (length > 0) throw new Error(`${length} reads returned a wrong value, the first for the key ${first}`);
  }

  #sender(mix: BenchMix, port: BenchPort, keys: number): Send {
    return (ended) => {
      const number = Math.floor(Math.random() * keys);
      const isWrite = mix === "set, uniform" || mix === "mixed" && Math.random() < 0.5;
      (isWrite ? this.#write(port, number) : this.#read(port, number)).then(
        () => ended(mix, null),
        (error) => {
          if (!(error instanceof DenamoError || error instanceof RedisRefusal)) throw error;
          ended(mix, error.code);
        },
      );
    };
  }

  async #read(port: BenchPort, number: number, options?: typeof LONG_TIMEOUT): Promise<void> {
    const { key, accepts } = this.data.beginRead(number);
    if (!accepts(await port.get(key, options))) this.#wrongKeys.push(key);
  }

  async #write(port: BenchPort, from: number): Promise<void> {
    const { key, value, acknowledge } = this.data.beginWrite(from);
    await port.set(key, value);
    acknowledge();
  }
}

export interface BenchLoadOptions {
  /** One port for each request under way. */
  readonly callers?: readonly BenchPort[];
  /** The load uses only so many keys. Default: all. */
  readonly keys?: number;
  readonly perSecond?: number | undefined;
}

/** Runs a task for each number, with at most `width` tasks under way. */
export async function forEach(
  numbers: Iterable<number>,
  width: number,
  task: (number: number) => Promise<void>,
) {
  const shared = Iterator.from(numbers);
  await Promise.all(Array.from({ length: width }, async () => {
    for (const number of shared) await task(number);
  }));
}
