/**
 * Simulates a cluster in one process. One seed determines everything that happens.
 *
 * Many bugs of distributed systems need a rare order of events. On real machines such an order may occur once a year,
 * and it cannot be repeated. Here the real code runs with a simulated clock, network and disk. Everything that could
 * differ between two runs is drawn from one seed: delays, losses, crashes, and what a crash leaves on a disk. So rare
 * orders of events occur often, and the same seed repeats them. (FoundationDB made this method known: Zhou et al.,
 * "FoundationDB: A Distributed Unbundled Transactional Key Value Store", SIGMOD 2021, section 4.)
 *
 * One event runs at a time. It may settle promises that other code waits for. So after each event, the simulation waits
 * for one macrotask of the real event loop: by then, that code has run. Simulated code must not wait for anything
 * outside its Environment, because then real time would affect the run (`outside.ts`).
 */

import { createLog } from "../create_log.ts";
import type { Environment } from "../environment.ts";
import { EPOCH_MS, SimulatedClock } from "./clock.ts";
import { DiskFaults, SimulatedDisk } from "./disk.ts";
import { Events, Process } from "./events.ts";
import type { CapturedPacket } from "./links.ts";
import { SimulatedNetwork } from "./network.ts";
import { SimulatedRandom } from "./random.ts";
import { SimulatedVolume } from "./volume.ts";

/** One line that a simulated node logged. */
export type LogLine = {
  /** The simulated time in milliseconds. */
  readonly at: number;
  readonly node: string;
  readonly level: "debug" | "info" | "warn" | "error";
  readonly message: string;
  readonly fields: Readonly<Record<string, unknown>>;
};

/** Options of a {@link Simulation}. */
export interface SimulationOptions {
  /** The seed of all random choices. Runs with the same seed have the same events. */
  readonly seed: number;
  /** Called with each log line. */
  readonly onLog?: (line: LogLine) => void;
  /** Called with each message between machines when it is sent. */
  readonly onMessage?: (message: CapturedPacket) => void;
}

/** A machine. It outlives the processes that run on it. */
interface SimulatedMachine {
  readonly clock: SimulatedClock;
  readonly disk: SimulatedDisk;
  starts: number;
  running: { readonly process: Process; readonly environment: Environment } | null;
}

/**
 * A simulation: machines, the network between them, and a common time.
 *
 * Tests inject faults by setting properties of disks, volumes, clocks, links and sockets. These objects and the network
 * are sealed, so setting an unknown property throws. Otherwise a test could pass without injecting its fault, because
 * the compiler lets `Object.assign` add any property.
 *
 * @example
 * ```ts
 * import { Simulation } from "./simulation.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const simulation = new Simulation({ seed: 7 });
 * const { clock, disk } = simulation.environment("n1");
 * disk.open("greeting", { write: true, create: true }).write(Uint8Array.of(1), 0);
 * let fired = false;
 * clock.after(1000, () => fired = true);
 * await simulation.runFor(999);
 * assertEquals(fired, false);
 * simulation.crashNode("n1"); // nothing was synced, the timer dies with the process
 * await simulation.runFor(1000);
 * assertEquals(fired, false);
 * assertEquals(simulation.environment("n1").disk.exists("greeting"), false);
 * ```
 */
export class Simulation {
  /** The seed of all random choices. */
  readonly seed: number;
  /** The network between the machines, and its faults. */
  readonly network: SimulatedNetwork;
  /**
   * Random numbers for the test harness. Drawing them does not change the simulation's other random streams.
   */
  readonly random: SimulatedRandom;

  readonly #events: Events;
  readonly #root: SimulatedRandom;
  readonly #onLog: ((line: LogLine) => void) | null;
  readonly #machines = new Map<string, SimulatedMachine>();
  /** The clock of each host. All its nodes read it. */
  readonly #clocks = new Map<string, SimulatedClock>();
  /** The disk space of each host. */
  readonly #volumes = new Map<string, SimulatedVolume>();
  #running = false;

