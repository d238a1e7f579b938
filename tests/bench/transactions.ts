/** `deno task bench transactions`: the rate of transfers between accounts on three nodes, beside etcd's `Txn`. */

import { type Values, withDefault } from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import { Client } from "../../net/client/client.ts";
import { DenamoError } from "../../net/client/errors.ts";
import { BenchCluster, print, printTable, say } from "./bench_cluster.ts";
import { buildGoClient, sendLoad } from "./go_client.ts";
import { startEtcd } from "./rivals.ts";
import { median, rotationOf } from "./rounds.ts";
import { cpuMsOf, describeDisturbance, type Disturbance, type Processes, Turns } from "./turns.ts";
import { refuse } from "./ycsb/ycsb.ts";

export const TRANSACTIONS_FLAGS = {
  systems: withDefault(
    kind.list(kind.choice("denamo", "etcd")),
    ["denamo", "etcd"],
    "The stores; etcd needs Go",
  ),
  clients: withDefault(kind.integer(1, 1_000), 50, "Callers, each with one transfer in flight"),
  accounts: withDefault(kind.integer(2, 1_000_000), 1_000, "The number of accounts"),
  seconds: withDefault(kind.number(0.01, 600), 5, "The length of a turn"),
  rounds: withDefault(kind.integer(1, 100), 3, "How often everything is measured; the medians are shown"),
};
type Options = Values<typeof TRANSACTIONS_FLAGS>;

/** The time limit of a transfer with its retries. etcd's client has the same. */
const PATIENT = { timeoutMs: 30_000 };

interface TurnFigures {
  readonly perSecond: number;
  /** The CPU time of all servers per transfer. */
  readonly cpuUs: number;
  readonly p99Ms: number;
  readonly failed: number;
}

/** One way to make a transfer on one system. `isHot` means that all transfers go to the same account. */
interface Contestant {
  readonly name: string;
  readonly system: Processes;
  run(isHot: boolean): Promise<TurnFigures>;
}

type Transfer = (client: Client, from: string, to: string) => Promise<unknown>;

const TRANSFERS: Readonly<Record<string, Transfer>> = {
  "denamo, transact": (client, from, to) =>
    client.transact(async (tx) => {
      const [source, target] = await tx.getMany<number>([from, to]);
      tx.set(from, (source!.json() ?? 0) - 1);
      tx.set(to, (target!.json() ?? 0) + 1);
    }, PATIENT),
  "denamo, two increments": (client, from, to) =>
    client.atomic().increment(from, -1).increment(to, 1).commit(PATIENT),
};

export async function benchTransactions(options: Options): Promise<number> {
  if (Deno.build.os !== "linux") return refuse("bench transactions needs Linux");
  await using stack = new AsyncDisposableStack();
  const contestants = [
    ...options.systems.includes("denamo") ? await startDenamo(stack, options) : [],
    ...options.systems.includes("etcd") ? [await startRival(stack, options)] : [],
  ];
  using turns = new Turns([...new Set(contestants.map(({ system }) => system))]);
  const cases = [false, true].flatMap((isHot) =>
    contestants.map((contestant) => ({ isHot, contestant, figures: [] as (TurnFigures & Disturbance)[] }))
  );
  // Round 0 warms the systems up.
  for (let round = 0; round <= options.rounds; round++) {
    for (const { isHot, contestant, figures } of rotationOf(cases)) {
      say(`round ${round}: ${contestant.name}${isHot ? ", one hot key" : ""}`);
      const turn = await turns.take(contestant.system, () => contestant.run(isHot));
      if (round > 0) figures.push(turn);
    }
  }
  printTable(cases.map(({ isHot, contestant, figures }) => ({
    "system": contestant.name,
    "accounts": isHot ? "one is hot" : options.accounts,
    "transfers/s": Math.round(median(figures.map(({ perSecond }) => perSecond))),
    "CPU µs": Math.round(median(figures.map(({ cpuUs }) => cpuUs))),
    "p99 ms": Math.round(median(figures.map(({ p99Ms }) => p99Ms))),
    "failed": figures.reduce((sum, { failed }) => sum + failed, 0),
  })));
  print(describeDisturbance(cases.flatMap(({ figures }) => figures)));
  return 0;
}

/** Each caller has its own client, because one client would run its transactions on a key one after the other. */
async function startDenamo(stack: AsyncDisposableStack, options: Options): Promise<Contestant[]> {
  const { fleet } = stack.use(await BenchCluster.start(3));
  const system = { pids: fleet.pids };
  return Object.entries(TRANSFERS).map(([name, transfer]) => ({
    name,
    system,
    async run(isHot) {
      // The connections are new in each turn, because a node that was suspended closes its old ones.
      await using connected = new AsyncDisposableStack();
      const connect = async () => connected.use(await Client.connect(fleet.addresses(), PATIENT));
      const clients = await Array.fromAsync({ length: options.clients }, connect);
      const figures = await runCallers(clients, system, options, (client) => {
        const to = isHot ? 0 : randomBelow(options.accounts);
        const from = (to + 1 + randomBelow(options.accounts - 1)) % options.accounts;
        return transfer(client, `account:${from}`, `account:${to}`);
      });
      await checkTotal(clients[0]!, options.accounts);
      return figures;
    },
  }));
}

async function runCallers(
  clients: readonly Client[],
  system: Processes,
  { seconds }: Options,
  call: (client: Client) => Promise<unknown>,
): Promise<TurnFigures> {
  const latenciesMs: number[] = [];
  let failed = 0;
  const beforeMs = cpuMsOf([system]);
  const startedAt = performance.now();
  await Promise.all(clients.map(async (client) => {
    while (performance.now() < startedAt + 1_000 * seconds) {
      const beganAt = performance.now();
      await call(client).catch((error) => {
        if (!(error instanceof DenamoError)) throw error;
        failed++;
      });
      latenciesMs.push(performance.now() - beganAt);
    }
  }));
  return {
    perSecond: 1_000 * (latenciesMs.length - failed) / (performance.now() - startedAt),
    cpuUs: 1_000 * (cpuMsOf([system]) - beforeMs) / latenciesMs.length,
    p99Ms: latenciesMs.toSorted((a, b) => a - b)[Math.floor(0.99 * (latenciesMs.length - 1))]!,
    failed,
  };
}

/** @throws {Error} if the transfers have created or destroyed money */
async function checkTotal(client: Client, accounts: number): Promise<void> {
  const keys = Array.from({ length: accounts }, (_, number) => `account:${number}`);
  const balances = await client.getMany<number>(keys, { ...PATIENT, linearizable: true });
  const total = balances.reduce((sum, balance) => sum + (balance.json() ?? 0), 0);
  if (total !== 0) throw new Error(`the balances add up to ${total} instead of 0`);
}

async function startRival(stack: AsyncDisposableStack, options: Options): Promise<Contestant> {
  await buildGoClient();
  const { urls, pids } = await startEtcd(stack);
  const target = { protocol: "etcd", addresses: urls, pids } as const;
  const { accounts: keys, seconds, clients } = options;
  return {
    name: "etcd, Txn",
    system: target,
    async run(isHot) {
      const figures = await sendLoad(target, { keys, seconds, writeShare: 1, transfers: { clients, isHot } });
      const failed = Object.values(figures.errors).reduce((sum, count) => sum + count, 0);
      const perSecond = (figures.requests - failed) / figures.seconds;
      return { perSecond, cpuUs: figures.cpuUs, p99Ms: figures.latencyMs.p99, failed };
    },
  };
}

function randomBelow(limit: number): number {
  return Math.floor(Math.random() * limit);
}
