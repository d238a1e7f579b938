/**
 * `deno task check`: checks everything about the source that can be judged without running it. All steps run at
 * once, and the exit code is 1 if any of them failed. Arguments such as `--frozen` go to the steps that resolve
 * dependencies.
 */

import { globSync } from "node:fs";
import denoJson from "../deno.json" with { type: "json" };

/** Adds the pages in these folders, whose examples `deno check` does not find by itself. */
function withPages(paths: readonly string[]): string[] {
  return ["--doc", ...paths, ...globSync(paths.map((path) => `${path}/**/*.md`))];
}

/** The steps. Each has a name for people, and the arguments of `deno`. */
function steps(options: readonly string[]): [name: string, args: string[]][] {
  const { include } = denoJson.test;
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
    ["publishable", ["publish", "--dry-run", "--allow-dirty"]],
    ["layering, banned calls, tidiness", ["test", ...options, "-A", "tests/tidy_test.ts"]],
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
    Deno.stderr.writeSync(stdout);
    Deno.stderr.writeSync(stderr);
  }),
);
if (failed.length > 0) say(`check failed: ${failed.join("; ")}\n`);
Deno.exit(failed.length > 0 ? 1 : 0);

function say(text: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(text));
}
