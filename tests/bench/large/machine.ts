/** What `deno task bench large` needs from Linux: the counters of processes, a small page cache, and a clean end. */

import { closeSync, fdatasyncSync, openSync, readdirSync, readSync, rmSync } from "node:fs";
import { freemem } from "node:os";
import { sleep } from "../../real_processes/helpers/harness.ts";

const POSIX_FADV_DONTNEED = 4;
/** Linux reports CPU time in hundredths of a second. */
const TICKS_PER_S = 100;
/** How often the growth of the page cache is checked. */
const POLL_MS = 250;
/** The share of the available memory that a warm page cache gets. The nodes need the rest. */
const WARM_SHARE = 0.85;

/** What processes have used since they started. */
export interface ProcessCosts {
  readonly cpuS: number;
  /** The bytes that the processes have read (`rchar`), from the page cache or from the disk. */
  readonly readBytes: number;
  /** The bytes that the disk has delivered, with those that the kernel has read ahead. */
  readonly deliveredBytes: number;
  readonly writtenBytes: number;
}

/** Returns a file of `/proc/PID`; empty if the process has ended. */
function processFile(pid: number | string, name: string): string {
  try {
    return Deno.readTextFileSync(`/proc/${pid}/${name}`);
  } catch {
    return "";
  }
}

/** Returns a field of `/proc/PID/stat` by its number in proc(5), from 4 on. */
function statField(pid: number | string, number: number): number {
  return Number(processFile(pid, "stat").replace(/.*\) /s, "").split(" ")[number - 3] ?? 0);
}

/** Adds up the costs of these processes. One that has ended counts as nothing. */
export function costsOf(pids: readonly number[]): ProcessCosts {
  const sum = (of: (pid: number) => number) => pids.reduce((sum, pid) => sum + of(pid), 0);
  const io = (field: RegExp) => sum((pid) => Number(field.exec(processFile(pid, "io"))?.[1] ?? 0));
  return {
    cpuS: sum((pid) => statField(pid, 14) + statField(pid, 15)) / TICKS_PER_S,
    readBytes: io(/^rchar: (\d+)/m),
    deliveredBytes: io(/^read_bytes: (\d+)/m),
    writtenBytes: io(/^write_bytes: (\d+)/m),
  };
}

const SYMBOLS = {
  posix_fadvise: { parameters: ["i32", "i64", "i64", "i32"], result: "i32", nonblocking: true },
} as const;

/**
 * Keeps the tables below a directory out of the page cache, without privileges, and without touching other files.
 * Whenever each process has read or written `maxBytes` on average, all tables are evicted. If `maxBytes` is
 * infinite, the page cache holds as much as the machine allows.
 */
export class SmallPageCache implements AsyncDisposable {
  readonly #libc = Deno.dlopen("libc.so.6", SYMBOLS);
  readonly #watching: Promise<void>;
  #isClosed = false;

  constructor(readonly directory: string, readonly maxBytes: number, readonly pids: () => readonly number[]) {
    this.#watching = maxBytes < Infinity ? this.#watch() : Promise.resolve();
  }

  /** Writes all tables and logs to the disk, and evicts them. They are then as cold as after a reboot. */
  empty(): Promise<void> {
    return this.#evict(/\.(sst|seg)$/, fdatasyncSync);
  }

  /** Writes all tables and logs to the disk, so that their write-back does not disturb a scene. */
  flush(): void {
    for (const path of this.#list(/\.(sst|seg)$/)) withFile(path, fdatasyncSync);
  }

  /** Prepares the cache for a scene. A limited cache starts empty, and an unlimited one full, as in service. */
  async reset(): Promise<void> {
    if (this.maxBytes < Infinity) await this.empty();
    else this.#warm();
  }

  /** Evicts the tables again and again until `period` ends, so that nearly every read goes to the disk. */
  async keepEmpty(period: Promise<unknown>): Promise<void> {
    const ended = period.then(() => true, () => true);
    while (!await Promise.race([ended, sleep(POLL_MS)])) await this.#evict(/\.sst$/);
  }

  /** Reads as many tables as fit into memory. */
  #warm(): void {
    const buffer = new Uint8Array(2 ** 20);
    let leftBytes = WARM_SHARE * freemem();
    for (const path of this.#list(/\.sst$/)) {
      withFile(path, (file) => {
        for (let count = 1; count > 0 && leftBytes > 0; leftBytes -= count) count = readSync(file, buffer);
      });
    }
  }

  /** Returns the paths of the files with such names. A file with several hard links is listed once. */
  #list(names: RegExp): string[] {
    const all = unlessRemoved(() => readdirSync(this.directory, { recursive: true, encoding: "utf8" })) ?? [];
    const paths = all.filter((path) => names.test(path)).map((path) => `${this.directory}/${path}`).sort();
    const byInode = new Map(paths.map((path) => [unlessRemoved(() => Deno.statSync(path).ino), path]));
    return [...byInode.values()];
  }

  async #watch(): Promise<void> {
    for (let evictedAt = 0; !this.#isClosed; await sleep(POLL_MS)) {
      const pids = this.pids();
      const { deliveredBytes, writtenBytes } = costsOf(pids);
      const movedBytes = deliveredBytes + writtenBytes;
      evictedAt = Math.min(evictedAt, movedBytes); // a new process counts from zero
      if (movedBytes - evictedAt <= this.maxBytes * pids.length) continue;
      evictedAt = movedBytes;
      await this.#evict(/\.sst$/);
    }
  }

  async #evict(names: RegExp, prepare?: (file: number) => void): Promise<void> {
    for (const path of this.#list(names)) {
      const file = unlessRemoved(() => openSync(path, "r"));
      if (file === null) continue;
      prepare?.(file);
      await this.#libc.symbols.posix_fadvise(file, 0n, 0n, POSIX_FADV_DONTNEED);
      closeSync(file);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await this.#watching;
    this.#libc.close();
  }
}

/** Opens a file for a task. Does nothing if a store has just removed the file. */
function withFile(path: string, task: (file: number) => void): void {
  const file = unlessRemoved(() => openSync(path, "r"));
  if (file === null) return;
  task(file);
  closeSync(file);
}

/** Returns null if the task fails because a store has just removed a file. */
function unlessRemoved<T>(task: () => T): T | null {
  try {
    return task();
  } catch (error) {
    if ((error as { code?: string }).code === "ENOENT") return null;
    throw error;
  }
}

/**
 * Makes the directory that holds all temporary files from now on. When this process ends, also by a signal or an
 * error, it kills its children and removes the directory.
 */
export function makeWorkDirectory(): string {
  const directory = Deno.makeTempDirSync({ prefix: "denamo-bench-" });
  Deno.env.set("TMPDIR", directory);
  const cleanUp = () => {
    for (const pid of readdirSync("/proc")) {
      if (statField(pid, 4) === Deno.pid) Deno.kill(Number(pid), "SIGKILL");
    }
    rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
  };
  for (const event of ["unload", "error", "unhandledrejection"]) addEventListener(event, cleanUp);
  for (const [signal, number] of [["SIGHUP", 1], ["SIGINT", 2], ["SIGTERM", 15]] as const) {
    Deno.addSignalListener(signal, () => Deno.exit(128 + number));
  }
  return directory;
}
