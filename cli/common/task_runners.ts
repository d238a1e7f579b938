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

/** Matches the programs that may be runners: npx, the shell and the script through which it starts Deno, and Deno. */
const PROGRAM =
  /^(?:(?<npx>npm exec deno\S*|node \S*deno)|(?<shell>sh -c '?deno'?)|(?:(?:(?! -).)*\/)?deno) /;

/** Matches the arguments with which Deno runs a task or this command, and not a program of the user. */
const ARGUMENTS = /^(-\S+ )*(task |run (-\S+ )*(\S*main\.ts )?cluster( |$))/;

export interface ProcessInfo {
  readonly parentPid: number;
  readonly commandLine: string;
}

export interface TaskRunner {
  readonly pid: number;
  /** False for the processes of `npx`. */
  readonly isDeno: boolean;
}

/** Returns the runners from the process `pid` upwards. `describe` returns null for an unknown process. */
export function runnersFrom(pid: number, describe: (pid: number) => ProcessInfo | null): TaskRunner[] {
  const processInfo = describe(pid);
  if (processInfo === null) return [];
  const program = PROGRAM.exec(processInfo.commandLine);
  if (program === null || !ARGUMENTS.test(processInfo.commandLine.slice(program[0].length))) return [];
  const { npx, shell } = program.groups!;
  const above = runnersFrom(processInfo.parentPid, describe);
  if (shell !== undefined && above.length === 0) return []; // the user's own shell
  return [{ pid, isDeno: npx === undefined && shell === undefined }, ...above];
}

/** Resolves soon after a runner of this process has ended. It does not keep the process alive. */
export function runnerEnded(): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const parentPid = Deno.ppid;
  // On Windows, `deno task` puts its processes into a job, which ends with it.
  let runners = Deno.build.os === "windows" ? [] : runnersFrom(parentPid, askPs);
  if (runners.length === 0) return promise;
  // A killed process exists until its own parent has waited for it. But its children get a new parent at once.
  const hasEnded = ({ pid }: TaskRunner) => pid === parentPid ? Deno.ppid !== pid : !exists(pid);
  let ended: TaskRunner[] = [];
  Deno.unrefTimer(setInterval(() => {
    // This acts one round late, so that a SIGHUP to the whole process group is handled first.
    if (ended.some((runner) => runners.includes(runner))) resolve();
    ended = runners.filter(hasEnded);
  }, POLL_MS));
  // SIGHUP ends `npx` even under nohup. `Terminal.onStop` decides whether this signal stops the command.
  Deno.addSignalListener("SIGHUP", () => runners = runners.filter(({ isDeno }) => isDeno));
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
