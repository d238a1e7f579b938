/** `deno task campaign`: long runs that test storage engines and real clusters; `--help` tells more. */

import { describeFlags, optional, parseFlags, type Values, withDefault } from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import { counted, duration, paint, table } from "../../cli/common/paint.ts";
import { Progress } from "../../cli/common/progress.ts";
import { RealTerminal, type Terminal } from "../../cli/common/terminal.ts";
import { ENGINES, type TestedEngine } from "../../storage/testing/engines.ts";
import { rangesOf } from "./flip_campaign.ts";
import { FLIP_TARGETS } from "./flip_targets.ts";
import { flipAll } from "./flip_run.ts";
import { NOTICES } from "./flip_verdict.ts";
import { killCampaign, killsOf, type KillTotals } from "./kill_campaign.ts";
import { linearizable, LINEARIZABLE_FLAGS } from "./linearizable_main.ts";
import { FATES } from "./elements.ts";
import { SET_FAULTS, type SetFault, type SetOutcome, setRun, sumFates } from "./set_campaign.ts";
import { absence, grow, REAL_FLAGS, upgrade } from "./real_main.ts";
import { historyCampaign } from "./history_campaign.ts";
import { CALLS, whyNotTraced } from "./strace.ts";

const NAMES = Object.keys(ENGINES) as TestedEngine[];
/** There are more stores than cores, because a victim waits for the disk most of the time. */
const LANES_PER_CORE = 3;

const FLAGS = {
  engine: optional(
    kind.choice(...NAMES, "node"),
    "Whose files (default: everybody's; node: its own journal)",
  ),
  kills: withDefault(kind.integer(1, 1_000_000), 2_000, "kill: how many, for each engine"),
  seed: withDefault(kind.integer(0, 1_000_000_000, "SEED"), 1, "kill, histories: decides what is done"),
  histories: withDefault(kind.integer(1, 1_000_000_000), 10_000, "histories: how many, for each engine"),
  bits: optional(kind.integer(1, 100_000_000), "flip: at most so many bits of each file (default: all)"),
  runs: withDefault(kind.integer(1, 1000), 12, "sets: how many, each with another kind of fault"),
  seconds: withDefault(kind.integer(1, 3600), 60, "sets, linearizable: how long a run's clients are at work"),
  nodes: optional(kind.integer(2, 9), "sets: how many nodes (default: 5); absence, grow, linearizable (3)"),
  r: optional(kind.integer(1, 9), "sets: R of every read (default: the cluster's)"),
  w: optional(kind.integer(1, 9), "sets: W of every write (default: the cluster's)"),
  node: withDefault(
    kind.text("FLAGS"),
    "",
    "sets, absence, grow, upgrade, linearizable: more flags of every node, spaces between",
  ),
  ...REAL_FLAGS,
  ...LINEARIZABLE_FLAGS,
  workers: withDefault(kind.integer(1, 256), navigator.hardwareConcurrency, "Cores to be used"),
};

type Flagged = Values<typeof FLAGS>;

const USAGE = 2;

const HELP = `deno task campaign kill     processes are killed at system calls while they write to real files
deno task campaign flip     every bit of files of each kind is flipped, one at a time
deno task campaign histories  everything befalls simulated stores, in random order
deno task campaign sets     real nodes are cut off, paused and killed under load; every element is looked for
deno task campaign absence  a real node is away under load, and returns; then its disk is lost, and it is replaced
deno task campaign grow     real nodes join and leave a cluster of many keys under load; what moves is measured
deno task campaign upgrade --from COMMIT
                            three real nodes go from that commit to the checkout and back, one at a time, under load
deno task campaign linearizable
                            clients share keys at the Redis ports of real nodes that fail; Porcupine checks the replies
`;

const CAMPAIGNS: Readonly<Record<string, (flags: Flagged, terminal: Terminal) => Promise<number>>> = {
  kill,
  flip,
  histories: playHistories,
  sets,
  absence: (flags, terminal) => judged(absence, flags, terminal),
  grow: (flags, terminal) => judged(grow, flags, terminal),
  upgrade: (flags, terminal) => judged(upgrade, flags, terminal),
  linearizable: (flags, terminal) => judged(linearizable, flags, terminal),
};

/** Run a command line. Returns the exit code: 0 when all is well, 1 when something is wrong, 2 for wrong usage. */
export async function main(line: readonly string[], terminal: Terminal): Promise<number> {
  if (line.includes("--help") || line.includes("-h")) {
    terminal.out(`${HELP}\n${describeFlags(FLAGS)}\n`);
    return 0;
  }
  const parsed = parseFlags(line, FLAGS);
  const word = parsed.ok ? parsed.positionals.join(" ") : "";
  if (!parsed.ok || !Object.hasOwn(CAMPAIGNS, word)) {
    const problem = parsed.ok ? `say which: ${Object.keys(CAMPAIGNS).join(", ")}` : parsed.problem;
    terminal.err(`campaign: ${problem}\ncampaign --help lists the flags\n`);
    return USAGE;
  }
  if ((word === "upgrade") !== (parsed.values.from !== undefined)) {
    terminal.err("campaign: upgrade needs --from COMMIT, and no other campaign takes it\n");
    return USAGE;
  }
  return await CAMPAIGNS[word]!(parsed.values, terminal);
}

