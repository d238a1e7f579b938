/**
 * Finds the tests and histories that reach a mutant. Each of them runs once without a mutant, when it is first
 * needed, and a file remembers which mutants it has reached. It runs again if it has failed, or if its own text or
 * a file that it has reached has changed.
 */

import { dirname, join } from "node:path";
import type { ProjectCopy } from "./copy.ts";
import type { HistoryLine } from "./histories.ts";
import { runDeno } from "./processes.ts";
import { REACHED } from "./switch.ts";

/** One run of a test file or of a history, without a mutant. */
interface Run {
  /** The version of the test, or of the simulator. */
  readonly version: number;
  /** How long it took. */
  readonly ms: number;
  /** Whether it passed. If not, it cannot judge mutants. */
  readonly isGood: boolean;
  /** For each file that it has reached: the version of the file, and the mutants, counted from its first one. */
  readonly reached: Readonly<
    Record<string, { readonly version: number; readonly mutants: readonly number[] }>
  >;
}

/** Test files or seeds that reach a mutant. */
export interface Judges {
  /** Their names. */
  readonly names: readonly string[];
  /** How long they take together without a mutant. */
  readonly ms: number;
}

/** The tests that judge mutants. */
const JUDGES = /^(actors|storage|net|tests\/(sim|scenarios|conformance|long))\/.*_test\.ts$/;

/**
 * Tests that do not judge mutants, because they may fail for other reasons: they plant bugs of their own, start
 * processes, or use new seeds each time.
 */
const NO_JUDGES =
  /^tests\/(?:\w+\/)+(planted_bugs|main|pool|large_clusters|shrink|simulation|census|explain|summary)_test\.ts$/;

/** A test that takes longer than this does not judge mutants. */
const LIMIT_MS = 600_000;

/** The histories of the seeds from 1 to this one judge mutants. */
const SEEDS = 60;
/** Number of histories that one process plays. */
const BATCH = 10;

/** Knows which tests and histories reach each mutant. */
export class Coverage {
  readonly #copy: ProjectCopy;
  readonly #file: string;
  readonly #onRun: (name: string) => void;
  /** The number of the first mutant of each file. */
  readonly #first = new Map<string, number>();
  readonly #runs: Map<string, Run>;
  readonly #started = new Map<string, Promise<void>>();

