/**
 * Clients that move money between two accounts in transactions, and never repeat a call. If every transaction takes
 * effect on both keys or on neither, the accounts always add up to 0, and one of them counts the commits.
 */

import type { Client } from "../../mod.ts";
import { sleep } from "../real_processes/helpers/harness.ts";

const PAUSE_MS = 20;

/** Clients that try transactions all the time. Each one has its own accounts, and ends at its first problem. */
export class Transfers implements AsyncDisposable {
  /** The failed calls and wrong answers, one line each. */
  readonly problems: string[] = [];
  /** How many transactions each client has committed. */
  readonly #commits: number[];
  readonly #loops: Promise<void>[];
  #isStopping = false;

  /** Begins to transfer. The clients are closed in the end. */
  constructor(readonly clients: readonly Client[]) {
    this.#commits = clients.map(() => 0);
    this.#loops = clients.map((client, index) => this.#work(client, index));
  }

  get committed(): number {
    return this.#commits.reduce((sum, commits) => sum + commits, 0);
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#loops);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopping = true;
    await Promise.all([...this.#loops, ...this.clients.map((client) => client.close())]);
  }

  async #work(client: Client, index: number): Promise<void> {
    const accounts = [`payer-${index}`, `payee-${index}`] as const;
    try {
      while (!this.#isStopping) {
        await client.atomic().increment(accounts[0], -1).increment(accounts[1], 1).commit();
        this.#commits[index]!++;
        const results = await Promise.all(accounts.map((key) => client.get(key, { linearizable: true })));
        const [paid, received] = results.map((result) => Math.abs(Number(result.text() ?? 0)));
        if (paid !== this.#commits[index] || received !== paid) {
          throw new Error(
            `${this.#commits[index]} transfers have committed, but it has paid ${paid} for ${received}`,
          );
        }
        await sleep(PAUSE_MS);
      }
    } catch (error) {
      this.problems.push(`${accounts[0]}: ${error}`);
    }
  }
}
