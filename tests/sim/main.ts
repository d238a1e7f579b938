/**
 * The command line of the simulator. `deno task sim` simulates a whole cluster under random faults, once for each seed.
 * Each such run is called a history. `--help` lists the options.
 */

import {
  booleanFlag,
  describeFlags,
  optional,
  type Parsed,
  parseFlags,
  type Values,
  withDefault,
} from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import { RealTerminal, type Terminal } from "../../cli/common/terminal.ts";
import { FAULT_KINDS } from "../../storage/env/simulated/faults.ts";
import { DEFAULT_ENGINE, ENGINES } from "../../storage/engine/engines.ts";
import { campaign, oneOfEach, shrinkFailure } from "./campaign.ts";
import { faultTable } from "./report/fault_table.ts";
import { KIND_NAMES, KINDS } from "./plans/kinds.ts";
import { type Plan, planOf, type PlanOptions } from "./plans/plan.ts";
import { describePlan, MAX_NODES, readPlan } from "./plans/plan_file.ts";
import { Pool } from "./pool.ts";
import { Progress } from "../../cli/common/progress.ts";
import { type DisplayOptions, faultOfFile, replay } from "./replay.ts";
import { summarize } from "./report/summary.ts";
import { type HistoryVerdict, kindOf } from "./checkers/verdict.ts";
import { keysOf } from "./plans/key_types.ts";

const SEEDS = 1_000;
/** The largest seed that is accepted, so that a seed stays short enough to read aloud. */
const MAX_SEED = 2_000_000_000;
/** The maximum number of failures that are explained in detail. Only one failure of each kind is explained. */
const EXPLAINED = 3;

const seed = kind.integer(0, MAX_SEED, "SEED");

const FLAGS = {
  seeds: optional(kind.integer(1, MAX_SEED / 2), `How many histories (default ${SEEDS})`),
  time: optional(kind.number(0.001, 1e6), "Seconds instead: as many histories as fit"),
  from: optional(seed, "The first seed; the others follow (default: drawn at random, and printed)"),
  seed: optional(seed, "One history alone"),
  plan: optional(kind.name("FILE"), "One history alone, of a plan from a file"),
  kind: optional(
    { ...kind.choice(...KIND_NAMES), placeholder: "NAME" },
    `One kind of history: ${KIND_NAMES.map((name) => `${name} (${KINDS[name].what})`).join(", ")}`,
  ),
  nodes: optional(kind.integer(3, MAX_NODES), "Nodes (default: 3 to 7, as the seed has it)"),
  ops: optional(kind.integer(1, 100_000), "Calls of all clients together, at least (default 200)"),
  engine: optional(kind.choice(...ENGINES), `What records rest in (default: ${DEFAULT_ENGINE})`),
  faults: optional(
    { ...kind.list(kind.choice(...FAULT_KINDS)), placeholder: "LIST" },
    "Kinds of fault, these and all of these (default: some, as the seed has it); --list-faults shows them",
  ),
  except: optional(
    { ...kind.list(kind.choice(...FAULT_KINDS)), placeholder: "LIST" },
    "Kinds of fault, none of these",
  ),
  workers: withDefault(kind.integer(1, 256), navigator.hardwareConcurrency, "Histories made at once"),
  out: withDefault(kind.name("DIR"), "dist/sim", "Where plans of failures go"),
  shrink: withDefault(kind.number(0.001, 1e6), 60, "Seconds for making a failure small"),
  "no-shrink": booleanFlag("Leave failures as large as they are"),
  trace: optional(kind.text("[FILE]"), "Of one history alone: print what happened as a timeline"),
  key: optional(kind.name("KEY"), "With --trace: only what concerns this key"),
  log: optional(kind.choice("debug", "info", "warn", "error"), "Of one history alone: print what nodes log"),
  "list-faults": booleanFlag("Print the kinds of fault"),
};

type Flagged = Values<typeof FLAGS>;

const USAGE = 2;

if (import.meta.main) Deno.exit(await main(Deno.args, new RealTerminal(Deno.stdout, Deno.stderr, "sim")));

/**
 * Runs the simulator with these arguments. Returns the exit code: 0 for success, 1 for failure, 2 for a usage error.
 */
