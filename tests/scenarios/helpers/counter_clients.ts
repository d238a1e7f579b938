/**
 * Provides clients that keep incrementing keys during a scenario, and checks the numbers that the increments return.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Term } from "../../../actors/dynamo/object/winner.ts";
import { Terms } from "../../../actors/replica_store/terms.ts";
import type { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { nodeName, onStage, type Stage } from "./stage.ts";

/** A stage whose nodes have a Redis port. */
export interface AtomicStage extends Stage {
  /** Each term that a store has created so far, in order. */
  readonly terms: readonly { readonly partition: number; readonly term: Term; readonly node: string }[];
}

/** Like `onStage`, but the nodes have a Redis port, and their terms are recorded. Ends all substitutes. */
export async function onAtomicStage(
  options: Parameters<typeof onStage>[0],
  play: (stage: AtomicStage) => Promise<void>,
): Promise<void> {
  const terms: AtomicStage["terms"][number][] = [];
  const known = new Set<string>();
  substituteMethod(Terms.prototype, "claim", (original) =>
    function (this: Terms, request) {
      const [claimed, { partition }] = [original.call(this, request), request];
      if (claimed.ok && !known.has(`${partition} ${claimed.term}`)) {
        known.add(`${partition} ${claimed.term}`);
        terms.push({ partition, term: claimed.term, node: this.options.node });
      }
      return claimed;
    });
  const node = { resp: { port: REDIS_PORT }, ...options.node };
  try {
    await onStage({ ...options, node }, (stage) => play({ ...stage, terms }));
  } finally {
    removeSubstitutes();
  }
}

/** The highest number of terms that one partition has in this list. */
export function maxTerms(terms: AtomicStage["terms"]): number {
  return Math.max(
    0,
    ...Map.groupBy(terms, ({ partition }) => partition).values().map(({ length }) => length),
  );
}

export function redisAt({ world }: Stage, index: number): Promise<RedisClient> {
  const endpoint = { host: `${nodeName(index)}.invalid`, port: REDIS_PORT };
  return RedisClient.connect(world.environment("redis").network, endpoint);
}

/** One increment. */
export interface Count {
  /** The name of the client. */
  readonly by: string;
  readonly key: string;
  readonly begunMs: number;
  readonly endedMs: number;
  /** The sum, or why the call has failed. */
  readonly outcome: number | { readonly message: string; readonly definite: boolean };
}

type Increment = (key: string) => Promise<Count["outcome"]>;

export function hasFailed({ outcome }: Count): boolean {
  return typeof outcome !== "number";
}

export function isInDoubt({ outcome }: Count): boolean {
  return typeof outcome !== "number" && !outcome.definite;
}

/** Clients that increment keys by 1. Each client takes turns between the first key and one of the others. */
export class Counting {
  readonly counts: Count[] = [];
  /** The names of the clients that are at work. */
  names: string[] = [];
  #loops: Promise<void>[] = [];
  #isOver = false;

  /** @param pauseMs the average pause of a client between two calls */
  constructor(readonly stage: Stage, readonly keys: readonly string[], readonly pauseMs: number) {}

  /** Starts a native client and a Redis client at each of these nodes. */
  async startAt(nodes: readonly number[]): Promise<void> {
    for (const index of nodes) {
      this.startNative(
        `native client of ${nodeName(index)}`,
        await this.stage.cluster.connect({ to: [index] }),
      );
      const redis = await redisAt(this.stage, index);
      this.#start(`Redis client of ${nodeName(index)}`, () => redis.close(), async (key) => {
        const answer = await redis.ask(`INCR ${key}`);
        if (typeof answer === "number") return answer;
        return { message: `${answer}`, definite: !`${answer}`.includes("may have taken effect") };
      });
    }
  }

  /** Sets a native client to work. It is closed at the end. */
  startNative(name: string, client: Client): void {
    this.#start(name, () => client.close(), (key) =>
      client.increment(key).catch((error) => {
        if (error instanceof DenamoError) return { message: error.message, definite: error.definite };
        throw error;
      }));
  }

  #start(by: string, close: () => unknown, increment: Increment): void {
    const { world, sleep } = this.stage;
    const random = world.random.fork(`${by} ${this.counts.length}`);
    const loop = async () => {
      for (let round = 0; !this.#isOver; round++) {
        const key = round % 2 === 0 ? this.keys[0]! : random.pick(this.keys);
        const begunMs = world.now();
        const outcome = await increment(key);
        this.counts.push({ by, key, begunMs, endedMs: world.now(), outcome });
        await sleep(2 * this.pauseMs * random.next());
      }
      await close();
    };
    this.names.push(by);
    this.#loops.push(loop());
  }

  /** Ends all clients. Others may be started afterwards. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#loops);
    [this.#isOver, this.#loops, this.names] = [false, [], []];
  }

  /** The calls that have ended since this time. */
  since(ms: number): Count[] {
    return this.counts.filter(({ endedMs }) => endedMs >= ms);
  }

  /** Lets the clients work for a while, and asserts that each has success, and none a failure. */
  async assertSucceeds(forMs: number, when = ""): Promise<void> {
    const fromMs = this.stage.world.now();
    await this.stage.sleep(forMs);
    assertEquals(this.since(fromMs).filter(hasFailed), [], `calls fail ${when}`);
    const idle = this.names.filter((name) => !this.since(fromMs).some(({ by }) => by === name));
    assertEquals(idle, [], `clients get no answer ${when}`);
  }

  /**
   * Ends all clients, and asserts for each key: no two calls got the same number, a later call got a higher one, and
   * the key has counted each success, and nothing but successes and calls in doubt.
   */
  async assertCounted(client: Client): Promise<void> {
    await this.stop();
    for (const [key, counts] of Map.groupBy(this.counts, ({ key }) => key)) {
      const sure = counts.filter((count) => !hasFailed(count)).map((count) => ({
        ...count,
        sum: Number(count.outcome),
      }));
      let before = { sum: 0, begunMs: -Infinity };
      for (const count of sure.sort((a, b) => a.sum - b.sum)) {
        assert(count.sum > before.sum, `two increments of ${key} returned ${count.sum}`);
        assert(
          count.endedMs >= before.begunMs,
          `an increment of ${key} returned less than ${count.sum} after it`,
        );
        before = { sum: count.sum, begunMs: Math.max(before.begunMs, count.begunMs) };
      }
      const last = await client.increment(key, 0);
      const max = sure.length + counts.filter(isInDoubt).length;
      assert(last >= before.sum && last <= max, `${key} is ${last}, and not from ${before.sum} to ${max}`);
    }
  }
}

/** The keys `k0`, `k1`, and so on. */
export function keysOf(count: number): string[] {
  return Array.from({ length: count }, (_, n) => `k${n}`);
}
