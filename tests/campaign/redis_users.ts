/**
 * Redis clients that use several keys at once, and never repeat a command. Each one has its own keys and its own node,
 * so it knows every reply in advance. Before its node is stopped, it is paused, as a load balancer would drain it.
 */

import type { Answer, RedisClient } from "../../net/redis/testing/redis_client.ts";
import { equal } from "../../storage/util/testing/assert.ts";
import type { Fleet, NodeNumber } from "../real_processes/helpers/fleet.ts";
import { sleep } from "../real_processes/helpers/harness.ts";
import { connectToRedis } from "../real_processes/helpers/security.ts";

const PAUSE_MS = 20;
const CONNECT_MS = 10_000;

/** A pipeline: its commands, each with the reply that it must get. */
type Exchange = readonly (readonly [command: string, reply: Answer])[];

/** Clients that work all the time. Each one ends at its first problem. */
export class RedisUsers implements AsyncDisposable {
  /** The number of commands that got the right reply. */
  done = 0;
  /** The failed commands and wrong replies, one line each. */
  readonly problems: string[] = [];
  /** How many rounds the client of each node has completed. */
  readonly #rounds = new Map<NodeNumber, number>();
  readonly #running = new Map<
    NodeNumber,
    { readonly stop: AbortController; readonly ended: Promise<void> }
  >();

  /** Starts a client at each running node. */
  constructor(readonly fleet: Fleet) {
    for (const place of fleet.places) this.resume(place);
  }

  /** Resolves when the client of this node has completed its round, and has closed its connection. */
  async pause(place: NodeNumber): Promise<void> {
    const { stop, ended } = this.#running.get(place)!;
    stop.abort();
    await ended;
  }

  resume(place: NodeNumber): void {
    const stop = new AbortController();
    const ended = this.#work(place, stop.signal).catch((error) => {
      this.problems.push(`the Redis client of ${this.fleet.address(place)}: ${error}`);
    });
    this.#running.set(place, { stop, ended });
  }

  async stop(): Promise<void> {
    await Promise.all(this.#running.keys().map((place) => this.pause(place)));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #work(place: NodeNumber, signal: AbortSignal): Promise<void> {
    const redis = await connectToRedis(this.fleet.security, this.fleet.redisPorts[place]!, CONNECT_MS);
    try {
      do {
        const round = 1 + (this.#rounds.get(place) ?? 0);
        for (const exchange of exchangesOf(`redis-${place}`, round)) await this.#send(redis, exchange);
        this.#rounds.set(place, round);
        await sleep(PAUSE_MS);
      } while (!signal.aborted);
    } finally {
      redis.close();
    }
  }

  async #send(redis: RedisClient, exchange: Exchange): Promise<void> {
    const answers = await redis.pipeline(exchange.map(([command]) => command));
    for (const [at, [command, reply]] of exchange.entries()) {
      if (!equal(answers[at], reply)) {
        throw new Error(`${command} got ${Deno.inspect(answers[at])} instead of ${Deno.inspect(reply)}`);
      }
      this.done++;
    }
  }
}

/** A round first reads what the previous one has left. Its last pipeline has enough writes to run as a group. */
function exchangesOf(prefix: string, round: number): Exchange[] {
  const [a, b, moved, x, y, z] = ["a", "b", "moved", "x", "y", "z"].map((name) => `${prefix}:${name}`);
  const [before, now] = [round === 1 ? null : `${round - 1}`, `${round}`];
  return [
    [[`MGET ${a} ${b} ${moved} ${z}`, [null, before, before, before]]],
    [[`MSET ${a} ${now} ${b} ${now}`, "OK"]],
    [[`MGET ${a} ${b}`, [now, now]]],
    [[`RENAME ${a} ${moved}`, "OK"]],
    [
      [`GET ${x}`, before],
      [`INCR ${x}`, round],
      [`INCR ${y}`, round],
      [`GET ${moved}`, now],
      [`SET ${z} ${now}`, "OK"],
      [`MGET ${x} ${y} ${z}`, [now, now, now]],
    ],
  ];
}
