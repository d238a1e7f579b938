/**
 * `deno task test` runs the tests that stand beside the code, and the examples in the documentation. This takes about
 * two minutes on two free cores. `deno task test --all` also runs the tests in `tests/`: simulated clusters, real
 * processes and long random tests. Other arguments go to `deno test`; with a path, only the tests there run.
 * `--no-check` leaves out the check of the types, which `deno task check` makes, too.
 *
 * `run_plan.ts` says how the files are shared out. The last line has the counts.
 */

import { globSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { stripVTControlCharacters } from "node:util";
import { planRun, readSelection } from "./run_plan.ts";

/** The line with which the end of the output of `deno test` begins: its errors, or else its summary. */
const ENDING = /^\S*(?: ERRORS |(?:ok|FAILED)\S* \| \d+ passed)/m;

/** The temporary folder before the name of a group. */
const GROUP_FOLDER = /\S*denamo-tests-\w+\//g;

/** The numbers of tests in a run. */
export interface Counts {
  /** Tests that passed. */
  readonly passed: number;
  /** Tests that failed; 1 if the run ended before there were counts. */
  readonly failed: number;
  /** Tests that were skipped. */
  readonly skipped: number;
}

/** The counts in the summary at the end of `deno test`; undefined when there is none. */
export function readSummary(output: string): Counts | undefined {
  const summaries = stripVTControlCharacters(output)
    .matchAll(/^(?:ok|FAILED) \| (\d+) passed.*? \| (\d+) failed(?:.*? \| (\d+) ignored)?/gm);
  const last = [...summaries].at(-1);
  return last && { passed: Number(last[1]), failed: Number(last[2]), skipped: Number(last[3] ?? 0) };
}

/** The counts in words: `3 passed, 0 failed`, and how many were skipped if any were. */
export function countsLine({ passed, failed, skipped }: Counts): string {
  return `${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`;
}

/** One process of `deno test`. */
interface Lane {
  /** The files and folders to run, and the options that select tests in them. */
  readonly paths: readonly string[];
  /** How many files run at once. Default: one for each core. */
  readonly jobs?: number;
  /** Whether other processes get the CPU first. */
  readonly isNice?: boolean;
}

/** Writes the modules of the groups to `folder`, and returns the processes that run all tests in `paths`. */
function lanesOf(paths: readonly string[], folder: string): Lane[] {
  const files = globSync(paths.map((path) => `${path}/**/*_test.ts`)).map((path) => ({
    path: path.replaceAll("\\", "/"),
    hasSnapshots: Deno.readTextFileSync(path).includes(".assertSnapshot("),
  }));
  const { real, alone, groups } = planRun(files);
  const imports = (some: readonly string[]) =>
    some.map((path) => `import "${pathToFileURL(path)}";\n`).join("");
  // The long groups of `tests/` begin first, and the short ones of the product fill the cores at the end.
  const modules = [...groups].reverse().map(([name, some]) => {
    Deno.writeTextFileSync(`${folder}/${name}.ts`, imports(some));
    return `${folder}/${name}.ts`;
  });
  const examples = ["--doc", "--ignore=**/*_test.ts", ...paths];
  const lanes: Lane[] = [{ paths: [...modules, ...alone], isNice: real.length > 0 }, {
    paths: examples,
    jobs: 1,
  }];
  return real.length > 0 ? [...lanes, { paths: real, jobs: 1 }] : lanes;
}

/** The command for `deno test` with these arguments. Its standard output is piped. */
function denoTest(args: readonly string[], stderr: "piped" | "inherit", lane?: Lane): Deno.Command {
  // A library that controls a browser needs all permissions. The processes that tests start have only those of the
  // product.
  const line = [
    Deno.execPath(),
    "test",
    "--config=deno.json",
    "--parallel",
    "--no-prompt",
    "--allow-all",
    ...args,
  ];
  const [program, ...rest] = lane?.isNice && Deno.build.os !== "windows"
    ? ["nice", "-n", "5", ...line]
    : line;
  const env = {
    DENO_NO_UPDATE_CHECK: "1",
    ...(lane?.jobs && { DENO_JOBS: String(lane.jobs) }),
    ...(Deno.stdout.isTerminal() && { FORCE_COLOR: "1" }),
  };
  return new Deno.Command(program!, { args: rest, env, stdout: "piped", stderr });
}

/** Runs the tests of a lane, and prints whole lines of their output, so that the lines of two lanes do not mix. */
async function runLane(
  lane: Lane,
  options: readonly string[],
): Promise<Counts & { readonly ending: string }> {
  const child = denoTest(["--no-check", ...options, ...lane.paths], "inherit", lane).spawn();
  let rest = "";
  for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
    rest += text;
    // The errors and the summary are kept for the end of the whole run, where people look for them.
    const cut = ENDING.exec(rest)?.index ?? rest.lastIndexOf("\n") + 1;
    print(rest.slice(0, cut).replaceAll(GROUP_FOLDER, ""));
    rest = rest.slice(cut);
  }
  const { success } = await child.status;
  const found = readSummary(rest) ?? { passed: 0, failed: 0, skipped: 0 };
  // A run that fails without a failed test, because of a leak or a crash, counts as one failure.
  return { ...found, failed: Math.max(found.failed, success ? 0 : 1), ending: rest };
}

function print(text: string): void {
  const bytes = new TextEncoder().encode(text);
  for (let written = 0; written < bytes.length;) written += Deno.stdout.writeSync(bytes.subarray(written));
}

if (import.meta.main) {
  const { paths, options, checksTypes } = readSelection(Deno.args);
  // The types are checked while the tests run, because a check uses only one core.
  const checked = checksTypes
    ? denoTest(["--no-run", "--doc", ...options, ...paths ?? []], "piped").output()
    : null;
  const folder = Deno.makeTempDirSync({ prefix: "denamo-tests-" });
  const lanes = paths === null ? [{ paths: ["--doc"] }] : lanesOf(paths, folder);
  const results = await Promise.all(lanes.map((lane) => runLane(lane, options)));
  Deno.removeSync(folder, { recursive: true });
  for (const { ending } of results.toSorted((a, b) => a.failed - b.failed)) print(ending);
  const types = await checked;
  if (types?.success === false) Deno.stderr.writeSync(types.stderr);
  const sum = (name: keyof Counts) => results.reduce((total, counts) => total + counts[name], 0);
  // Wrong types count as one failure.
  const failed = sum("failed") + (types?.success === false ? 1 : 0);
  print(`${countsLine({ passed: sum("passed"), failed, skipped: sum("skipped") })}\n`);
  Deno.exit(failed === 0 ? 0 : 1);
}
