/**
 * `deno task test` is a short form of `deno test -A --parallel --doc --no-check --reporter=dot`: it runs the tests that
 * stand beside the code, and the examples in the documentation. `deno task check` checks their types.
 *
 * The folder of a test decides when it runs. `--all` adds `tests/`, except the folders of the night, which `--night`
 * runs. `.ci/run` runs `--all` in three parts: `--short`, which has the default tests, and then `--background` and
 * `--foreground` side by side. Other arguments go to `deno test`.
 *
 * The tests beside the code use fixed seeds, so that a newcomer's first run does not depend on luck. Each of the flags
 * above draws fresh ones.
 *
 * Short test files run in groups (`groups.ts`). A file or folder that you name runs without groups.
 */

import denoJson from "../deno.json" with { type: "json" };
import { TEST_V8_FLAGS } from "../storage/util/testing/v8_flags.ts";
import { findPaths, ignore, writeGroups } from "./groups.ts";

/** These folders have tools for testing, and their tests judge the tools instead of the product. */
export const TEST_TOOL_FOLDERS: readonly string[] = [
  "tests/bench",
  "tests/mutate",
  "tests/sim/checkers",
  "tests/sim/plans",
  "tests/sim/report",
];

/** An expensive test stands in a folder named `night`, anywhere in `tests/`. */
const NIGHT_FOLDERS = [...findPaths("tests/**/night"), ...TEST_TOOL_FOLDERS];

/**
 * These tests of the night saturate a cluster, and must still meet the default timeouts of real clients. On two cores,
 * any other test can make them miss those. So they run one at a time, after all others.
 */
export const SATURATING_TESTS: readonly string[] = [
  "tests/real_processes/overload/night/bulk_load_test.ts",
  "tests/real_processes/redis/night/long_pipeline_test.ts",
];

/** These tests need no installed tool and have no limit in real time, so they may wait for an idle core. */
export const BACKGROUND_FOLDERS: readonly string[] = [
  "tests/budgets",
  "tests/conformance",
  "tests/learn",
  "tests/long",
  "tests/models",
  "tests/scenarios",
];

/** The files that run only some of their tests by day. See `day.ts`. */
const SHORTENED_TESTS = findPaths("tests/**/*_test.ts").filter((file) =>
  Deno.readTextFileSync(file).includes("IS_DAY")
);

/** The files and folders that each flag of the task chooses, and those among them that it leaves out. */
const SUITES: ReadonlyMap<string, { chosen: readonly string[]; ignored: readonly string[] }> = new Map([
  ["--all", { chosen: [...denoJson.test.include, "tests"], ignored: NIGHT_FOLDERS }],
  ["--short", { chosen: denoJson.test.include, ignored: [] }],
  ["--background", { chosen: BACKGROUND_FOLDERS, ignored: NIGHT_FOLDERS }],
  ["--foreground", { chosen: ["tests"], ignored: [...NIGHT_FOLDERS, ...BACKGROUND_FOLDERS] }],
  ["--night", { chosen: [...NIGHT_FOLDERS, ...SHORTENED_TESTS], ignored: SATURATING_TESTS }],
]);

/** With these, `Math.random`, Web Crypto and fast-check draw the same values in every run. */
const FIXED_SEED_FLAGS = ["--seed=1", `--preload=${import.meta.resolve("./fixed_seed.ts")}`];

/** Returns the arguments of `deno` for those of the task. Writes the groups of files into `directory`. */
export function argumentsOf(given: readonly string[], directory: string): string[] {
  const rest = given.filter((argument) => !SUITES.has(argument));
  const suites = given.flatMap((argument) => SUITES.get(argument) ?? []);
  const names = rest.map((argument) => argument.split("=")[0]);
  const mayGroup = !names.includes("--ignore"); // Deno cannot ignore a file within a group
  const isDefault = mayGroup && suites.length === 0 && rest.every((argument) => argument.startsWith("-"));
  const chosen = isDefault ? denoJson.test.include : suites.flatMap(({ chosen }) => chosen);
  const ignored = suites.flatMap(({ ignored }) => ignored).filter((path) => !chosen.includes(path));
  const isIn = (paths: readonly string[], file: string) =>
    paths.some((path) => `${file}/`.startsWith(`${path}/`));
  const groups = writeGroups(directory, (file) => mayGroup && isIn(chosen, file) && !isIn(ignored, file));
  const defaults = ["-A", "--quiet", "--parallel", "--doc", "--no-check", "--reporter=dot", TEST_V8_FLAGS];
  const needsTools = [...chosen, ...rest].some((argument) => /(^|[/\\])tests($|[/\\])/.test(argument));
  if (needsTools) defaults.push("--config=tests/deno.json");
  else if (suites.length === 0) defaults.push(...FIXED_SEED_FLAGS);
  const flags = defaults.filter((flag) => !names.includes(flag.split("=")[0]));
  const day = suites.length > 0 && !given.includes("--night") ? ["--", "--day"] : [];
  return ["test", ...flags, ...groups, ...chosen, ...ignored.map(ignore), ...rest, ...day];
}

const DOTS_PER_LINE = 100;

/** Without a terminal, Deno's reporter puts each dot on a line of its own. This joins the dots. */
export async function* joinDots(output: AsyncIterable<string>): AsyncGenerator<string> {
  let [rest, dots] = ["", 0];
  for await (const text of output) {
    const lines = (rest + text).split("\n");
    rest = lines.pop()!;
    for (const line of lines) {
      const isDot = /^[.,!]$/.test(line);
      if (dots === DOTS_PER_LINE || dots > 0 && !isDot) {
        dots = 0;
        yield "\n";
      }
      if (isDot) dots++;
      yield isDot ? line : `${line}\n`;
    }
  }
  yield rest;
}

/** Runs `deno test` for these arguments of the task, and returns its exit code. */
async function run(given: readonly string[], variables: Record<string, string> = {}): Promise<number> {
  Deno.mkdirSync("dist", { recursive: true });
  const directory = Deno.makeTempDirSync({ dir: "dist", prefix: "tests-" });
  const isTerminal = Deno.stdout.isTerminal();
  const child = new Deno.Command(Deno.execPath(), {
    args: argumentsOf(given, directory),
    env: { ...variables, ...!isTerminal && { NO_COLOR: "1" } },
    ...!isTerminal && { stdout: "piped" },
  }).spawn();
  if (!isTerminal) {
    await ReadableStream.from(joinDots(child.stdout.pipeThrough(new TextDecoderStream())))
      .pipeThrough(new TextEncoderStream()).pipeTo(Deno.stdout.writable, { preventClose: true });
  }
  const { code } = await child.status;
  Deno.removeSync(directory, { recursive: true });
  return code;
}

if (import.meta.main) {
  const codes = [await run(Deno.args)];
  if (Deno.args.includes("--night")) {
    const rest = Deno.args.filter((argument) => !SUITES.has(argument));
    codes.push(await run([...SATURATING_TESTS, ...rest], { DENO_JOBS: "1" }));
  }
  Deno.exit(Math.max(...codes));
}
