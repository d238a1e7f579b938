/** `deno task bench transaction-stress`: what a killed coordinator, overload and a long run do to three real nodes. */

import { type Values, withDefault } from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import { Client } from "../../net/client/client.ts";
import { DenamoError } from "../../net/client/errors.ts";
import type { Fleet } from "../real_processes/helpers/fleet.ts";
import { denamo, sleep } from "../real_processes/helpers/harness.ts";
import { atMost, BenchCluster, print, printTable, say } from "./bench_cluster.ts";
import { checkTotal } from "./transactions.ts";

const PARTS = ["kill", "overload", "leftovers"] as const;

export const TRANSACTION_STRESS_FLAGS = {
  parts: withDefault(kind.list(kind.choice(...PARTS)), [...PARTS], `What to run: ${PARTS}`),
  clients: withDefault(kind.integer(1, 200), 50, "Callers under the usual load"),
  seconds: withDefault(kind.number(0.01, 600), 10, "The length of each step of the overload"),
  transactions: withDefault(
    kind.integer(1, 10_000_000),
    100_000,
    "Transfers before the search for leftovers",
  ),
};
type Options = Values<typeof TRANSACTION_STRESS_FLAGS>;

const ACCOUNTS = Array.from({ length: 1_000 }, (_, number) => `account:${number}`);
const PATIENT = { timeoutMs: 30_000 };
/** How soon the keys of a killed coordinator must be free. */
const FREE_MS = 1_500;

interface Tally {
  readonly latenciesMs: number[];
  failed: number;
}

/** A line of `denamo storage dump`. */
interface DumpedKey {
  readonly key?: string;
  readonly siblings: readonly unknown[];
  readonly intents?: readonly unknown[];
}

export async function benchTransactionStress(options: Options): Promise<number> {
  await using cluster = await BenchCluster.start(3);
  const { fleet } = cluster;
  if (options.parts.includes("kill")) await killCoordinators(fleet, options);
  if (options.parts.includes("overload")) await overload(fleet, options);
  if (options.parts.includes("leftovers")) await findLeftovers(fleet, options);
  return 0;
}

/** Kills each node in turn while it coordinates transfers, and times increments of all keys that it may hold. */
async function killCoordinators(fleet: Fleet, { clients }: Options): Promise<void> {
  const rows = [];
  for (const victim of fleet.places) {
    say(`killing node ${victim + 1}`);
    await using doomed = await fleet.connect(victim);
    await using survivor = await fleet.connect((victim + 1) % 3);
    const keys = ACCOUNTS.slice(0, 2 * clients);
    const stop = new AbortController();
    const load = repeat(
      clients,
      stop.signal,
      (n) =>
        doomed.atomic().increment(keys[2 * n]!, -1).increment(keys[2 * n + 1]!, 1).commit({
          signal: stop.signal,
        }),
    );
    await sleep(3_000);
    const killedAt = performance.now();
    await fleet.kill(victim);
    stop.abort();
    const { failed } = await eachOnce(keys, (key) => survivor.increment(key, 0));
    const freeMs = Math.round(performance.now() - killedAt);
    await load;
    await checkTotal(survivor, ACCOUNTS.length);
    rows.push({
      "killed": `node ${victim + 1}`,
      "free after ms": freeMs,
      failed,
      "goal": atMost(freeMs, FREE_MS),
    });
    await fleet.boot(victim);
    await fleet.whole(({ state }) => state === "serving");
  }
  printTable(rows);
}