export async function main(line: readonly string[], terminal: Terminal): Promise<number> {
  if (line.includes("--help") || line.includes("-h")) {
    terminal.out(
      `deno task sim: histories of whole clusters in which things go wrong\n\n${describeFlags(FLAGS)}\n`,
    );
    return 0;
  }
  const parsed = parseFlags(line.map(withValue), FLAGS);
  const problem = problemOf(parsed);
  if (problem !== null || !parsed.ok) {
    terminal.err(`sim: ${problem}\nsim --help lists the flags\n`);
    return USAGE;
  }
  const flags = parsed.values;
  if (flags["list-faults"]) {
    terminal.out(faultTable(terminal));
    return 0;
  }
  if (flags.plan !== undefined) return await ofFile(flags.plan, flags, terminal);
  if (flags.seed !== undefined) return await ofSeed(flags.seed, flags, terminal);
  return await many(flags, terminal);
}

/** Rewrites a `--trace` without a file name to `--trace=`, so that the flag parser sees an empty value. */
function withValue(word: string, index: number, line: readonly string[]): string {
  const isAlone = line[index + 1]?.startsWith("-") !== false;
  return isAlone && word === "--trace" ? `${word}=` : word;
}

/** Describe what is wrong with a command line; null if nothing is. */
function problemOf(parsed: Parsed<typeof FLAGS>): string | null {
  if (!parsed.ok) return parsed.problem;
  if (parsed.positionals.length > 0) return `unexpected argument "${parsed.positionals[0]}"`;
  const given = (name: keyof Flagged) => parsed.values[name] !== undefined && parsed.values[name] !== false;
  const clash = (some: keyof Flagged, others: (keyof Flagged)[]) => {
    const other = given(some) ? others.find(given) : undefined;
    return other && `--${some} and --${other} cannot be used together`;
  };
  const alone = (option: keyof Flagged) =>
    given(option) && !given("seed") && !given("plan") ? `--${option} goes with --seed or --plan` : undefined;
  return clash("plan", ["seed", "kind", "nodes", "ops", "engine", "faults", "except"]) ??
    clash("seed", ["seeds", "time", "from"]) ??
    clash("plan", ["seeds", "time", "from"]) ??
    clash("seeds", ["time"]) ??
    clash("kind", ["faults"]) ??
    tooFar(parsed.values) ??
    alone("log") ?? alone("trace") ??
    (given("key") && !given("trace") ? "--key goes with --trace" : null);
}

/**
 * Returns an error message if the run would go beyond {@link MAX_SEED}, because `--seed` could not replay such seeds.
 */
function tooFar({ from = 0, seeds = SEEDS, time }: Flagged): string | undefined {
  const last = from + (time === undefined ? seeds : 1) - 1;
  return last > MAX_SEED ? `the last seed would be ${last}, and ${MAX_SEED} is the largest` : undefined;
}

/** Converts the command-line flags into options for generating plans. */
function optionsOf({ kind, nodes, ops, engine, faults, except }: Flagged): PlanOptions {
  return {
    ...(kind !== undefined && { kind }),
    ...(engine !== undefined && { engine }),
    ...(nodes !== undefined && { nodes }),
    ...(ops !== undefined && { ops }),
    ...(faults !== undefined && { faults: [...new Set(faults)] }),
    ...(except !== undefined && { except: [...new Set(except)] }),
  };
}

/** Converts plan options back into flags, so that the user can reproduce a run. */
function argumentsOf({ kind, nodes, ops, engine, faults, except }: PlanOptions): string {
  return [
    kind === undefined ? "" : ` --kind ${kind}`,
    engine === undefined ? "" : ` --engine ${engine}`,
    nodes === undefined ? "" : ` --nodes ${nodes}`,
    ops === undefined ? "" : ` --ops ${ops}`,
    faults === undefined ? "" : ` --faults ${faults.join(",") || '""'}`,
    except === undefined ? "" : ` --except ${except.join(",")}`,
  ].join("");
}

// --- one history --------------------------------------------------------------------------------------------

/** Simulates the plan in a file (`--plan`), and returns the exit code. */
async function ofFile(file: string, flags: Flagged, terminal: Terminal): Promise<number> {
  let plan: Plan;
  try {
    plan = readPlan(terminal.readFile(file));
  } catch (error) {
    terminal.err(`sim: ${file}: ${(error as Error).message}\n`);
    return USAGE;
  }
  const fault = faultOfDisplay(flags, plan);
  if (fault !== null) return refuse(fault, terminal);
  return end(await replay(plan, flags, terminal), terminal);
}

function refuse(fault: string, terminal: Terminal): number {
  terminal.err(`sim: ${fault}\n`);
  return USAGE;
}

/**
 * Returns an error message if `--key` names an unknown key or the `--trace` file is not writable, and otherwise null.
 */
