/** This process and its machine: paths, temporary directories, and how much processor time and memory it uses. */

import { resolve } from "node:path";
import { cpuUsage, memoryUsage } from "node:process";

/** The processor time and the memory that a process uses. */
export interface ProcessMetrics {
  /** Processor time of all threads since the start of the process, in milliseconds. */
  readonly cpuMs: number;
  /** Memory that the process uses now. */
  readonly residentBytes: number;
}

export function processMetrics(): ProcessMetrics {
  const { user, system } = cpuUsage();
  return { cpuMs: (user + system) / 1_000, residentBytes: memoryUsage.rss() };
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
