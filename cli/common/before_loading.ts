/**
 * Startup code that runs before the rest of denamo is loaded, which takes about a second. In a container,
 * denamo is often process 1, which receives only the signals that it listens for. Without an early listener,
 * a SIGTERM that arrives during loading could be lost.
 */

/** The oldest version of Deno that can run denamo. In older ones, `node:tls` accepts forged certificates. */
const OLDEST = "2.9.8";

/** Returns an error message if a version of Deno is too old for the program. Returns null otherwise. */
export function versionProblem(version: string): string | null {
  const isOlder = version.localeCompare(OLDEST, "en", { numeric: true }) < 0;
  return isOlder ? `denamo needs Deno ${OLDEST} or later, but this is ${version}: try "deno upgrade"` : null;
}

/** The signals that ask a process to stop. */
export const STOPS: readonly Deno.Signal[] = ["SIGTERM", "SIGINT"];

let isListening = false;
let isStopped = false;

function stop(): void {
  isStopped = true;
}

export function beginEarlyStop(): void {
  isListening = true;
  for (const signal of STOPS) Deno.addSignalListener(signal, stop);
}

/** Remove the temporary SIGTERM and SIGINT listeners of the startup phase. Resolves to true if a signal arrived. */
export async function endEarlyStop(): Promise<boolean> {
  if (!isListening) return false;
  isListening = false;
  await new Promise((resolve) => setTimeout(resolve, 0)); // let the listener run for a signal that is pending
  for (const signal of STOPS) Deno.removeSignalListener(signal, stop);
  return isStopped;
}

/**
 * The delays after SIGUSR1 at which to close the debugger. Deno may open it either before or shortly after it calls the
 * signal listeners, so one attempt is not enough.
 */
const CLOSE_DEBUGGER_AFTER_MS = [0, 10, 100, 1_000, 10_000];

/**
 * Closes the unauthenticated debugger that Deno opens on SIGUSR1, which a program cannot prevent. The debugger is still
 * open briefly, so the systemd units and the container image also block the signal.
 */
export function closeDebuggerAtSignal(): void {
  if (Deno.build.os === "windows") return;
  Deno.addSignalListener("SIGUSR1", async () => {
    const { close } = await import("node:inspector");
    for (const delayMs of CLOSE_DEBUGGER_AFTER_MS) setTimeout(close, delayMs);
  });
}

/**
 * Keep `require` from searching the directories above `root`. The files of a compiled program appear to be in the
 * temporary directory, so a missing optional package would be loaded from `/tmp/node_modules`, which any user can
 * create. There is no public API for this; `tests/real_processes/helpers/smoke.ts` checks that it works in each
 * compiled file.
 */
export async function confinePackages(root: URL): Promise<void> {
  const { Module } = await import("node:module");
  const directory = (await import("node:url")).fileURLToPath(root);
  const search: (from: string) => string[] = Reflect.get(Module, "_nodeModulePaths");
  Reflect.set(
    Module,
    "_nodeModulePaths",
    (from: string) => search(from).filter((path) => path.startsWith(directory)),
  );
}
