/**
 * What denamo does before it loads its program. Loading takes about a second. In a container denamo is often process 1,
 * and process 1 gets only the signals that it listens for. Without an early listener, a SIGTERM could be lost.
 */

/** The oldest version of Deno that can run denamo. Older ones cannot import text files, which the dashboard needs. */
const OLDEST = "2.8";

/** Returns an error message if a version of Deno is too old for the program. Returns null otherwise. */
export function versionProblem(version: string): string | null {
  const isOlder = version.localeCompare(OLDEST, "en", { numeric: true }) < 0;
  return isOlder ? `denamo needs Deno ${OLDEST} or later, but this is ${version}: try "deno upgrade"` : null;
}

/** The signals that ask a process to stop. */
export const STOPS: readonly Deno.Signal[] = ["SIGTERM", "SIGINT"];

let isListening = false;
let isStopped = false;
const stop = () => void (isStopped = true);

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
