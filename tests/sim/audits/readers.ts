/** The ways in which an audit reads the bank. */

import type { Client } from "../../../net/client/client.ts";
import type { ListOptions } from "../../../net/client/client_options.ts";
import { Retrier } from "../../../net/client/retrier.ts";
import type { GetResult } from "../../../net/client/results.ts";
import type { Answer } from "../../../net/redis/testing/redis_client.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import type { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { exportWith, storedByCommands, storedByLines } from "../../scenarios/helpers/busy_bank.ts";
import { TELLER_KEYS } from "../backups/tellers.ts";
import type { ReaderName } from "../plans/audits.ts";
import type { RedisStrings } from "../redis_strings.ts";
import { BANK, VAULT, VAULT_ACCOUNTS } from "./clerks.ts";
import type { Statement } from "./statement.ts";

export interface ReaderTools {
  readonly world: Simulation;
  readonly client: Client;
  readonly redis: RedisStrings;
  /** Opens a further client, for an export, which closes it. */
  connect(): Promise<Client>;
}

export interface BankReader {
  /** Whether it asks only R owners, so that it promises nothing if those are no majority. */
  readonly isPlain: boolean;
  /** Returns null if the reader has said that its result may not be whole, or has needed several pages. */
  read(tools: ReaderTools): Promise<Statement | null>;
}

const ACCOUNTS = [...TELLER_KEYS, ...VAULT_ACCOUNTS];

export const READERS: Readonly<Record<ReaderName, BankReader>> = {
  "list": listing({ prefix: BANK }),
  "reverse list": listing({ prefix: BANK, reverse: true }),
  "tagged list": listing({ prefix: VAULT }),
  "keys": {
    isPlain: true,
    async read({ client }) {
      const keys = await onOnePage((signal) => client.keys({ prefix: BANK, signal }));
      return keys && { prefix: BANK, keys };
    },
  },
  "getMany": gettingMany(false),
  "linearizable getMany": gettingMany(true),
  "MGET": {
    isPlain: false,
    async read({ redis }) {
      // `ask` would take a negative number for an error.
      const replies: Answer[] = [];
      await redis.exchange([["MGET", ...ACCOUNTS]], (reply) => replies.push(reply));
      const [values] = replies;
      if (!Array.isArray(values)) return null;
      return { prefix: BANK, values: new Map(ACCOUNTS.map((key, at) => [key, Number(values[at])])) };
    },
  },
  "KEYS": {
    isPlain: false,
    read: async ({ redis }) => ({ prefix: BANK, keys: await redis.ask(`KEYS ${BANK}*`) as string[] }),
  },
  "JSON export": { isPlain: true, read: exporting("jsonl", storedByLines) },
  "Redis export": { isPlain: false, read: exporting("redis", storedByCommands) },
};

function listing(options: ListOptions & { readonly prefix: string }): BankReader {
  return {
    isPlain: true,
    async read({ client }) {
      const entries = await onOnePage((signal) => client.list({ ...options, signal }));
      if (entries === null || entries.some(({ sloppy }) => sloppy)) return null;
      const values = new Map(entries.map((entry) => [entry.key, numberIn(entry)]));
      return { prefix: options.prefix, keys: entries.map(({ key }) => key), values };
    },
  };
}

function gettingMany(linearizable: boolean): BankReader {
  return {
    isPlain: !linearizable,
    async read({ client }) {
      const found = await client.getMany(ACCOUNTS, { linearizable });
      if (found.some(({ sloppy }) => sloppy)) return null;
      return { prefix: BANK, values: new Map(ACCOUNTS.map((key, at) => [key, numberIn(found[at]!)])) };
    },
  };
}

function exporting(
  format: string,
  parse: (file: string) => (readonly [string, string])[],
): BankReader["read"] {
  return async ({ world, connect }) => {
    const { code, file } = await exportWith(
      { world },
      await connect(),
      "file",
      "--prefix",
      BANK,
      "--format",
      format,
    );
    if (code !== 0) return null;
    const stored = parse(file);
    const values = new Map(stored.map(([key, value]) => [key, Number(value)]));
    return { prefix: BANK, keys: stored.map(([key]) => key), values };
  };
}

function numberIn(found: Pick<GetResult, "text">): number {
  return Number(found.text() ?? 0);
}

/** The pages that each listing has fetched. A listing is known by its signal. */
const pageCounts = new WeakMap<AbortSignal, number>();

/** Counts pages until the result is disposed of. The client's iterators do not show where a page ends. */
export function countPages(): Disposable {
  const scope = replacementScope();
  const count = (signal: AbortSignal | undefined): void => {
    if (signal !== undefined) pageCounts.set(signal, (pageCounts.get(signal) ?? 0) + 1);
  };
  replaceMethod(Retrier.prototype, "list", (list) =>
    function (this: Retrier, request, options) {
      count(options.signal);
      return list.call(this, request, options);
    });
  replaceMethod(Retrier.prototype, "keys", (keys) =>
    function (this: Retrier, request, options) {
      count(options.signal);
      return keys.call(this, request, options);
    });
  return scope;
}

async function onOnePage<T>(list: (signal: AbortSignal) => AsyncIterable<T>): Promise<T[] | null> {
  const { signal } = new AbortController();
  const entries = await Array.fromAsync(list(signal));
  return pageCounts.get(signal) === 1 ? entries : null;
}
