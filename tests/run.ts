/**
 * `deno task test` is a short form of `deno test -A --parallel --doc --no-check --reporter=dot`: it runs the tests that
 * stand beside the code, and the examples in the documentation. `deno task check` checks their types.
 *
 * `--all` adds the tests in `tests/`, except those of the night, and `--night` runs only these. `--background` and
 * `--foreground` are the two parts of `--all`, which `.ci/run` runs side by side. Other arguments go to `deno test`.
 */

import denoJson from "../deno.json" with { type: "json" };

/** The tests of the test tools, planted bugs that need whole histories, and large loads. They rarely find a new bug. */
export const NIGHT_TESTS: readonly string[] = [
  "tests/bench",
  "tests/budgets/full_size_test.ts",
  "tests/campaign/main_test.ts",
  "tests/campaign/upgrade_test.ts",
  "tests/conformance/naive_engine_test.ts",
  "tests/conformance/tape_test.ts",
  "tests/long/scaling_test.ts",
  "tests/manual/site_test.ts",
  "tests/mutate",
  "tests/outside/ports_test.ts",
  "tests/playground/long_test.ts",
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
  "tests/long",
  "tests/models",
  "tests/sim/faults",
  "tests/sim/scale",
  "tests/sim/stories",
];

/** Returns the arguments of `deno` for those of the task. */
export function argumentsOf(given: readonly string[]): string[] {
  // Deno 2.9 ignores only patterns, and no plain paths, if it also runs a folder outside of the manifest's.
  const ignore = (path: string) => `--ignore=**/${path}`;
  const ignored = given.includes("--night") ? [] : NIGHT_TESTS.map(ignore);
  const all = [...denoJson.test.include, "tests", ...ignored];
  const rest = given.flatMap((one) => {
    if (one === "--night") return NIGHT_TESTS;
    if (one === "--background") return [...BACKGROUND_TESTS, ...ignored];
    if (one === "--foreground") return [...all, ...BACKGROUND_TESTS.map(ignore)];
    return one === "--all" ? all : [one];
  });
  const needsTools = rest.some((one) => /(^|[/\\])tests($|[/\\])/.test(one));
  const defaults = ["-A", "--quiet", "--parallel", "--doc", "--no-check", "--reporter=dot"];
  // Each test file compiles the code anew, and mostly ends before V8's best compiler has paid for itself.
  if (needsTools) defaults.push("--config=tests/deno.json", "--v8-flags=--no-turbofan");
  const names = rest.map((one) => one.split("=")[0]);
  return ["test", ...defaults.filter((one) => !names.includes(one.split("=")[0])), ...rest];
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
  const isTerminal = Deno.stdout.isTerminal();
  const child = new Deno.Command(Deno.execPath(), {
    args: argumentsOf(Deno.args),
    ...!isTerminal && { stdout: "piped", env: { NO_COLOR: "1" } },
  }).spawn();
  if (!isTerminal) {
    await ReadableStream.from(joinDots(child.stdout.pipeThrough(new TextDecoderStream())))
      .pipeThrough(new TextEncoderStream()).pipeTo(Deno.stdout.writable);
  }
  Deno.exit((await child.status).code);
}
