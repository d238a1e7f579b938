/**
 * Runs a cluster of real processes while clients use the same few keys at all Redis ports, while others run
 * transactions, and while one kind of fault happens again and again.
 * Then Porcupine decides whether the replies are linearizable.
 */

import { counted } from "../../cli/common/paint.ts";
import { sleep, until } from "../real_processes/helpers/harness.ts";
import { Fleet, type NodeNumber } from "../real_processes/helpers/fleet.ts";
import type { SlowDisk } from "../real_processes/helpers/slow_disk.ts";
import { pick, RecordingClients } from "./linearizable_clients.ts";
import { TransactionClients } from "./linearizable_transactions.ts";
import type { KeyVerdicts, Porcupine } from "./porcupine.ts";

/** The names of the scenarios. */
export const SCENARIOS = ["calm", "kill", "pause", "cut", "join-leave", "replace"] as const;

/** Options of a run. */
export interface LinearizableRun {
  readonly scenario: typeof SCENARIOS[number];
  /** Number of nodes at the beginning; at least 3. */
  readonly nodes: number;
  /** No fault begins after this time. The first fault always happens, and each fault runs to its end. */
  readonly seconds: number;
  /** More flags for every node. */
  readonly flags: readonly string[];
  /** Delays the reads of the nodes, which then also keep few records in memory. */
  readonly slowDisk?: SlowDisk | undefined;
  /** The directory for a history that is wrong or undecided. */
  readonly directory: string;
}

/** The result of a run. */
export interface LinearizableOutcome extends KeyVerdicts {
  /** The numbers of calls that were answered, that have certainly had no effect, and that are in doubt. */
  readonly answered: number;
  readonly failed: number;
  readonly inDoubt: number;
  /** The numbers of transactions that have committed writes of several keys, at the native and at the Redis port. */
  readonly committed: number;
  readonly redisCommitted: number;
  /** A noun for each fault whose effect was observed, such as `kill`. */
  readonly faults: readonly string[];
  /** The longest time for which one of the probed keys could not be changed. */
  readonly longestStallMs: number;
  /** Why the run could not go on to its end; null if it could. */
  readonly error: string | null;
}

/** A run proves too little with fewer answered calls than this, or than this many for each second. */
const MIN_ANSWERS = 500;
const MIN_ANSWERS_PER_SECOND = 20;
/** A run proves too little about transactions if fewer than this have written several keys at either port. */
const MIN_COMMITS = 10;
/** At least this many calls are answered before each fault, and after the last one. */
const ANSWERS_BETWEEN = 250;
/** At least this many transactions commit at each port at those times. */
const COMMITS_BETWEEN = 5;
const COOLDOWN_MS = 1_000;
/** The durations of successive faults. Gossip notices only the long ones. */
const FAULTS_MS = [6_000, 500, 2_500];

/** What a fault works with. */
interface Stage {
  readonly fleet: Fleet;
  readonly members: Set<NodeNumber>;
  readonly faults: string[];
  /** The node that the fault hits, and another member. */
  readonly victim: NodeNumber;
  readonly other: NodeNumber;
  readonly durationMs: number;
}

/** Each function causes a fault and ends it. */
const FAULTS: Readonly<Record<LinearizableRun["scenario"], (stage: Stage) => Promise<void>>> = {
  calm: () => Promise.resolve(),
  async kill({ fleet, faults, victim, durationMs }) {
    await fleet.kill(victim);
    faults.push("kill");
    await sleep(durationMs);
    await fleet.boot(victim);
  },
  async pause({ fleet, faults, victim, durationMs }) {
    fleet.servers[victim]!.signal("SIGSTOP");
    faults.push("pause");
    await sleep(durationMs);
    fleet.servers[victim]!.signal("SIGCONT");
  },
  async cut({ fleet, faults, victim, other, durationMs }) {
    const wires = fleet.wires!;
    const before = wires.heldUp;
    wires.cut(victim, other);
    wires.cut(other, victim);
    await sleep(durationMs);
    wires.heal();
    if (wires.heldUp > before) faults.push("cut");
  },
  async "join-leave"({ fleet, members, faults, victim, other }) {
    const fresh = Array.from({ length: members.size + 1 }, (_, place) => place).find((place) =>
      !members.has(place)
    )!;
    await fleet.boot(fresh);
    await fleet.command(fresh, ["join-cluster", "--known-cluster-node", fleet.address(other)]);
    members.add(fresh);
    await atRest(fleet, members);
    faults.push("join");
    await fleet.command(victim, ["leave", "--no-wait"]);
    await until("the end of the node that leaves", () => !fleet.servers[victim]!.alive);
    members.delete(victim);
    await fleet.kill(victim);
    fleet.wipe(victim);
    await atRest(fleet, members);
    faults.push("leave");
  },
  async replace({ fleet, members, faults, victim, other }) {
    await fleet.kill(victim);
    members.delete(victim);
    fleet.wipe(victim);
    await fleet.boot(victim);
    await fleet.command(victim, [
      "replace",
      fleet.address(victim),
      "--known-cluster-node",
      fleet.address(other),
    ]);
    members.add(victim);
    await atRest(fleet, members); // a second lost disk before this could lose acknowledged writes
    faults.push("replacement");
  },
};