async function kill({ engine, kills, seed, workers }: Flagged, terminal: Terminal): Promise<number> {
  const obstacle = await whyNotTraced();
  if (obstacle) {
    terminal.err(`campaign: ${obstacle.why}\n`);
    return 1;
  }
  const start = performance.now();
  const rows: string[][] = [];
  const problems: string[] = [];
  for (const name of NAMES.filter((name) => engine === undefined || engine === name)) {
    const progress = new Progress(terminal);
    const onLife = (totals: KillTotals) => {
      const done = killsOf(totals);
      progress.show(done / kills, `${name}: ${done} of ${kills} kills, ${totals.violations.length} wrong`);
    };
    const totals = await killCampaign({ engine: name, kills, lanes: LANES_PER_CORE * workers, seed, onLife });
    progress.clear();
    const byCall = Object.keys(CALLS).map((call) => totals.kills.get(call) ?? 0);
    rows.push([
      name,
      ...[killsOf(totals), ...byCall, totals.spared, totals.done, totals.violations.length].map(String),
    ]);
    problems.push(...totals.violations);
    if (killsOf(totals) < kills && totals.violations.length === 0) {
      problems.push(`${name}: not so many kills`);
    }
  }
  const columns = ["kills", ...Object.keys(CALLS), "not killed", "acknowledged", "wrong"];
  terminal.out(`${table(paint(terminal.coloured), ["engine", ...columns.map(right)], rows)}`);
  return sumUp(problems, start, terminal);
}

async function flip({ engine, bits, workers }: Flagged, terminal: Terminal): Promise<number> {
  const start = performance.now();
  const names = FLIP_TARGETS.filter((name) => engine === undefined || name.startsWith(`${engine}:`));
  const progress = new Progress(terminal);
  const totals = await flipAll({
    names,
    workers,
    ...(bits !== undefined && { bits }),
    onProgress: (share, flips) => progress.show(share, `${flips} bits flipped`),
  });
  progress.clear();
  const problems: string[] = [];
  const rows = [...totals].map(([name, { flips, notices, unnoticed, wrong }]) => {
    if (unnoticed.length > 0) problems.push(`${name}: not noticed in bytes ${rangesOf(unnoticed)}`);
    for (const { bit, what } of wrong) problems.push(`${name}: bit ${bit % 8} of byte ${bit >> 3}: ${what}`);
    return [
      name,
      String(flips),
      ...NOTICES.map((notice) => String(notices[notice] ?? 0)),
      String(wrong.length),
    ];
  });
  terminal.out(
    `${table(paint(terminal.coloured), ["file", ...["flips", ...NOTICES, "wrong"].map(right)], rows)}`,
  );
  return sumUp(problems, start, terminal);
}

async function playHistories({ engine, histories, seed }: Flagged, terminal: Terminal): Promise<number> {
  const start = performance.now();
  const progress = new Progress(terminal);
  const problems: string[] = [];
  for (const name of NAMES.filter((name) => engine === undefined || engine === name)) {
    const onPlayed = (count: number) =>
      progress.show(count / histories, `${name}: ${count} of ${histories} histories`);
    const problem = await historyCampaign({ subject: ENGINES[name], histories, seed, onPlayed });
    progress.clear();
    if (problem !== null) problems.push(problem);
    else terminal.out(`${name}: ${histories} histories from seed ${seed} ended well\n`);
  }
  return sumUp(problems, start, terminal);
}

async function sets(flags: Flagged, terminal: Terminal): Promise<number> {
  const { runs, seconds, nodes = 5, r, w, node } = flags;
  const start = performance.now();
  const progress = new Progress(terminal);
  const byFault = new Map<SetFault, SetOutcome[]>();
  const quorum = { ...(r !== undefined && { r }), ...(w !== undefined && { w }) };
  for (let run = 0; run < runs; run++) {
    const fault = SET_FAULTS[run % SET_FAULTS.length]!;
    progress.show(run / runs, `run ${run + 1} of ${runs}: ${fault}`);
    const nodeFlags = node.split(" ").filter((flag) => flag !== "");
    const outcome = await setRun({ fault, nodes, seconds, flags: nodeFlags, quorum });
    byFault.set(fault, [...byFault.get(fault) ?? [], outcome]);
  }
  progress.clear();
  const row = (name: string, outcomes: readonly SetOutcome[]) => {
    const fates = sumFates(outcomes.map((outcome) => outcome.fates));
    const sum = (pick: (outcome: SetOutcome) => number) =>
      outcomes.reduce((sum, outcome) => sum + pick(outcome), 0);
    const counts = [sum(({ requests }) => requests.done), sum(({ requests }) => requests.failed)];
    return [
      name,
      String(outcomes.length),
      ...counts.map(String),
      ...FATES.map((fate) => String(fates[fate])),
    ];
  };
  const rows = [...byFault].map(([fault, outcomes]) => row(fault, outcomes));
  const all = [...byFault.values()].flat();
  rows.push(row("all", all));
  const headings = ["fault", ...["runs", "requests", "failed", ...FATES].map(right)];
  terminal.out(table(paint(terminal.coloured), headings, rows));
  const { lost, resurrected } = sumFates(all.map(({ fates }) => fates));
  const problems = lost + resurrected === 0 ? [] : [`${lost} lost, ${resurrected} resurrected`];
  return sumUp(problems, start, terminal);
}

async function judged(
  campaign: (flags: Flagged, terminal: Terminal) => Promise<string[]>,
  flags: Flagged,
  terminal: Terminal,
): Promise<number> {
  const start = performance.now();
  return sumUp(await campaign(flags, terminal), start, terminal);
}

/** The heading of a column of numbers, which is aligned to the right. */
function right(heading: string): string {
  return `>${heading}`;
}

function sumUp(problems: readonly string[], start: number, terminal: Terminal): number {
  for (const problem of problems) terminal.out(`${problem}\n`);
  const words = problems.length === 0 ? "all is well" : `${counted(problems.length, "thing")} wrong`;
  terminal.out(`${words}, in ${duration(performance.now() - start)}\n`);
  return problems.length === 0 ? 0 : 1;
}

if (import.meta.main) Deno.exit(await main(Deno.args, new RealTerminal()));