function faultOfDisplay({ key, trace }: DisplayOptions, plan: Plan): string | null {
  const keys = [...keysOf(plan), "last"];
  if (key !== undefined && !keys.includes(key)) return `no key ${key}: there are ${keys.join(", ")}`;
  return trace ? faultOfFile(trace) : null;
}

/** Simulates the history of one seed (`--seed`), shrinks it if it fails, and returns the exit code. */
async function ofSeed(seed: number, flags: Flagged, terminal: Terminal): Promise<number> {
  const plan = planOf(seed, optionsOf(flags));
  const fault = faultOfDisplay(flags, plan);
  if (fault !== null) return refuse(fault, terminal);
  const verdict = await replay(plan, flags, terminal);
  if (verdict.violations.length > 0 && !flags["no-shrink"]) {
    await using pool = new Pool({ workers: flags.workers });
    await makeSmall(plan, verdict, pool, flags, terminal);
  }
  return end(verdict, terminal);
}

/**
 * Prints the hash of all events as the last line, and returns the exit code. The hash depends only on the plan, not on
 * the output flags, so it shows whether two runs were identical.
 */
function end({ traceHash, violations }: HistoryVerdict, terminal: Terminal): number {
  terminal.out(`trace ${traceHash}\n`);
  return violations.length > 0 ? 1 : 0;
}

// --- many histories -----------------------------------------------------------------------------------------

async function many(flags: Flagged, terminal: Terminal): Promise<number> {
  const { from = randomSeed(), time, workers } = flags;
  const plan = optionsOf(flags);
  const seeds = time === undefined ? flags.seeds ?? SEEDS : MAX_SEED - from + 1;
  const start = performance.now();
  const elapsedMs = () => performance.now() - start;
  const progress = new Progress(terminal);
  let isStopped = false;
  const unhook = terminal.onStop(() => {
    if (isStopped) terminal.exit(1);
    isStopped = true;
    progress.clear();
    terminal.err("no more histories are begun; once more to end at once\n");
  });
  terminal.err(`seeds from ${from} on${argumentsOf(plan)}, ${workers} at once\n`);
  await using pool = new Pool({ workers });
  const { totals, failures } = await campaign(pool, {
    from,
    seeds,
    plan,
    isOver: () => isStopped || (time !== undefined && elapsedMs() > time * 1_000),
    onVerdict: (verdict, { histories, failed }) => {
      if (verdict.violations.length > 0) {
        progress.clear();
        terminal.err(`seed ${verdict.seed}: ${kindOf(verdict)}\n`);
      }
      const share = time === undefined ? histories / seeds : elapsedMs() / 1_000 / time;
      const rate = (histories / elapsedMs() * 1_000).toFixed(1);
      progress.show(share, `${histories} done, ${failed} failed, ${rate} per second`);
    },
  });
  unhook();
  progress.clear();
  const summary = summarize(totals, plan, elapsedMs());
  await explain(failures, pool, flags, terminal);
  terminal.out(`seeds ${from} to ${from + totals.histories - 1}\n${summary}`);
  const isEasy = totals.missing(plan).length > 0 || totals.areRetriesLate || totals.isUndecided;
  return failures.length > 0 || isEasy || isStopped ? 1 : 0;
}

function randomSeed(): number {
  return crypto.getRandomValues(new Uint32Array(1))[0]! % (MAX_SEED / 2);
}

/** Explains and shrinks one example of each kind of failure. Then prints the command that reproduces each failure. */
async function explain(
  failures: readonly HistoryVerdict[],
  pool: Pool,
  flags: Flagged,
  terminal: Terminal,
): Promise<void> {
  const options = optionsOf(flags);
  for (const verdict of oneOfEach(failures, EXPLAINED)) {
    const plan = planOf(verdict.seed, options);
    terminal.out(`\n${describePlan(plan)}\n${verdict.explained}\n`);
    if (!flags["no-shrink"]) await makeSmall(plan, verdict, pool, flags, terminal);
  }
  for (const { seed } of failures) {
    terminal.out(`again: deno task sim --seed ${seed}${argumentsOf(options)}\n`);
  }
}

async function makeSmall(
  plan: Plan,
  verdict: HistoryVerdict,
  pool: Pool,
  flags: Flagged,
  terminal: Terminal,
): Promise<void> {
  const file = `${flags.out}/seed-${verdict.seed}.json`;
  const progress = new Progress(terminal);
  const onProgress = (share: number, text: string) => progress.show(share, `shrinking: ${text}`);
  const small = await shrinkFailure(plan, verdict, { pool, file, onProgress, limitMs: flags.shrink * 1_000 });
  progress.clear();
  terminal.out(`${small}again: deno task sim --plan ${file} --trace\n`);
}
