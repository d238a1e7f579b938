/**
 * `deno task night`: plays new histories and judges mutants in turn for a given time, and keeps what it finds in a
 * folder: the plans of failed histories in `histories/`, the mutants that survived in `mutants/`, and the output of
 * both commands in `histories.txt` and `mutants.txt`. If it is started again with the same folder, it continues.
 */

import { defaulted, describeFlags, parseFlags } from "../cli/common/flags.ts";
import * as kind from "../cli/common/kinds.ts";
import { PERMISSIONS } from "../cli/common/local_node.ts";
import { RealTerminal, type Terminal } from "../cli/common/terminal.ts";

const FLAGS = {
  hours: defaulted(kind.number(0.001, 1e6), 8, "How long"),
  out: defaulted(kind.name("DIR"), "dist/night", "Where everything is kept that it finds"),
};

const USAGE = 2;
/** Longest run of one of the two commands, before it is the turn of the other. */
const TURN_MINUTES = 30;

/** Run a command line. Returns the exit code: 0 when nothing was found, 1 when something was, 2 for wrong usage. */
export async function main(line: readonly string[], terminal: Terminal): Promise<number> {
  if (line.includes("--help") || line.includes("-h")) {
    terminal.out(`deno task night: histories and mutants for a whole night\n\n${describeFlags(FLAGS)}\n`);
    return 0;
  }
  const parsed = parseFlags(line, FLAGS);
  if (!parsed.ok || parsed.words.length > 0) {
    const problem = parsed.ok ? `unexpected argument "${parsed.words[0]}"` : parsed.problem;
    terminal.err(`night: ${problem}\nnight --help lists the flags\n`);
    return USAGE;
  }
  const { hours, out } = parsed.values;
  Deno.mkdirSync(out, { recursive: true });
  const endMs = performance.now() + hours * 3_600_000;
  const turnMinutes = Math.min(TURN_MINUTES, hours * 60 / 2);
  const commands = [
    ["histories", "tests/sim/main.ts", "--time", (turnMinutes * 60).toFixed()],
    ["mutants", "tests/mutate/main.ts", "--resume", "--minutes", turnMinutes.toFixed(3)],
  ] as const;
  let isStopped = false;
  const unhook = terminal.onStop(() => isStopped = true); // the commands get the signal, too
  let found = 0;
  while (!isStopped && performance.now() < endMs) {
    for (const [name, program, ...flags] of commands) {
      if (isStopped) break;
      terminal.err(`${name}\n`);
      const code = await run([program, ...flags, "--out", `${out}/${name}`], `${out}/${name}.txt`);
      if (code === USAGE) return USAGE; // the command has printed the problem
      if (code !== 0 && !isStopped) found++;
    }
  }
  unhook();
  terminal.out(found > 0 ? `something was found: see ${out}\n` : "nothing was found\n");
  return found > 0 ? 1 : 0;
}

/** Run a program of the project, and append its output to a file. Returns the exit code. */
async function run(args: readonly string[], file: string): Promise<number> {
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", ...PERMISSIONS, ...args],
    cwd: new URL("../", import.meta.url),
    stdout: "piped",
  }).spawn();
  const log = await Deno.open(file, { append: true, create: true });
  await child.stdout.pipeTo(log.writable);
  return (await child.status).code;
}

if (import.meta.main) Deno.exit(await main(Deno.args, new RealTerminal(Deno.stdout, Deno.stderr, "night")));
