/**
 * Adds latency to the disk reads of real processes, through the `LD_PRELOAD` library in `slow_disk.c`. Reads from
 * different threads overlap, as on an SSD. This requires Linux and `cc`.
 */

import { fileURLToPath } from "node:url";
import { isInstalled, outputOf, Scratch } from "./harness.ts";

/** Numbers of delayed reads. */
export interface DelayedReads {
  /** Reads of the main thread, for which the event loop has waited. */
  readonly inPlace: number;
  readonly onOtherThreads: number;
}

/** A library that delays the reads of tables and logs. Dispose of it after its processes have ended. */
export interface SlowDisk extends Disposable {
  /** The environment variables with which a process loads the library, as for the option `variables` of a fleet. */
  readonly variables: Readonly<Record<string, string>>;
  /** The reads that have been delayed so far, in all processes together. */
  delayed(): DelayedReads;
}

/** Whether this machine can build and load the library. */
export function canSlowDisk(): boolean {
  return Deno.build.os === "linux" && isInstalled("cc");
}

/**
 * Builds `slow_disk.c`. It delays `all` reads, or only the `uncached` ones, which miss the page cache.
 *
 * @throws {Error} unless {@link canSlowDisk}
 */
export async function buildSlowDisk(latencyMs: number, reads: "all" | "uncached"): Promise<SlowDisk> {
  if (!canSlowDisk()) throw new Error("slow reads need Linux and the C compiler cc");
  using unlessBuilt = new DisposableStack();
  const { path } = unlessBuilt.use(new Scratch());
  Deno.writeFileSync(`${path}/counts`, new Uint8Array(2 * BigUint64Array.BYTES_PER_ELEMENT));
  await outputOf(
    path,
    ...["cc", "-O2", "-shared", "-fPIC", "-o", "slow_disk.so"],
    `-DLATENCY_US=${Math.round(1000 * latencyMs)}`,
    `-DDELAYS_CACHED=${reads === "all"}`,
    `-DDIRECTORY=${JSON.stringify(path)}`,
    fileURLToPath(new URL("./slow_disk.c", import.meta.url)),
  );
  const files = unlessBuilt.move();
  return {
    variables: { LD_PRELOAD: `${path}/slow_disk.so` },
    delayed() {
      const counts = new BigUint64Array(Deno.readFileSync(`${path}/counts`).buffer);
      return { inPlace: Number(counts[0]), onOtherThreads: Number(counts[1]) };
    },
    [Symbol.dispose]: () => files.dispose(),
  };
}
