/** This process and its machine: paths, temporary directories, and how much processor time and memory it uses. */

import { totalmem } from "node:os";
import { resolve } from "node:path";
import process, { cpuUsage, memoryUsage } from "node:process";

/** The CPU time and the memory that a process uses. */
export interface ProcessMetrics {
  /** CPU time of all threads since the start of the process, in milliseconds. */
  readonly cpuMs: number;
  /** The resident memory (RSS) of the process. */
  readonly residentBytes: number;
}

export function processMetrics(): ProcessMetrics {
  const { user, system } = cpuUsage();
  return { cpuMs: (user + system) / 1_000, residentBytes: memoryUsage.rss() };
}

/**
 * The memory of this machine in bytes, or the limit of the process's control group (cgroup v1 or v2) if that is lower.
 * Null without the permission `--allow-sys=systemMemoryInfo`; never prompts for it.
 */
export function machineMemoryBytes(): number | null {
  if (Deno.permissions.querySync({ name: "sys", kind: "systemMemoryInfo" }).state !== "granted") return null;
  return Math.min(totalmem() || Infinity, process.constrainedMemory() || Infinity); // 0 means unknown
}

/** The absolute path. If the process may not read its working directory, `path` is returned unchanged. */
export function absolutePath(path: string): string {
  try {
    return resolve(path);
  } catch {
    return path;
  }
}

/** Create a temporary directory whose name begins with `prefix`. Returns its path. */
export async function temporaryDirectory(prefix: string): Promise<string> {
  return await Deno.makeTempDir({ prefix });
}

export async function removeDirectory(path: string): Promise<void> {
  await Deno.remove(path, { recursive: true });
}
