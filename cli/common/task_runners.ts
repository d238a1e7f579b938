/**
 * `denamo cluster` stops when the `deno task` or the `npx` that runs it has ended.
 *
 * These programs should pass a signal on, but do not always. `deno task` cannot pass on SIGKILL. `npx` passes SIGTERM
 * to a shell, and Debian's shell ends without passing it on. The user has then stopped the only process that they know,
 * and the nodes would keep their ports for ever.
 *
 * The end of any other ancestor means nothing: a shell may start a command in the background, and exit.
 * `denamo server` cannot watch its runners, because a node gives up the permission to look at other processes.
 */

/** How often the command checks its runners. */
const POLL_MS = 250;

/** Matches the command line of `deno task`, and of the processes through which `npx` starts it. */
const RUNNER = /^(\S*deno|node \S*deno|sh -c '?deno'?|npm exec deno\S*) task /;

export interface ProcessInfo {
  readonly parentPid: number;
  readonly commandLine: string;
}

/** Returns the process ids of the runners, from `pid` upwards. `describe` returns null for an unknown process. */
export function runnersFrom(pid: number, describe: (pid: number) => ProcessInfo | null): number[] {
  const processInfo = describe(pid);
  if (processInfo === null || !RUNNER.test(processInfo.commandLine)) return [];
  const above = runnersFrom(processInfo.parentPid, describe);
  const isUsersShell = processInfo.commandLine.startsWith("sh ") && above.length === 0;
  return isUsersShell ? [] : [pid, ...above];
}

/** Resolves soon after a runner of this process has ended. It does not keep the process alive. */
export function runnerEnded(): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  // On Windows, `deno task` puts its processes into a job, which ends with it.
  const runners = Deno.build.os === "windows" ? [] : runnersFrom(Deno.ppid, askPs);
  if (runners.length === 0) return promise;
  let hasEnded = false;
  const timer = setInterval(() => {
    if (hasEnded) resolve(); // one round late, so that a SIGHUP to the whole process group is handled first
    hasEnded = Deno.ppid !== runners[0] || !runners.every(exists);
  }, POLL_MS);
  Deno.unrefTimer(timer);
  // SIGHUP ends `npx` even under nohup. `Terminal.onStop` decides whether this signal stops the command.
  Deno.addSignalListener("SIGHUP", () => clearInterval(timer));
  return promise;
}

/** macOS has no `/proc`, and Deno reads it only with all permissions. Returns null on a system without `ps`. */
function askPs(pid: number): ProcessInfo | null {
  try {
    const args = ["-ww", "-o", "ppid=", "-o", "args=", "-p", `${pid}`];
    const { stdout } = new Deno.Command("ps", { args, stdin: "null" }).outputSync();
    const match = /^\s*(\d+) +(.*)/.exec(new TextDecoder().decode(stdout));
    return match && { parentPid: Number(match[1]), commandLine: match[2]! };
  } catch {
    return null;
  }
}

function exists(pid: number): boolean {
  try {
    Deno.kill(pid, 0); // sends no signal
    return true;
  } catch (error) {
    return !(error instanceof Deno.errors.NotFound);
  }
}
