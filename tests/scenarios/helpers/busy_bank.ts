/** Accounts between which transactions move money, and which they rename, for the readers of many keys. */

import { run } from "../../../cli/run.ts";
import type { AtomicFileWriter } from "../../../cli/common/text_files.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import type { Client } from "../../../net/client/client.ts";
import { times } from "./redis_scene.ts";
import type { Stage } from "./stage.ts";

export const BALANCE = 100;

export interface BankOptions {
  readonly prefix?: string;
  /** The accounts of the transfers. */
  readonly accounts?: number;
  /** How many clients make transfers. */
  readonly payers?: number;
  /** How many clients each rename one further account over and over. */
  readonly renamers?: number;
  /** How long each client is idle between two transactions. */
  readonly idleMs?: number;
}

export class BusyBank {
  readonly accounts: readonly string[];
  /** The number of keys, and the sum of their values, in every state between two transactions. */
  readonly whole: { readonly keys: number; readonly total: number };
  readonly failures: unknown[] = [];
  commits = 0;
  slowestMs = 0;
  readonly #options: Required<BankOptions>;
  #work: Promise<unknown> = Promise.resolve();
  #isRunning = false;

  constructor(readonly stage: Stage, readonly client: Client, options: BankOptions = {}) {
    this.#options = { prefix: "bank:", accounts: 30, payers: 4, renamers: 2, idleMs: 0, ...options };
    const { prefix, accounts, renamers } = this.#options;
    this.accounts = times(accounts, (n) => `${prefix}${n}`);
    this.whole = { keys: accounts + renamers, total: (accounts + renamers) * BALANCE };
  }

  async start(): Promise<this> {
    const { client, accounts } = this;
    const { prefix, payers, renamers } = this.#options;
    const { random } = this.stage.world.environment("bank");
    const names = times(renamers, (n) => `${prefix}renamed:${n}`);
    await client.setMany([...accounts, ...names].map((key) => [key, BALANCE]), { linearizable: true });
    this.#isRunning = true;
    const pay = () => {
      const from = random.integer(accounts.length);
      const to = (from + 1 + random.integer(accounts.length - 1)) % accounts.length;
      return client.atomic().increment(accounts[from]!, -1).increment(accounts[to]!, 1).commit();
    };
    const rename = async (n: number) => {
      const next = `${prefix}${random.integer(2 ** 30)}:${n}`;
      await client.atomic().delete(names[n]!).set(next, BALANCE).commit();
      names[n] = next;
    };
    this.#work = Promise.all([
      ...times(payers, () => this.#repeat(pay)),
      ...times(renamers, (n) => this.#repeat(() => rename(n))),
    ]);
    return this;
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#work;
  }

  async #repeat(commit: () => Promise<unknown>): Promise<void> {
    const { world, sleep } = this.stage;
    while (this.#isRunning) {
      const begunAt = world.now();
      await commit().then(() => this.commits++, (error) => this.failures.push(error));
      this.slowestMs = Math.max(this.slowestMs, world.now() - begunAt);
      await sleep(this.#options.idleMs);
    }
  }
}

export function summarize(values: readonly unknown[]): BusyBank["whole"] {
  return { keys: values.length, total: values.reduce<number>((sum, value) => sum + Number(value), 0) };
}

/** Runs `denamo export` with these words through a client. A file is kept in memory. */
export async function exportWith(stage: Pick<Stage, "world">, client: Client, ...words: string[]) {
  const cli = new CliWorld({ environment: stage.world.environment("cli") });
  cli.connect = () => Promise.resolve(client);
  let file = "";
  cli.createFile = () =>
    ({
      write: (content) =>
        void (file += typeof content === "string" ? content : new TextDecoder().decode(content)),
      keepLines(isKept) {
        file = file.split("\n").slice(0, -1).filter(isKept).map((line) => `${line}\n`).join("");
        return Promise.resolve();
      },
      finish() {},
      abandon() {},
    }) as AtomicFileWriter;
  const code = await run(["export", ...words], cli);
  return { code, file, out: cli.stdout, err: cli.stderr };
}

/** Returns the key and the value of each line of an export. */
export function storedByLines(text: string): (readonly [string, string])[] {
  return text.split("\n").slice(0, -1).map((line) => JSON.parse(line))
    .map(({ key, values }) => [key, values[0].value]);
}

export function valuesOfLines(text: string): string[] {
  return storedByLines(text).map(([, value]) => value);
}

export function valuesOfCommands(text: string): string[] {
  return storedByCommands(text).map(([, value]) => value);
}

/** Returns the keys and values that Redis has after the commands of an export. None may contain a line break. */
export function storedByCommands(text: string): (readonly [string, string])[] {
  const stored = new Map<string, string>();
  for (const command of text.split(/\*\d+\r\n/).slice(1)) {
    const [name, key, value] = command.split("\r\n").filter((_, at) => at % 2 === 1);
    if (name === "SET") stored.set(key!, value!);
    else if (name === "DEL") stored.delete(key!);
  }
  return [...stored];
}