  /** Create a simulation without machines. Each machine is created when it is first used. */
  constructor(options: SimulationOptions) {
    this.seed = options.seed;
    this.#root = new SimulatedRandom(String(options.seed));
    this.#onLog = options.onLog ?? null;
    this.#events = new Events();
    this.random = this.#root.fork("harness");
    this.network = new SimulatedNetwork(this.#events, this.#root.fork("network"), options.onMessage);
  }

  /** The simulated milliseconds since the simulation began, without the skew of any machine's clock. */
  now(): number {
    return this.#events.now;
  }

  /** The simulated date in whole milliseconds since 1970, without the skew of any machine's clock. */
  wall(): number {
    this.#events.outside.onPeek();
    return Math.floor(EPOCH_MS + this.#events.now);
  }

  /** A checksum over all events so far. */
  get traceHash(): number {
    return this.#events.traceHash;
  }

  /** How many events have run. */
  get eventCount(): number {
    return this.#events.count;
  }

  /** How often each kind of fault was injected. */
  get injected(): ReadonlyMap<string, number> {
    return this.#events.injected;
  }

  /** Add a fault that the caller injected to the statistics. The network and the disks count their own faults. */
  countFault(kind: string): void {
    this.#events.inject(kind);
  }

  /** The last events, oldest first. */
  trace(): readonly string[] {
    return this.#events.trace();
  }

  /** The environment of the process on this machine. If no process runs there, starts one. */
  environment(node: string): Environment {
    const machine = this.#machine(node);
    machine.running ??= this.#start(node, machine);
    return machine.running.environment;
  }

  /** The names of all machines that were used so far. */
  get machines(): string[] {
    return [...this.#machines.keys()];
  }

  /** Whether a process runs on this machine. */
  isAlive(node: string): boolean {
    return this.#machine(node).running !== null;
  }

  /** The machine's disk. */
  disk(node: string): SimulatedDisk {
    return this.#machine(node).disk;
  }

  /** The machine's clock. */
  clock(node: string): SimulatedClock {
    return this.#machine(node).clock;
  }

  /** Kill the process as `kill -9` does. The next process finds everything that this one wrote to the disk. */
  killNode(node: string): void {
    const { running } = this.#machine(node);
    if (!running) return;
    this.#machine(node).running = null;
    running.process.alive = false;
    running.process.held = [];
    this.network.endProcess(running.process);
  }

  /** Simulate a power failure. The process dies, and a random part of the unsynced data is lost. */
  crashNode(node: string): void {
    this.killNode(node);
    this.#machine(node).disk.crash();
  }

  /** Pause the process as SIGSTOP does. */
  pauseNode(node: string): void {
    const { running } = this.#machine(node);
    if (running) running.process.paused = true;
  }

  /** Make the process slow: each of its events takes `busyMs`. */
  slowNode(node: string, busyMs: number): void {
    const { running } = this.#machine(node);
    if (running) running.process.busyMs = busyMs;
  }

  /**
   * Simulates `durationMs` of CPU time in the node whose code is running. The node does nothing else during that time.
   */
  work(durationMs: number): void {
    this.#events.work(durationMs);
  }

  /** Resume a paused process as SIGCONT does. */
  resumeNode(node: string): void {
    const { running } = this.#machine(node);
    if (running?.process.paused) this.#events.resume(running.process);
  }

  /** Clear all faults. This neither repairs corrupt data nor restarts processes that have exited. */
  heal(): void {
    this.network.heal();
    for (const [node, machine] of this.#machines) {
      Object.assign(machine.disk.faults, new DiskFaults());
      machine.disk.volume.capacityBytes = Infinity;
      machine.disk.beforeEach = null;
      machine.clock.skewMs = 0;
      machine.clock.rate = 1;
      this.slowNode(node, 0);
      this.resumeNode(node);
    }
  }

  /** Run the events of the next `ms` milliseconds. */
  async runFor(ms: number): Promise<void> {
    const end = this.#events.now + ms;
    await this.#run(end, () => false);
    this.#events.now = end;
  }

  /** Run until `predicate` returns true. Returns false if that does not happen within `limitMs`. */
  async runUntil(predicate: () => boolean, limitMs: number): Promise<boolean> {
    return await this.#run(this.#events.now + limitMs, predicate);
  }

  /** Run until no events are left. Returns false if there are still events after `limitMs`. */
  async runUntilIdle(limitMs: number): Promise<boolean> {
    await this.#run(this.#events.now + limitMs, () => false);
    return this.#events.nextAt() === null;
  }

  /** Whether a live process has a scheduled event on any machine for which `isMeant` returns true. */
  isAwaited(isMeant: (machine: string) => boolean): boolean {
    return this.#events.isAwaited(isMeant);
  }

  /**
   * Run `work` in the real world, with simulated time paused until it completes. The work starts only once the
   * simulation is running.
   */
  outside<T>(work: () => T | PromiseLike<T>): Promise<T> {
    return this.#events.outside.run(work);
  }

  /**
   * Call `drive`, which runs the simulation. Rejects if code that was woken by a real timer or real I/O uses the
   * simulation meanwhile.
   */
  sealed<T>(drive: () => Promise<T>): Promise<T> {
    return this.#events.outside.sealed(drive);
  }

  /** Run until `promise` settles. Throws if it does not within `limitMs`. */
  async complete<T>(promise: Promise<T>, limitMs = 60_000): Promise<T> {
    let settled = false;
    const note = () => {
      settled = true;
    };
    promise.then(note, note);
    if (await this.runUntil(() => settled, limitMs)) return await promise;
    const last = this.trace().slice(-3).join("; ");
    throw new Error(`seed ${this.seed}: the promise did not settle in ${limitMs} ms; last events: ${last}`);
  }

  /** Returns false if time reaches `end`, or no events are left, before `predicate` holds. */
  async #run(end: number, predicate: () => boolean): Promise<boolean> {
    if (this.#running) throw new Error("the simulation is already running: await the last call first");
    this.#running = true;
    try {
      for (;;) {
        await this.#events.outside.nextTurn();
        if (predicate()) return true;
        const next = this.#events.nextAt();
        if (next === null) return false;
        if (next > end) {
          this.#events.now = end;
          return false;
        }
        this.#events.step();
      }
    } finally {
      this.#running = false;
    }
  }

  #machine(node: string): SimulatedMachine {
    let machine = this.#machines.get(node);
    if (!machine) {
      const host = this.network.host(node);
      const volume = this.#volumes.get(host) ?? new SimulatedVolume();
      this.#volumes.set(host, volume);
      const disk = new SimulatedDisk(this.#events, this.#root.fork(`disk/${node}`), volume);
      const clock = this.#clocks.get(host) ?? new SimulatedClock(this.#events);
      this.#clocks.set(host, clock);
      machine = { clock, disk, starts: 0, running: null };
      this.#machines.set(node, machine);
    }
    return machine;
  }

  #start(node: string, machine: SimulatedMachine): { process: Process; environment: Environment } {
    const process = new Process(node, ++machine.starts);
    const random = this.#root.fork(`node/${node}/${process.start}`);
    const environment: Environment = {
      clock: machine.clock.forProcess(process, random.fork("clock").integer(1_000_000)),
      random: random.fork("random"),
      disk: machine.disk.forProcess(process),
      network: this.network.forProcess(process),
      fetch: this.network.fetchFor(process),
      log: createLog((level, message, fields) => {
        if (process.alive) this.#onLog?.({ at: this.#events.now, node, level, message, fields });
      }),
    };
    return { process, environment };
  }
}
