/**
 * `deno task test` runs the tests that stand beside the code, and the examples in the documentation. This takes about
 * two minutes on two free cores. `deno task test --all` also runs the tests in `tests/`: simulated clusters, real
 * processes and long random tests. Other arguments go to `deno test`; with a path, only the tests there run.
 * `--no-check` leaves out the check of the types, which `deno task check` makes, too.
 *
 * The last line has the counts.
 */

import { stripVTControlCharacters } from "node:util";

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

/** The product. Its tests stand beside the code. */
const PRODUCT = ["actors", "storage", "net", "cli", "mod.ts", "README.md", "LEARN.md"];

/** The arguments for `deno test`, from those of `deno task test`. */
export function argumentsOf(given: readonly string[]): string[] {
  const options = given.filter((one) => one !== "--all" && one !== "--no-check");
  // A word after an option may be its value, as in `--reporter dot`.
  const isPath = (one: string) =>
    !one.startsWith("-") && (/[./]/.test(one) || ["tests", ...PRODUCT].includes(one));
  const paths = given.includes("--all") || given.some(isPath) ? [] : PRODUCT;
  // A library that controls a browser needs all permissions. The processes that tests start have only those of the
  // product.
  return ["--doc", "--parallel", "--no-prompt", "--allow-all", ...options, ...paths];
}

if (import.meta.main) {
  const command = (isRun: boolean, stderr: "piped" | "inherit") =>
    new Deno.Command(Deno.execPath(), {
      args: ["test", isRun ? "--no-check" : "--no-run", ...argumentsOf(Deno.args)],
      env: { DENO_NO_UPDATE_CHECK: "1", ...(Deno.stdout.isTerminal() && { FORCE_COLOR: "1" }) },
      stdout: "piped",
      stderr,
    });
  // The types are checked while the tests run, because a check uses only one core.
  const checked = Deno.args.includes("--no-check") ? null : command(false, "piped").output();
  const child = command(true, "inherit").spawn();
  let tail = "";
  const decoder = new TextDecoder();
  for await (const chunk of child.stdout) {
    for (let written = 0; written < chunk.length;) written += Deno.stdout.writeSync(chunk.subarray(written));
    tail = (tail + decoder.decode(chunk, { stream: true })).slice(-4096);
  }
  const { success } = await child.status;
  const types = await checked;
  if (types?.success === false) Deno.stderr.writeSync(types.stderr);
  const found = readSummary(tail) ?? { passed: 0, failed: 0, skipped: 0 };
  // Wrong types count as one failure, and so does a run that fails without a failed test, because of a leak or a crash.
  const failed = Math.max(found.failed, success ? 0 : 1) + (types?.success === false ? 1 : 0);
  Deno.stdout.writeSync(new TextEncoder().encode(`${countsLine({ ...found, failed })}\n`));
  Deno.exit(failed === 0 ? 0 : 1);
}
