/** Processes of Deno that judge mutants. A mutant may loop for ever or fill the memory, so each has limits. */

import { eachLine } from "../../cli/common/local_node.ts";

/** How a process runs. */
export interface ProcessOptions {
  /** Its working directory. */
  readonly cwd: string;
  /** More environment variables. */
  readonly env?: Readonly<Record<string, string>>;
  /** Kill the process after this time. Default: never. */
  readonly limitMs?: number;
  /** Gets each line of standard output; true ends the process. */
  readonly onLine?: (line: string) => boolean;
}

/** How a process ended. */
export interface ProcessResult {
  /** Whether it ended by itself with exit code 0. */
  readonly isGood: boolean;
  /** Whether it was killed because it took too long. */
  readonly isLate: boolean;
  /** What it wrote to standard output. */
  readonly output: string;
  /** What it wrote to standard error. */
  readonly errors: string;
}

/** Megabytes that a process may use for its objects. */
const MEMORY = "--v8-flags=--max-old-space-size=2048";

const running = new Set<Deno.ChildProcess>();
let isStopped = false;

/** Thrown when {@link stopAll} has ended a process, because then the result means nothing. */
export class Stopped extends Error {}

/** Run `deno` with these arguments. */
export async function runDeno(
  args: readonly string[],
  { cwd, env = {}, limitMs, onLine }: ProcessOptions,
): Promise<ProcessResult> {
  if (isStopped) throw new Stopped();
  const [command, ...rest] = args;
  const process = new Deno.Command(Deno.execPath(), {
    args: [command!, ...(command === "test" || command === "run" ? [MEMORY] : []), ...rest],
    cwd,
    env: { DENO_NO_UPDATE_CHECK: "1", NO_COLOR: "1", ...env },
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  running.add(process);
  let isLate = false;
  const limit = limitMs === undefined ? undefined : setTimeout(() => {
    isLate = true;
    kill(process);
  }, limitMs);
  const output: string[] = [];
  const errors: string[] = [];
  const [{ success }] = await Promise.all([
    process.status,
    eachLine(process.stdout, (line) => {
      output.push(line);
      if (onLine?.(line)) kill(process);
    }),
    eachLine(process.stderr, (line) => void errors.push(line)),
  ]);
  clearTimeout(limit);
  running.delete(process);
  if (isStopped) throw new Stopped();
  return { isGood: success, isLate, output: output.join("\n"), errors: errors.join("\n") };
}

/** Kill every process that {@link runDeno} waits for, and start no more. */
export function stopAll(): void {
  isStopped = true;
  running.forEach(kill);
}

function kill(process: Deno.ChildProcess): void {
  try {
    process.kill("SIGKILL");
  } catch {
    // It has ended by itself.
  }
}
