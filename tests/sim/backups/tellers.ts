/** Clients that move money between accounts as fast as they can, so that a backup meets transactions in every step. */

import type { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";

const ACCOUNTS = Array.from({ length: 24 }, (_, number) => `bank/account${number}`);
const MAX_TELLERS = 8;
/** Each teller counts its transfers in a key of its own, within the transfers. */
const COUNTS = Array.from({ length: MAX_TELLERS }, (_, number) => `bank/count${number}`);
export const TELLER_KEYS: readonly string[] = [...ACCOUNTS, ...COUNTS];
/** How long a teller pauses after a failed transfer. */
const PAUSE_MS = 200;

export interface TellerTime {
  now(): number;
  sleep(ms: number): Promise<void>;
}

/** What the keys of the tellers add up to. */
export interface BankTotals {
  /** The sum of all accounts. Every transfer leaves it at 0. */
  readonly balance: number;
  readonly transfers: number;
}

export async function readTotals(client: Client): Promise<BankTotals> {
  const results = await client.getMany([...TELLER_KEYS], { linearizable: true, timeoutMs: 30_000 });
  const numbers = results.map((result) => Number(result.text() ?? 0));
  const sum = (part: readonly number[]) => part.reduce((sum, number) => sum + number, 0);
  return { balance: sum(numbers.slice(0, ACCOUNTS.length)), transfers: sum(numbers.slice(ACCOUNTS.length)) };
}

export class Tellers {
  acknowledged = 0;
  readonly failures: string[] = [];
  slowestMs = 0;
  #isOver = false;
  readonly #ended: Promise<unknown>;

  /** Starts one teller for each client. `pauseMs` lies between two transfers of a teller. */
  constructor(clients: readonly Client[], readonly time: TellerTime, readonly pauseMs = 0) {
    this.#ended = Promise.all(clients.map((client, teller) => this.#work(client, teller, clients.length)));
  }

  async #work(client: Client, teller: number, tellers: number): Promise<void> {
    const own = ACCOUNTS.filter((_, number) => number % tellers === teller);
    for (let turn = 0; !this.#isOver; turn++) {
      const [from, to] = [own[turn % own.length]!, own[(turn + 1) % own.length]!];
      // The amounts differ, so that two torn transfers cannot cancel each other.
      const amount = 1 + turn * MAX_TELLERS + teller;
      const startMs = this.time.now();
      try {
        await client.atomic().increment(from, -amount).increment(to, amount).increment(COUNTS[teller]!, 1)
          .commit();
        this.acknowledged++;
        this.slowestMs = Math.max(this.slowestMs, this.time.now() - startMs);
        if (this.pauseMs > 0) await this.time.sleep(this.pauseMs);
      } catch (error) {
        if (!(error instanceof DenamoError)) throw error;
        this.failures.push(error.message);
        await this.time.sleep(PAUSE_MS);
      }
    }
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#ended;
  }
}