/** Runs one scenario, and checks its history. Rejects only if the cluster does not start or the checker fails. */
export async function linearizableRun(
  run: LinearizableRun,
  porcupine: Porcupine,
): Promise<LinearizableOutcome> {
  const { calls, ...outcome } = await record(run);
  const inDoubt = calls.filter(({ reply }) => reply === null).length;
  return {
    ...outcome,
    answered: calls.length - inDoubt,
    inDoubt,
    ...await porcupine.check(calls, run.directory),
  };
}

async function record({ scenario, nodes, seconds, flags, slowDisk }: LinearizableRun) {
  const maxNodes = nodes + 1;
  await using fleet = await Fleet.start({
    nodes,
    maxNodes: maxNodes,
    flags,
    variables: slowDisk?.variables,
    runtimeFlags: slowDisk ? ["--preload", import.meta.resolve("./cold_preload.ts")] : [],
    isSecured: true,
    hasRedis: true,
    hasWires: scenario === "cut",
  });
  await atRest(fleet, new Set(fleet.places));
  await using clients = new RecordingClients(fleet, maxNodes);
  const { members } = clients;
  await using transactions = new TransactionClients(fleet, members, maxNodes);
  const faults: string[] = [];
  const coolDown = async () => {
    const enough = clients.answered + ANSWERS_BETWEEN;
    const enoughCommits = transactions.committed + COMMITS_BETWEEN;
    const enoughRedisCommits = transactions.redisCommitted + COMMITS_BETWEEN;
    await sleep(COOLDOWN_MS);
    await until(`${ANSWERS_BETWEEN} more answers`, () => clients.answered >= enough);
    await until(
      `${COMMITS_BETWEEN} more commits`,
      () => transactions.committed >= enoughCommits && transactions.redisCommitted >= enoughRedisCommits,
    );
    const ended = [...members].map((place) => fleet.servers[place]!).find(({ alive }) => !alive);
    if (ended) throw new Error(`a node has ended by itself: ${ended.err.slice(-3).join("; ")}`);
  };
  let error: string | null = null;
  try {
    const end = performance.now() + seconds * 1_000;
    await coolDown();
    for (let round = 0; round === 0 || performance.now() < end; round++) {
      const victim = pick([...members]);
      const other = pick([...members].filter((place) => place !== victim));
      const durationMs = FAULTS_MS[round % FAULTS_MS.length]!;
      await FAULTS[scenario]({ fleet, members, faults, victim, other, durationMs });
      await coolDown();
    }
    await Promise.all([clients.finish(), transactions.finish()]);
  } catch (thrown) {
    error = thrown instanceof Error ? thrown.message : String(thrown);
    // The history must have the calls that are still under way.
    await Promise.all([clients[Symbol.asyncDispose](), transactions[Symbol.asyncDispose]()]);
  }
  const calls = [...clients.calls, ...transactions.calls];
  const failed = clients.failed + transactions.failed;
  return {
    calls,
    failed,
    committed: transactions.committed,
    redisCommitted: transactions.redisCommitted,
    longestStallMs: clients.longestStallMs,
    faults,
    error,
  };
}

/** Resolves when the members know only each other, nothing moves, and no partition is incomplete. */
async function atRest(fleet: Fleet, members: ReadonlySet<NodeNumber>): Promise<void> {
  await until(`${members.size} members at coolDown`, async () => {
    await sleep(200); // the question itself costs the nodes time
    const all = await Promise.all([...members].map((place) => fleet.status(place)));
    return all.every((status) =>
      status?.state === "serving" && status.members === members.size && status.alive === members.size &&
      status.moves === null && status.store.incomplete === 0
    );
  });
}

/** Returns why a run has failed, one line each. A run passes only if it shows that the history is linearizable. */
export function problemsOfRun(run: LinearizableRun, outcome: LinearizableOutcome): string[] {
  const { wrong, undecided, keys, answered, faults, error } = outcome;
  const committed = Math.min(outcome.committed, outcome.redisCommitted);
  const min = Math.max(MIN_ANSWERS, run.seconds * MIN_ANSWERS_PER_SECOND);
  const saved = `of ${counted(keys, "key")}; see ${run.directory}`;
  return [
    ...wrong.length > 0 ? [`the history is not linearizable for ${wrong.length} ${saved}`] : [],
    ...undecided.length > 0 ? [`Porcupine ran out of time for ${undecided.length} ${saved}`] : [],
    ...answered < min ? [`only ${answered} calls were answered, and ${min} are needed`] : [],
    ...committed < MIN_COMMITS
      ? [`only ${committed} transactions have committed at one of the ports, and ${MIN_COMMITS} are needed`]
      : [],
    ...faults.length === 0 && run.scenario !== "calm" ? ["no fault has happened"] : [],
    ...error === null ? [] : [`the run ended early: ${error}`],
  ].map((problem) => `${run.scenario}: ${problem}`);
}