  /** @param copy the project @param file where runs are kept @param onRun called when a run begins */
  constructor(copy: ProjectCopy, file: string, onRun: (name: string) => void) {
    this.#copy = copy;
    this.#file = file;
    this.#onRun = onRun;
    copy.mutants.forEach(({ file }, number) => {
      if (!this.#first.has(file)) this.#first.set(file, number);
    });
    this.#runs = new Map(Object.entries(readJson(file) ?? {}));
  }

  /**
   * Test files that reach a mutant, the fastest first. `near`: those of its own actor or of the storage. `far`: all
   * others.
   */
  async testsOf(number: number, which: "near" | "far", budgetMs: number): Promise<Judges> {
    const area = areaOf(this.#copy.mutants[number]!.file);
    const files = this.#copy.files.filter((file) =>
      JUDGES.test(file) && !NO_JUDGES.test(file) && (areaOf(file) === area) === (which === "near")
    );
    await this.#runOnce(
      files.filter((file) => !this.#isFresh(file, this.#copy.versionOf(file))),
      (file) => this.#runTest(file),
    );
    const names: string[] = [];
    let ms = 0;
    for (const [name, run] of this.#thatReach(number, files).sort(([, a], [, b]) => a.ms - b.ms)) {
      if (names.length > 0 && ms + run.ms > budgetMs) break;
      names.push(name);
      ms += run.ms;
    }
    return { names, ms };
  }

  /** At most `count` seeds whose histories reach a mutant. Histories that reach few other mutants come first. */
  async seedsOf(number: number, count: number): Promise<Judges> {
    const seeds = Array.from({ length: count === 0 ? 0 : SEEDS }, (_, index) => `${index + 1}`);
    const version = this.#versionOfSimulator();
    const missing = seeds.filter((seed) => !this.#isFresh(seed, version));
    const batches = Map.groupBy(
      missing,
      (seed) => `histories from ${Math.floor(Number(seed) / BATCH) * BATCH} on`,
    );
    await this.#runOnce([...batches.keys()], (name) => this.#runHistories(batches.get(name)!, version));
    const size = ({ reached }: Run) =>
      Object.values(reached).reduce((sum, { mutants }) => sum + mutants.length, 0);
    const chosen = this.#thatReach(number, seeds).sort(([, a], [, b]) => size(a) - size(b)).slice(0, count);
    return { names: chosen.map(([seed]) => seed), ms: chosen.reduce((sum, [, { ms }]) => sum + ms, 0) };
  }

  /** Test files that fail without a mutant. */
  get broken(): string[] {
    return [...this.#runs].filter(([name, { isGood }]) => !isGood && this.#started.has(name)).map(([name]) =>
      name
    );
  }

  /** Run each of these once. Callers that need the same run share it. */
  async #runOnce(names: readonly string[], run: (name: string) => Promise<void>): Promise<void> {
    for (const name of names) {
      if (this.#started.has(name)) continue;
      this.#onRun(name);
      const running = run(name);
      this.#started.set(name, running);
      await running;
    }
    await Promise.all(names.map((name) => this.#started.get(name)));
  }

  async #runTest(file: string): Promise<void> {
    const { switched } = this.#copy;
    const output = join(switched, "dist", `${file.replaceAll("/", "-")}.json`);
    Deno.mkdirSync(dirname(output), { recursive: true });
    const start = performance.now();
    const { isGood } = await runDeno(
      ["test", "--no-check", "--allow-all", "--config=tests/deno.json", file],
      {
        cwd: switched,
        env: { [REACHED]: output },
        limitMs: LIMIT_MS,
      },
    );
    const ms = performance.now() - start;
    this.#keep(file, { version: this.#copy.versionOf(file), ms, isGood }, readJson(output) ?? []);
  }

  async #runHistories(seeds: readonly string[], version: number): Promise<void> {
    await runDeno(["run", "--no-check", "--allow-all", "tests/mutate/histories.ts", ...seeds], {
      cwd: this.#copy.switched,
      onLine: (line) => {
        const { seed, ms, violation, reached } = JSON.parse(line) as HistoryLine;
        this.#keep(`${seed}`, { version, ms, isGood: violation === null }, reached);
        return false;
      },
    });
  }

  #thatReach(number: number, names: readonly string[]): [string, Run][] {
    const { file } = this.#copy.mutants[number]!;
    const index = number - this.#first.get(file)!;
    return names.map((name) => [name, this.#runs.get(name)] as const)
      .filter((entry): entry is [string, Run] =>
        entry[1]?.isGood === true && entry[1].reached[file]?.mutants.includes(index) === true
      );
  }

  #keep(name: string, run: Omit<Run, "reached">, numbers: readonly number[]): void {
    const byFile = Map.groupBy(numbers, (number) => this.#copy.mutants[number]!.file);
    const reached = [...byFile].map(([file, numbers]) => {
      const mutants = numbers.map((number) => number - this.#first.get(file)!);
      return [file, { version: this.#copy.versionOf(file), mutants }] as const;
    });
    this.#runs.set(name, { ...run, reached: Object.fromEntries(reached) });
    Deno.writeTextFileSync(this.#file, JSON.stringify(Object.fromEntries(this.#runs)));
  }

  #isFresh(name: string, version: number): boolean {
    const run = this.#runs.get(name);
    const isSame = (file: string, version: number) =>
      this.#first.has(file) && this.#copy.versionOf(file) === version;
    return run?.isGood === true && run.version === version &&
      Object.entries(run.reached).every(([file, { version }]) => isSame(file, version));
  }

  /** The version of the simulator. When it changes, the histories change as well. */
  #versionOfSimulator(): number {
    const isPart = (file: string) =>
      /^(tests\/sim|storage\/env\/simulated)\/(?:\w+\/)?\w+\.ts$/.test(file) && !file.endsWith("_test.ts");
    return this.#copy.versionOf(...this.#copy.files.filter(isPart));
  }
}

/** The actor to which a file belongs, or `storage`; empty for all other files. */
function areaOf(file: string): string {
  return /^(storage|actors\/\w+)\//.exec(file)?.[1] ?? "";
}

function readJson<T>(file: string): T | undefined {
  try {
    return JSON.parse(Deno.readTextFileSync(file));
  } catch {
    return undefined;
  }
}
