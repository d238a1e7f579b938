/**
 * Kills a process at a chosen system call.
 *
 * `strace` stops the process when it enters the call, and delivers the signal. So the call does not take place.
 * `strace` counts the calls of each thread separately.
 */

/**
 * The system calls with which Deno changes files, and `write`, with which a victim reports what it has done. A call
 * may have different names on different machines.
 */
export const CALLS: Readonly<Record<string, string>> = {
  pwrite: "?pwrite64",
  fdatasync: "?fdatasync",
  fsync: "?fsync",
  rename: "?rename,?renameat,?renameat2",
  unlink: "?unlink,?unlinkat",
  ftruncate: "?ftruncate",
  write: "?write",
};

/** A name in {@link CALLS}. */
export type SystemCall = keyof typeof CALLS;

/** Why processes cannot be traced here; null if they can. `isMissing`: `strace` is not installed. */
export async function whyNotTraced(): Promise<{ readonly isMissing: boolean; readonly why: string } | null> {
  try {
    const strace = new Deno.Command("strace", { args: ["-f", "-qq", "-e", "trace=fsync", "true"] });
    const { success, stderr } = await strace.output();
    if (success) return null;
    return { isMissing: false, why: `tracing is forbidden: ${new TextDecoder().decode(stderr).trim()}` };
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
    return { isMissing: true, why: "there is no strace: apt-get install strace" };
  }
}

/** The arguments with which `strace` runs `command`, and kills it at its `n`-th `call`. */
export function killing(call: SystemCall, n: number, command: readonly string[]): string[] {
  const calls = CALLS[call]!;
  const inject = `inject=${calls}:signal=SIGKILL:when=${n}`;
  return ["-f", "-qq", "-o", "/dev/null", "-e", `trace=${calls}`, "-e", inject, ...command];
}

/** For each call, how often a single thread made it at most, in a trace of {@link counting}. */
export function maxCalls(trace: string): Map<SystemCall, number> {
  const maxCounts = new Map<SystemCall, number>();
  const counts = new Map<string, number>();
  for (const line of trace.split("\n")) {
    const [, thread, name] = /^(\d+)\s+(\w+)\(/.exec(line) ?? [];
    const call = Object.keys(CALLS).find((call) => name && CALLS[call]!.split(",").includes(`?${name}`));
    if (!call) continue;
    const count = (counts.get(`${thread} ${call}`) ?? 0) + 1;
    counts.set(`${thread} ${call}`, count);
    maxCounts.set(call, Math.max(maxCounts.get(call) ?? 0, count));
  }
  return maxCounts;
}

/** The arguments with which `strace` runs `command`, and writes its calls to `file`. */
export function counting(file: string, command: readonly string[]): string[] {
  return ["-f", "-qq", "-o", file, "-e", `trace=${Object.values(CALLS)}`, ...command];
}
