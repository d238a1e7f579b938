/**
 * Makes `denamo cluster` stop when its runner exits: the `deno task` or `npx` process that started it.
 *
 * Runners should forward signals, but do not always. `deno task` cannot forward SIGKILL. `npx` forwards SIGTERM to a
 * shell, and Debian's shell exits without forwarding it. The user has then stopped the only process that they know of,
 * and the nodes would hold their ports forever.
 *
 * The exit of any other ancestor is ignored, because a shell may start a command in the background and then exit.
 * `denamo server` cannot watch its runners, because a node drops the permission to inspect other processes.
 */

/** How often the command checks whether the `deno task` or `npx` that started it is still running. */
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
  /** Whether the runner is a Deno process, as opposed to `npx` or a process that `npx` uses to start Deno. */
  readonly isDeno: boolean;
}

/**
 * Returns the chain of task runners that starts at process `pid` and continues through its ancestors. `describe`
 * returns null for an unknown process.
 */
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

/** Resolves soon after a task runner that started this process has exited. It does not keep the process alive. */
export function runnerEnded(): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const parentPid = Deno.ppid;
  // Nothing to watch on Windows: `deno task` puts its children into a job object, so they are killed when it exits.
  let runners = Deno.build.os === "windows" ? [] : runnersFrom(parentPid, askPs);
  if (runners.length === 0) return promise;
  // Detect the parent's exit by a change of the parent pid: a killed process remains as a zombie until it is reaped,
  // but its children are reparented immediately.
  const hasEnded = ({ pid }: TaskRunner) => pid === parentPid ? Deno.ppid !== pid : !exists(pid);
  let ended: TaskRunner[] = [];
  Deno.unrefTimer(setInterval(() => {
    // React to an exit one poll late, so that a SIGHUP sent to the whole process group is handled first.
    if (ended.some((runner) => runners.includes(runner))) resolve();
    ended = runners.filter(hasEnded);
  }, POLL_MS));
  // Stop watching `npx` after a SIGHUP, which kills it even under nohup. `Terminal.onStop` decides whether the signal
  // stops this command.
  Deno.addSignalListener("SIGHUP", () => runners = runners.filter(({ isDeno }) => isDeno));
  return promise;
}

/**
 * Looks up a process with `ps`, because macOS has no `/proc`, and Deno needs all permissions to read it elsewhere.
 * Returns null on a system without `ps`.
 */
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
    Deno.kill(pid, 0); // signal 0 only tests whether the process exists
    return true;
  } catch (error) {
    return !(error instanceof Deno.errors.NotFound);
  }
}
