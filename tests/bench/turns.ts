/**
 * Lets compared systems take turns on one machine without disturbing each other.
 *
 * Short alternating turns cancel the drift of the machine's speed. But an idle cluster still uses several percent of a
 * core, which lengthens the tail latency of its rival. So the waiting systems are suspended with SIGSTOP, and a system
 * that is continued gets time to settle before it is measured. CPU times come from `/proc`, so this needs Linux.
 */

import { sleep, until } from "../real_processes/helpers/harness.ts";

/** A system that consists of processes on this machine. */
export interface Processes {
  readonly pids: readonly number[];
}

/** What else ran during a turn. Both figures are CPU time, as a percentage of one core. */
export interface Disturbance {
  /** The systems that waited for their turn. */
  readonly waitingPercent: number;
  /** All other processes, including kernel threads, but not the benchmark and its load generator. */
  readonly otherPercent: number;
}

/** A turn fails if the waiting systems use this much of a core. */
const MAX_WAITING_PERCENT = 0.5;
/** How long a continued system runs before its turn, so that it can catch up on its overdue timers. */
const SETTLE_MS = 2_000;
/** The unit of the times in `/proc`. */
const TICK_MS = 10;
/** A system is idle if it uses at most `cpuMs` within `periodMs`. */
const IDLE = { cpuMs: 30, periodMs: 250 };
/** The longest wait for background work. */
const IDLE_TIMEOUT_MS = 5_000;

/** Dispose of this before the systems are stopped, because a suspended process cannot shut down. */
export class Turns implements Disposable {
  readonly #suspended = new Set<number>();

  constructor(readonly systems: readonly Processes[], readonly settleMs = SETTLE_MS) {}

  /**
   * Suspends the other systems, lets `system` settle, and then calls `measure`.
   *
   * @throws {Error} if the waiting systems used {@link MAX_WAITING_PERCENT} of a core or more
   */
  async take<T>(system: Processes, measure: () => Promise<T>): Promise<T & Disturbance> {
    const waiting = this.systems.filter((other) => other !== system);
    for (const pid of waiting.flatMap(({ pids }) => pids)) await this.#suspend(pid);
    const suspended = system.pids.filter((pid) => this.#suspended.has(pid));
    for (const pid of suspended) this.#continue(pid);
    if (suspended.length > 0) {
      await sleep(this.settleMs);
      await awaitIdle(system);
    }
    const startedAt = performance.now();
    const waitingBeforeMs = cpuMsOf(waiting);
    const othersBefore = this.#otherProcesses();
    const result = await measure();
    const toPercent = (cpuMs: number) => Number((100 * cpuMs / (performance.now() - startedAt)).toFixed(1));
    const waitingPercent = toPercent(cpuMsOf(waiting) - waitingBeforeMs);
    if (waitingPercent >= MAX_WAITING_PERCENT) {
      throw new Error(`the systems that waited for their turn used ${waitingPercent}% of a core`);
    }
    const otherMs = cpuMsBetween(othersBefore, this.#otherProcesses());
    return { ...result, waitingPercent, otherPercent: toPercent(otherMs) };
  }

  continueAll(): void {
    for (const pid of this.#suspended) this.#continue(pid);
  }

  [Symbol.dispose](): void {
    this.continueAll();
  }

  async #suspend(pid: number): Promise<void> {
    Deno.kill(pid, "SIGSTOP");
    this.#suspended.add(pid);
    await until(`process ${pid} to be suspended`, () => readStat(pid)[0] === "T");
  }

  #continue(pid: number): void {
    this.#suspended.delete(pid);
    Deno.kill(pid, "SIGCONT");
  }

  #otherProcesses(): ProcessTable {
    const ownPids = new Set([Deno.pid, ...this.systems.flatMap(({ pids }) => pids)]);
    const processTable: ProcessTable = new Map();
    for (const { name } of Deno.readDirSync("/proc")) {
      if (!/^\d+$/.test(name) || ownPids.has(Number(name))) continue;
      try {
        const { parentPid, ownMs, childrenMs } = readCpuTimes(Number(name));
        processTable.set(Number(name), { parentPid, cpuMs: ownMs + childrenMs });
      } catch {
        // The process has exited since the directory was listed.
      }
    }
    return processTable;
  }
}

