/**
 * `deno task test` is a short form of `deno test -A --parallel --doc --no-check --reporter=dot`: it runs the tests that
 * stand beside the code, and the examples in the documentation. `deno task check` checks their types.
 *
 * `--all` adds the tests in `tests/`, except those of the night, and `--night` runs the files that have these.
 * `--background` and `--foreground` are the two parts of `--all`, which `.ci/run` runs side by side. Other arguments go
 * to `deno test`.
 *
 * Short test files run in groups (`groups.ts`). A file or folder that you name runs without groups.
 */

import { globSync } from "node:fs";
import denoJson from "../deno.json" with { type: "json" };
import { TEST_V8_FLAGS } from "../storage/util/testing/v8_flags.ts";
import { ignore, writeGroups } from "./groups.ts";

/**
 * The tests of the test tools and of the built packages, planted bugs that need whole histories, large loads, other
 * people's applications, and long stories on real processes whose faults the simulator plays by day.
 */
export const NIGHT_TESTS: readonly string[] = [
  "tests/bench",
  "tests/budgets/full_size_test.ts",
  "tests/campaign/main_test.ts",
  "tests/campaign/set_test.ts",
  "tests/campaign/upgrade_test.ts",
  "tests/conformance/naive_engine_test.ts",
  "tests/conformance/tape_test.ts",
  "tests/long/scaling_test.ts",
  "tests/manual/site_test.ts",
  "tests/mutate",
  "tests/outside/acknowledged_test.ts",
  "tests/outside/advice_test.ts",
  "tests/outside/applications_test.ts",
  "tests/outside/away_test.ts",
  "tests/outside/bench_test.ts",
  "tests/outside/haproxy_test.ts",
  "tests/outside/hosts_test.ts",
  "tests/outside/jedis_sentinel_test.ts",
  "tests/outside/libraries_test.ts",
  "tests/outside/npm_test.ts",
  "tests/outside/own_project_test.ts",
  "tests/outside/ports_test.ts",
  "tests/outside/recover_test.ts",
  "tests/outside/redis_cluster_clients_test.ts",
  "tests/playground/long_test.ts",
  "tests/run_test.ts",
  "tests/sim/assertions_test.ts",
  "tests/sim/checkers",
  "tests/sim/main_test.ts",
  "tests/sim/plans",
  "tests/sim/planted_bugs_test.ts",
  "tests/sim/pool_test.ts",
  "tests/sim/report",
  "tests/sim/stories/large_values_night_test.ts",
  "tests/sim/stories/peak_night_test.ts",
  "tests/sim/stories/recover_planted_test.ts",
];

/** These tests need no installed tool and have no limit in real time, so they may wait for an idle core. */
export const BACKGROUND_TESTS: readonly string[] = [
  "tests/budgets",
  "tests/conformance",
  "tests/learn",
  "tests/long",
  "tests/models",
  "tests/sim/faults",
  "tests/sim/scale",
  "tests/sim/stories",
];

/** The files that run only some of their tests by day. See `day.ts`. */
const SHORTENED_TESTS = globSync("tests/**/*_test.ts", { exclude: ["**/node_modules"] })
  .map((file) => file.replaceAll("\\", "/")).filter((file) => Deno.readTextFileSync(file).includes("IS_DAY"));

const ALL_TESTS = [...denoJson.test.include, "tests"];

/** The files and folders that each flag of the task chooses, and those among them that it leaves out. */
const SUITES: ReadonlyMap<string, { chosen: readonly string[]; ignored: readonly string[] }> = new Map([
  ["--all", { chosen: ALL_TESTS, ignored: NIGHT_TESTS }],
  ["--background", { chosen: BACKGROUND_TESTS, ignored: NIGHT_TESTS }],
  ["--foreground", { chosen: ALL_TESTS, ignored: [...NIGHT_TESTS, ...BACKGROUND_TESTS] }],
  ["--night", { chosen: [...NIGHT_TESTS, ...SHORTENED_TESTS], ignored: [] }],
]);

/** Returns the arguments of `deno` for those of the task. Writes the groups of files into `directory`. */
export function argumentsOf(given: readonly string[], directory: string): string[] {
  const rest = given.filter((one) => !SUITES.has(one));
  const suites = given.flatMap((one) => SUITES.get(one) ?? []);
  const names = rest.map((one) => one.split("=")[0]);
  const mayGroup = !names.includes("--ignore"); // Deno cannot ignore a file within a group
  const isDefault = mayGroup && suites.length === 0 && rest.every((one) => one.startsWith("-"));
  const chosen = isDefault ? denoJson.test.include : suites.flatMap(({ chosen }) => chosen);
  const ignored = suites.flatMap(({ ignored }) => ignored).filter((path) => !chosen.includes(path));
  const isIn = (paths: readonly string[], file: string) =>
    paths.some((path) => `${file}/`.startsWith(`${path}/`));
  const groups = writeGroups(directory, (file) => mayGroup && isIn(chosen, file) && !isIn(ignored, file));
  const defaults = ["-A", "--quiet", "--parallel", "--doc", "--no-check", "--reporter=dot", TEST_V8_FLAGS];
  const needsTools = [...chosen, ...rest].some((one) => /(^|[/\\])tests($|[/\\])/.test(one));
  if (needsTools) defaults.push("--config=tests/deno.json");
  const flags = defaults.filter((one) => !names.includes(one.split("=")[0]));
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

if (import.meta.main) {
  Deno.mkdirSync("dist", { recursive: true });
  const directory = Deno.makeTempDirSync({ dir: "dist", prefix: "tests-" });
  const isTerminal = Deno.stdout.isTerminal();
  const child = new Deno.Command(Deno.execPath(), {
    args: argumentsOf(Deno.args, directory),
    ...!isTerminal && { stdout: "piped", env: { NO_COLOR: "1" } },
  }).spawn();
  if (!isTerminal) {
    await ReadableStream.from(joinDots(child.stdout.pipeThrough(new TextDecoderStream())))
      .pipeThrough(new TextEncoderStream()).pipeTo(Deno.stdout.writable);
  }
  const { code } = await child.status;
  Deno.removeSync(directory, { recursive: true });
  Deno.exit(code);
}
