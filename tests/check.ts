/**
 * `deno task check`: checks the source, and runs the quick tests that name what a change has left out. All steps run
 * at once, and the exit code is 1 if any of them failed. Arguments such as `--frozen` go to the steps that resolve
 * dependencies.
 *
 * Checking types takes most of the time, so only the step "types" does it, and the others get `--no-check`.
 */

import { globSync } from "node:fs";
import { stripVTControlCharacters } from "node:util";
import { PACKAGER } from "../cli/tools/packager.ts";
import denoJson from "../deno.json" with { type: "json" };

/**
 * These tests fail if a generated page, a snapshot or a list lacks something that the code has. Each must take at most
 * a few seconds, and need no installed tool, because `.ci/run` starts the check before it has installed any.
 */
const COMPLETENESS_TESTS = [
  "cli/commands/view_commands_test.ts",
  "cli/common/options_type_test.ts",
  "cli/run_test.ts",
  "net/http/metrics_test.ts",
  "net/redis/commands/command_table_test.ts",
  "net/wire/protocol_md_test.ts",
  "tests/budgets/largest_input_test.ts",
  "tests/deployment_files_test.ts",
  "tests/documents_test.ts",
  "tests/faults_table_test.ts",
  "tests/fixtures/fixtures_test.ts",
  "tests/manual/references_test.ts",
  "tests/public_api_test.ts",
];

/** Adds the pages in these folders, whose examples `deno check` does not find by itself. */
function withPages(paths: readonly string[]): string[] {
  return ["--doc", ...paths, ...globSync(paths.map((path) => `${path}/**/*.md`))];
}

/** The steps. Each has a name for people, and the arguments of `deno`. */
function steps(options: readonly string[]): [name: string, args: string[]][] {
  const { include } = denoJson.test;
  const test = ["test", ...options, "-A", "--no-check"];
  return [
    ["format", ["fmt", "--check"]],
    ["lint", ["lint"]],
    ["types", [
      "check",
      "--quiet",
      ...options,
      "--config=tests/deno.json",
      ...withPages([...include, "tests"]),
    ]],
    ["only tests/ imports its tools", ["test", ...options, "--doc", "--no-run", "--no-check"]],
    ["documentation", ["doc", "--lint", ...Object.values(denoJson.exports)]],
    ["publishable", [...PACKAGER, "publish", "--dry-run", "--allow-dirty", "--no-check"]],
    ["layering, banned calls, tidiness", [...test, "tests/tidy_test.ts"]],
    ["generated pages, snapshots, compatibility", [
      ...test,
      "--config=tests/deno.json",
      ...COMPLETENESS_TESTS,
    ]],
  ];
}

const failed: string[] = [];
await Promise.all(
  steps(Deno.args).map(async ([name, args]) => {
    const start = performance.now();
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args,
      env: { DENO_NO_UPDATE_CHECK: "1" },
    }).output();
    const seconds = ((performance.now() - start) / 1000).toFixed(1);
    say(`${code === 0 ? "ok    " : "FAILED"} ${name} (${seconds} s)\n`);
    if (code === 0) return;
    failed.push(name);
    say(withShortDiffs(withoutPassedTests(new TextDecoder().decode(stdout))));
    Deno.stderr.writeSync(stderr);
  }),
);
if (failed.length > 0) say(`check failed: ${failed.join("; ")}\n`);
Deno.exit(failed.length > 0 ? 1 : 0);

/** Removes the list of tests that `deno test` prints before its errors. Other output stays as it is. */
function withoutPassedTests(output: string): string {
  return output.replace(/^[^]*?\n(?=.* ERRORS )/, "");
}

/** Keeps only two unchanged lines around each change in a test's diff, which otherwise shows a whole page. */
function withShortDiffs(output: string): string {
  if (!output.includes(" ERRORS ")) return output;
  const lines = output.split("\n");
  const isUnchanged = lines.map((line) => /^ {4}(?!at )/.test(stripVTControlCharacters(line)));
  return lines.filter((_, at) => isUnchanged.slice(Math.max(0, at - 2), at + 3).includes(false)).join("\n");
}

function say(text: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(text));
}