/** Processes by their id. `cpuMs` includes the children that have exited, so short-lived processes are covered too. */
export type ProcessTable = Map<number, { readonly parentPid: number; readonly cpuMs: number }>;

/**
 * Returns the CPU time that processes used between two snapshots.
 *
 * When a process exits, the time of its whole life moves to its parent, so its earlier time is subtracted there. The
 * time of a kernel thread vanishes instead, which is why no process may contribute less than zero.
 */
export function cpuMsBetween(before: ProcessTable, after: ProcessTable): number {
  const earlierMs = new Map<number, number>();
  for (const [pid, { cpuMs }] of before) {
    let heir = pid;
    while (!after.has(heir) && before.has(heir)) heir = before.get(heir)!.parentPid;
    earlierMs.set(heir, (earlierMs.get(heir) ?? 0) + cpuMs);
  }
  let totalMs = 0;
  for (const [pid, { cpuMs }] of after) totalMs += Math.max(0, cpuMs - (earlierMs.get(pid) ?? 0));
  return totalMs;
}

/** Returns a sentence that says how quiet the machine was in the worst of these turns. */
export function describeDisturbance(turns: readonly Disturbance[]): string {
  const maxOf = (figure: keyof Disturbance) => Math.max(...turns.map((turn) => turn[figure]));
  return `In any turn, the waiting systems used at most ${
    maxOf("waitingPercent")
  }% of a core, and all other ` +
    `processes at most ${maxOf("otherPercent")}%.`;
}

/** Returns the fields of `/proc/PID/stat` that follow the program's name. The first one is the process state. */
function readStat(pid: number): string[] {
  return Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ").at(-1)!.split(" ");
}

function readCpuTimes(pid: number): { parentPid: number; ownMs: number; childrenMs: number } {
  const fields = readStat(pid).map(Number);
  const [user, kernel, childrenUser, childrenKernel] = fields.slice(11);
  const ownMs = TICK_MS * (user! + kernel!);
  return { parentPid: fields[1]!, ownMs, childrenMs: TICK_MS * (childrenUser! + childrenKernel!) };
}

/** The CPU time that all threads of these systems have used, in user mode and in the kernel. */
export function cpuMsOf(systems: readonly Processes[]): number {
  return systems.flatMap(({ pids }) => pids).reduce((sum, pid) => sum + readCpuTimes(pid).ownMs, 0);
}

/**
 * Returns a function that tells the CPU time from now on of a system, and of the children of this process that end
 * meanwhile. Unlike {@link cpuMsOf}, it is exact enough for a turn of 100 ms, but it misses threads that end.
 */
export function startCpuMeter(system: Processes): () => number {
  const threadsBefore = cpuMsByThread(system);
  const childrenBeforeMs = readCpuTimes(Deno.pid).childrenMs;
  return () => {
    let totalMs = readCpuTimes(Deno.pid).childrenMs - childrenBeforeMs;
    for (const [thread, cpuMs] of cpuMsByThread(system)) totalMs += cpuMs - (threadsBefore.get(thread) ?? 0);
    return totalMs;
  };
}

function cpuMsByThread({ pids }: Processes): Map<string, number> {
  const times = new Map<string, number>();
  for (const pid of pids) {
    for (const { name } of Deno.readDirSync(`/proc/${pid}/task`)) {
      try {
        times.set(name, parseInt(Deno.readTextFileSync(`/proc/${pid}/task/${name}/schedstat`)) / 1e6);
      } catch {
        // The thread has ended since the directory was listed.
      }
    }
  }
  return times;
}

/** Waits until a system has done its background work, but at most {@link IDLE_TIMEOUT_MS}. */
export async function awaitIdle(system: Processes): Promise<void> {
  for (let waitedMs = 0; waitedMs < IDLE_TIMEOUT_MS; waitedMs += IDLE.periodMs) {
    const beforeMs = cpuMsOf([system]);
    await sleep(IDLE.periodMs);
    if (cpuMsOf([system]) - beforeMs <= IDLE.cpuMs) return;
  }
}