/** Runs the usual load, ten times as many callers, and the usual load again, beside calls on other keys. */
async function overload(fleet: Fleet, { clients, seconds }: Options): Promise<void> {
  const rows = [];
  for (const [step, factor] of [["usual", 1], ["ten times", 10], ["usual again", 1]] as const) {
    say(`overload: ${step}`);
    await using stack = new AsyncDisposableStack();
    const connect = async () => stack.use(await Client.connect(fleet.addresses()));
    const callers = await Array.fromAsync({ length: factor * clients }, connect);
    const bystander = await connect();
    const otherCalls = [
      () => bystander.get("other:plain"),
      () => bystander.set("other:plain", 1),
      () => bystander.increment("other:counter"),
    ];
    const end = AbortSignal.timeout(1_000 * seconds);
    const [transfers, others] = await Promise.all([
      repeat(callers.length, end, (n) => transferAtRandom(callers[n]!)),
      repeat(otherCalls.length, end, (n) => otherCalls[n]!()),
    ]);
    await checkTotal(bystander, ACCOUNTS.length);
    rows.push({
      "load": step,
      "transfers/s": Math.round(transfers.latenciesMs.length / seconds),
      "failed": transfers.failed,
      "other calls": others.latenciesMs.length,
      "their p99 ms": p99Of(others),
      "their failures": others.failed,
    });
  }
  printTable(rows);
}

/** Runs many transfers, stops the nodes, and counts what each directory holds. */
async function findLeftovers(fleet: Fleet, { clients, transactions }: Options): Promise<void> {
  {
    say(`running ${transactions.toLocaleString("en")} transfers`);
    await using client = await Client.connect(fleet.addresses(), PATIENT);
    const done = new AbortController();
    let begun = 0;
    const { failed } = await repeat(clients, done.signal, () => {
      if (++begun === transactions) done.abort();
      return transferAtRandom(client);
    });
    print(`${failed} of ${begun.toLocaleString("en")} transfers failed`);
    await checkTotal(client, ACCOUNTS.length);
  }
  await sleep(2_000); // for the last finishes, and for the copies that no majority has needed
  const places = fleet.places;
  await Promise.all(places.map((place) => fleet.stop(place)));
  printTable(await Promise.all(places.map((place) => countObjects(fleet, place))));
}

/** The dump lists every key except the ledgers and the terms, of which each partition has at most one. */
async function countObjects(fleet: Fleet, place: number): Promise<Record<string, string | number>> {
  const { code, out, err } = await denamo(["storage", "dump", fleet.directory(place), "--json"]);
  if (code !== 0) throw new Error(err);
  const objects: DumpedKey[] = out.trimEnd().split("\n").map((line) => JSON.parse(line));
  const count = (matches: (object: DumpedKey) => boolean) => objects.filter(matches).length;
  return {
    "directory": `node ${place + 1}`,
    "keys": objects.length,
    "unexpected keys": count(({ key = "" }) => !/^(account|other):/.test(key)),
    "with intents": count(({ intents }) => intents !== undefined),
    "with siblings": count(({ siblings }) => siblings.length > 1),
  };
}

function transferAtRandom(client: Client): Promise<unknown> {
  const from = Math.floor(Math.random() * ACCOUNTS.length);
  const to = (from + 1 + Math.floor(Math.random() * (ACCOUNTS.length - 1))) % ACCOUNTS.length;
  return client.atomic().increment(ACCOUNTS[from]!, -1).increment(ACCOUNTS[to]!, 1).commit();
}

/** Lets each caller make one call after the other until `end`. Only calls that succeed have a latency. */
async function repeat(
  callers: number,
  end: AbortSignal,
  call: (caller: number) => Promise<unknown>,
): Promise<Tally> {
  const tally: Tally = { latenciesMs: [], failed: 0 };
  await Promise.all(Array.from({ length: callers }, async (_, caller) => {
    while (!end.aborted) await record(tally, () => call(caller));
  }));
  return tally;
}

async function eachOnce(keys: readonly string[], call: (key: string) => Promise<unknown>): Promise<Tally> {
  const tally: Tally = { latenciesMs: [], failed: 0 };
  await Promise.all(keys.map((key) => record(tally, () => call(key))));
  return tally;
}

async function record(tally: Tally, call: () => Promise<unknown>): Promise<void> {
  const beganAt = performance.now();
  try {
    await call();
    tally.latenciesMs.push(performance.now() - beganAt);
  } catch (error) {
    if (!(error instanceof DenamoError)) throw error;
    tally.failed++;
    await sleep(1); // a call that fails at once must not starve the timers
  }
}

function p99Of({ latenciesMs }: Tally): number {
  return Math.round(
    latenciesMs.toSorted((a, b) => a - b)[Math.floor(0.99 * (latenciesMs.length - 1))] ?? NaN,
  );
}
