/**
 * Clients that count on shared keys with atomic calls, and never repeat a call. If no change is lost and none counts
 * twice, the changes of a key get the numbers from 1 on, each once.
 */

import type { Client } from "../../mod.ts";
import { sleep } from "../real_processes/helpers/harness.ts";

/** Enough keys that every node leads some. */
const KEYS = 12;
const PAUSE_MS = 10;

/** Clients that count all the time. Each one ends at its first problem. */
export class Counters implements AsyncDisposable {
  /** Number of answered calls. */
  done = 0;
  /** The failed calls and wrong answers, one line each. */
  readonly problems: string[] = [];
  /** The numbers that the acknowledged changes of each key have got. */
  readonly #numbers = new Map(Array.from({ length: KEYS }, (_, at) => [`counter-${at}`, new Set<number>()]));
  readonly #loops: Promise<void>[];
  #isStopping = false;

  /** Begin to count. The clients are closed in the end. */
  constructor(readonly clients: readonly Client[]) {
    this.#loops = clients.map((client) => this.#work(client));
  }

  /** Stop counting, and check that each key has the number of its acknowledged changes. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#loops);
    for (const [key, { size }] of this.#numbers) {
      const { count } = await this.#read(this.clients[0]!, key);
      if (count !== size) this.problems.push(`${key}: ${size} changes were acknowledged, but it is ${count}`);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopping = true;
    await Promise.all([...this.#loops, ...this.clients.map((client) => client.close())]);
  }

  async #work(client: Client): Promise<void> {
    while (!this.#isStopping) {
      for (const [key, numbers] of this.#numbers) {
        try {
          await this.#count(client, key, numbers);
        } catch (error) {
          return void this.problems.push(`${key}: ${error}`);
        }
        await sleep(PAUSE_MS);
      }
    }
  }

  async #count(client: Client, key: string, numbers: Set<number>): Promise<void> {
    const take = (number: number) => {
      if (numbers.has(number)) throw new Error(`two changes got the number ${number}`);
      numbers.add(number);
    };
    const sum = await client.increment(key);
    take(sum);
    const { count, context } = await this.#read(client, key);
    if (count < sum) throw new Error(`${sum} was acknowledged, and a later read shows ${count}`);
    const { isWritten } = await client.compareAndSet(key, String(count + 1), { context });
    if (isWritten) take(count + 1);
    this.done += 3;
  }

  async #read(client: Client, key: string) {
    const got = await client.get(key, { linearizable: true });
    return { count: Number(got.text() ?? 0), context: got.context };
  }
}
