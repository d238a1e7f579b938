/**
 * A whole cluster in one process, for tests of applications and of denamo itself.
 *
 * Without a seed, the nodes use the real clock, loopback sockets and a temporary directory. With a seed, the same code
 * runs in a simulation. There, time passes only while {@link Cluster.run} waits, machines can be killed, and links can
 * be cut. The same seed always leads to the same events.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { realEnvironment, removeDirectory, temporaryDirectory } from "../sockets/real_environment.ts";
import { type LogLine, Simulation } from "../../storage/env/simulated/simulation.ts";
import { drawFaults } from "../../storage/env/simulated/timetable.ts";
import { Client } from "../client/client.ts";
import type { ConnectOptions } from "../client/client_options.ts";
import { type ClusterOptions, roundTripOf, validateOptions, validateSimulated } from "./cluster_options.ts";
import { LEFT, Node, type NodeOptions, REMOVED } from "../server/node.ts";
import type { NodeStatus } from "../../actors/messages/operator_protocol.ts";
import { Machine, SIMULATED_PATH } from "./machine.ts";
import { type FaultLogEntry, Nemesis } from "./nemesis.ts";
import { resolveSettings } from "../../actors/node/settings.ts";
import { storeDirectory } from "../../storage/engine/engines.ts";
import { Recovery } from "./recovery.ts";

export type { ClusterOptions };

/** The disk space that a simulated node reserves. It is small because tests write little data. */
const SIMULATED_RESERVE_BYTES = 16 * 1024;

/** How long a task of {@link Cluster.run} may take by default, in simulated time. */
const RUN_LIMIT_MS = 3_600_000;
/**
 * Sleeps this long or longer do not count towards a task's time limit. Shorter sleeps count, so that an endless polling
 * loop still times out.
 */
const LONG_SLEEP_MS = 60_000;
/** {@link Cluster.run} considers its task stuck and rejects if the task has had no pending event for this long. */
const STUCK_MS = 600_000;
/** How often {@link Cluster.run} checks whether its task is stuck or has exceeded its time limit. */
const POLL_MS = 10_000;
/** Two simulated machines that run no node. They provide the clocks for {@link Cluster.sleep} and for faults. */
const SLEEPER = "sleeper", NEMESIS = "nemesis";
/** The number of partitions in a simulation. With the default of 256, anti-entropy would take half of the run time. */
const SIMULATED_PARTITIONS = 64;

/** How many of the last faults an error message lists. */
const MAX_LISTED_FAULTS = 30;
/** Random faults are generated in batches. Each batch covers this much simulated time. */
const FAULTS_MS = 600_000;
/** {@link Cluster.heal} rejects if a node still does not serve requests after this much simulated time. */
const HEAL_LIMIT_MS = 60_000;

const LEVELS: readonly string[] = ["debug", "info", "warn", "error", "silent"];

/** Returns an error with a new message, but with the class and the properties of `cause`. */
function withMessage(cause: unknown, message: string): Error {
  const error = new Error(message, { cause });
  if (!(cause instanceof Error)) return error;
  const { message: _message, cause: _cause, stack: _stack, ...more } = cause;
  Object.defineProperty(Object.assign(error, more), "name", { value: cause.name });
  return Object.setPrototypeOf(error, Object.getPrototypeOf(cause));
}

/** A cluster for tests, whose nodes all run in this process. `./testing` has examples. */
export class Cluster implements AsyncDisposable {
  /** @ignore Unstable. The simulation of the cluster: its faults, time and traces. Null on the real clock. */
  readonly simulation: Simulation | null;
  readonly #options: ClusterOptions;
  readonly #directory: string | null;
  readonly #store: string;
  readonly #machines: Machine[] = [];
  /** Whether a starting node gets the addresses of all other nodes as seeds. Needed after addresses have changed. */
  #isSeeded = false;
  readonly #nemesis: Nemesis | null;
  #hasPendingFaults = false;
  #isRunning = false;
  #clients = 0;
  /** The total time that the running task has spent in long sleeps. It does not count towards the task's time limit. */
  #longSleepsMs = 0;

  /** @ignore */
  private constructor(options: ClusterOptions, directory: string | null) {
    const { seed, onLog, onMessage } = options;
    this.#options = options;
    this.#directory = directory;
    this.#store = storeDirectory(SIMULATED_PATH, resolveSettings(options.node ?? {}).engine);
    const minLevel = LEVELS.indexOf(options.node?.logLevel ?? "debug");
    const hear = (line: LogLine) => {
      if (LEVELS.indexOf(line.level) >= minLevel) onLog?.(line);
    };
    const watch = { ...(onLog && { onLog: hear }), ...(onMessage && { onMessage }) };
    this.simulation = seed === undefined ? null : new Simulation({ seed, ...watch });
    for (const zone of new Set(options.zones)) {
      this.simulation!.network.addZone(zone, (other) => roundTripOf(options, other, zone));
    }
    const { nodes = 3, machines = nodes } = options;
    this.#nemesis = this.simulation && new Nemesis(
      this,
      Array.from({ length: machines }, (_, index) => this.#machine(index)),
      nodes,
      this.simulation.environment(NEMESIS).clock,
    );
  }

  /** Start the nodes, and join them into one cluster. Resolves when each node handles every kind of request. */
  static async inProcess(options: ClusterOptions = {}): Promise<Cluster> {
    validateOptions(options);
    const directory = options.seed === undefined ? await temporaryDirectory("denamo-cluster-") : null;
    const cluster = new Cluster(options, directory);
    try {
      await cluster.run(() => cluster.#begin(options.nodes ?? 3));
    } catch (error) {
      await cluster[Symbol.asyncDispose]().catch(() => {}); // the first error is the one to report
      throw error;
    }
    cluster.#hasPendingFaults = options.faults !== undefined;
    return cluster;
  }

  async #begin(count: number): Promise<void> {
    // On a slow machine, a join takes longer than the default timeout.
    const longTimeout = this.simulation ? {} : { timeoutMs: LIMITS.deadlineMs };
    for (let index = 0; index < count; index++) await this.start(index);
    for (let index = 1; index < count; index++) {
      const client = await this.connect({ to: [index] });
      const joined = await client.admin("join", { known: this.node(0).address }, longTimeout);
      await client.close();
      if (!joined.ok) throw new Error(`node ${index} could not join: ${joined.message}`);
    }
    const { clock } = this.#environment(0);
    const clients = await Promise.all(
      Array.from({ length: count }, (_, index) => this.connect({ to: [index] })),
    );
    for (;;) {
      const states = await Promise.all(clients.map((client) => client.admin("status", {}, longTimeout)));
      const isReady = ({ members, alive, connections, clockAheadMs }: NodeStatus) =>
        members === count && alive === count && connections.peers === count - 1 && clockAheadMs !== null;
      if (states.every(isReady)) break;
      await sleep(clock, 20);
    }
    await Promise.all(clients.map((client) => client.close()));
  }

  /** The faults so far, in a simulated cluster: when each one happened, to which nodes, and what it was. */
  get faultLog(): readonly FaultLogEntry[] {
    return this.#nemesis?.log ?? [];
  }

  /** @ignore Unstable. The number of node restarts that {@link ClusterOptions.faults} have caused. */
  get restarts(): number {
    return this.#nemesis?.restarts ?? 0;
  }

  /** The running nodes, in order. */
  get nodes(): readonly Node[] {
    return this.#machines.map(({ node }) => node).filter((node) => node !== null);
  }

  /** The addresses of the running nodes, `host:port` each. */
  get addresses(): readonly string[] {
    return this.nodes.map((node) => node.address);
  }

  /** A node by its index, from 0. Throws if the node is not running. */
  node(index: number): Node {
    const node = this.#machines[index]?.node;
    if (!node) throw new Error(`node ${index} is not running`);
    return node;
  }

  /** @ignore The index of the node with this address. If a replacement has taken the address, it is that node. */
  indexOf(address: string): number {
    return this.#machines.findLastIndex((machine) => machine.address === address);
  }

  /**
   * Connect a client to all running nodes; if none runs, it tries them all. If `to` is given, the client uses only the
   * nodes with these indexes.
   */
  async connect(options: ConnectOptions & { readonly to?: readonly number[] } = {}): Promise<Client> {
    this.#mustRun("connect");
    const { to, ...rest } = options;
    if (this.simulation) validateSimulated({ ...this.#options.client, ...rest });
    const all = this.nodes.length > 0 ? this.addresses : this.#machines.map(({ address }) => address);
    // In a simulation, `to` may include a node that is down, because its address is known anyway.
    const addresses = to
      ? to.map((index) => this.simulation ? this.#machine(index).address : this.node(index).address)
      : all;
    const name = `client${++this.#clients}`, zone = rest.zone ?? this.#options.client?.zone;
    if (this.#options.zones && zone !== undefined) this.simulation!.network.place(name, zone);
    const environment = this.simulation?.environment(name);
    return await Client.connect([...addresses], {
      ...this.#options.client,
      ...(to && { discover: false }),
      ...(environment && { environment }),
      ...rest,
    });
  }

  /** Start the node with this index, or restart it with its data. `changed` has options for this start only. */
  async start(index: number, changed: NodeOptions = {}): Promise<Node> {
    const machine = this.#machine(index);
    if (machine.node) throw new Error(`node ${index} is already running`);
    const path = this.simulation ? machine.path : `${this.#directory}/node_${index + 1}`;
    const { emptyOptions } = machine;
    const { internals = {} } = emptyOptions === null ? this.#options : {};
    const node = { ...this.#options.node, ...machine.placement, ...emptyOptions, ...changed };
    const own = typeof internals === "function" ? internals(index) : internals;
    const options: NodeOptions = {
      logLevel: "silent",
      ...(this.simulation && { partitions: SIMULATED_PARTITIONS }),
      ...node,
      host: "127.0.0.1",
      port: machine.port,
      ...(this.#options.hosts && node.resp?.port && { resp: { ...node.resp, port: node.resp.port + index } }),
      ...(this.#isSeeded &&
        { seeds: this.#machines.filter((other) => other !== machine).map((other) => other.address) }),
      storage: { reserveBytes: this.simulation ? SIMULATED_RESERVE_BYTES : 0, ...node.storage, path },
    };
    if (this.simulation) validateSimulated(options, own);
    const environment = this.#environment(index, options);
    const started = await Node.start(options, environment, own);
    machine.node = started;
    machine.isEnded = false;
    if (emptyOptions === null) machine.id = started.id;
    if (this.simulation === null) machine.port = started.endpoint.port;
    void started.terminated.then(({ reason }) => {
      if (reason === REMOVED || reason === LEFT) machine.isRemoved = true;
      if (machine.node !== started) return;
      machine.node = null;
      this.simulation?.killNode(machine.name); // its process has ended
    });
    return started;
  }

  #machine(index: number): Machine {
    while (this.#machines.length <= index) {
      const machine = new Machine(this, this.#machines.length, this.#store);
      this.#machines.push(machine);
      const { zones, hosts } = this.#options;
      const host = hosts?.[machine.index];
      if (host !== undefined) this.simulation!.network.setHost(machine.name, host);
      if (zones === undefined) continue;
      const zone = zones[machine.index % zones.length]!;
      machine.placement = { zone };
      this.simulation!.network.place(machine.name, zone);
    }
    return this.#machines[index]!;
  }

  #environment(index: number, options: NodeOptions = {}): Environment {
    const node = this.#machine(index).name;
    return this.simulation?.environment(node) ?? realEnvironment({ ...options, node });
  }

  /** Kill a simulated node like `kill -9`. With `power`, writes that were not synced are lost. */
  kill(index: number, { power = false }: { readonly power?: boolean } = {}): void {
    if (this.simulation === null) throw new Error("only a simulated node can be killed; use stop()");
    const machine = this.#machine(index);
    if (!this.simulation.isAlive(machine.name)) throw new Error(`node ${index} is not running`);
    machine.node = null;
    machine.isEnded = true;
    if (power) this.simulation.crashNode(machine.name);
    else this.simulation.killNode(machine.name);
  }

  /** Partition a zone, with its nodes and clients, from the other zones until `reconnect` or `heal`. */
  cutOff(zone: string): void {
    if (this.simulation === null) throw new Error("only a simulated cluster has zones");
    this.simulation.network.cutOff(zone);
  }

  /** Undo {@link Cluster.cutOff}. Unlike `heal`, this ends no other fault, and does not wait for the nodes. */
  reconnect(zone: string): void {
    this.simulation?.network.reconnectZone(zone);
  }

  /** Stop one node, as SIGTERM does. */
  async stop(index: number): Promise<void> {
    const node = this.node(index);
    Object.assign(this.#machine(index), { node: null, isEnded: true });
    await node.stop();
  }

  /**
   * Run a task. Simulated time passes, and faults happen, only here. The task may wait only for simulated events and
   * for {@link Cluster.outside}. It may take `limitMs` (default: an hour), not counting sleeps of a minute or more. An
   * error names the seed and the last faults.
   */
  async run<T>(task: () => Promise<T>, { limitMs = RUN_LIMIT_MS }: { limitMs?: number } = {}): Promise<T> {
    const { simulation } = this;
    if (simulation === null) return await task();
    return await this.#alone(() => simulation.sealed(() => this.#complete(simulation, task, limitMs)));
  }

  async #alone<T>(drive: () => Promise<T>): Promise<T> {
    if (this.#isRunning) {
      throw new Error("run: an earlier run() is not over yet: await it; do not call run() within run()");
    }
    this.#isRunning = true;
    try {
      return await drive();
    } catch (error) {
      throw this.#explained(error);
    } finally {
      this.#isRunning = false;
    }
  }

  async #complete<T>(simulation: Simulation, begin: () => Promise<T>, limitMs: number): Promise<T> {
    if (this.#hasPendingFaults) void this.#injectFaults();
    this.#hasPendingFaults = false;
    const task = begin();
    // Reading the date breaks the seal if the real world has ended the task.
    let endedAt: number | null = null;
    const onOver = () => {
      endedAt = simulation.wall();
    };
    task.then(onOver, onOver);
    const isOfTask = (machine: string) =>
      machine !== NEMESIS && !this.#machines.some(({ name, id }) => name === machine && id !== null);
    const startedAt = simulation.now();
    this.#longSleepsMs = 0;
    for (let busyAt = startedAt;;) {
      const from = simulation.now();
      if (await simulation.runUntil(() => endedAt !== null, POLL_MS)) return await task;
      const now = simulation.now();
      if (simulation.isAwaited(isOfTask)) busyAt = now;
      if (now === from || now - busyAt >= STUCK_MS) {
        throw new Error(
          "run: the task waits for something outside of the simulation, or for something that never happens",
        );
      }
      if (now - startedAt - this.#longSleepsMs >= limitMs) {
        throw new Error(
          `run: the task is not over after ${limitMs} ms; if it may take longer, give run() a larger limitMs`,
        );
      }
    }
  }

  /** Add the seed and the latest faults to the message of an error. */
  #explained(error: unknown): Error {
    const message = error instanceof Error ? error.message : String(error);
    const seed = `seed ${this.#options.seed}: `;
    const faults = this.faultLog.slice(-MAX_LISTED_FAULTS).map(({ atMs, what }) =>
      `  ${Math.round(atMs)} ms: ${what}`
    );
    const lines = [
      message.startsWith(seed) ? message : `${seed}${message}`,
      ...(faults.length > 0 ? ["Faults before this error:", ...faults] : []),
    ];
    return withMessage(error, lines.join("\n"));
  }

  /** Wait. In a simulation, this works only within {@link Cluster.run}, and takes simulated time. */
  async sleep(ms: number): Promise<void> {
    this.#mustRun("sleep");
    if (typeof ms !== "number" || Number.isNaN(ms)) {
      throw new RangeError(`sleep: expected milliseconds, not ${ms}`);
    }
    const { clock } = this.simulation?.environment(SLEEPER) ?? this.#environment(0);
    if (ms >= LONG_SLEEP_MS) this.#longSleepsMs += ms;
    await sleep(clock, ms);
  }

  /** The time in Unix milliseconds. Use it in place of `Date.now()`: a simulation begins on 1 January 2026. */
  now(): number {
    return this.simulation?.wall() ?? new RealClock().wall();
  }

  /**
   * Wait for work in the real world, such as `crypto.subtle`, a file or `fetch`. Simulated time is paused meanwhile, so
   * the run stays deterministic. In a simulation, one `work` runs at a time, and it must not sleep or use a client.
   */
  async outside<T>(work: () => T | PromiseLike<T>): Promise<T> {
    return await (this.#isRunning ? this.simulation!.outside(work) : work());
  }

  /** Throw if called outside `run()`, where simulated time stands still and the call would never end. */
  #mustRun(call: string): void {
    if (this.simulation === null || this.#isRunning) return;
    throw new Error(`${call} must be called within run(), because simulated time passes only there`);
  }

  /**
   * Within `run`: clear all faults, and start all nodes that are down. Rejects unless all are serving within a minute.
   */
  async heal(): Promise<void> {
    this.#mustRun("heal");
    const mustStart = (isUp?: boolean) => {
      if (isUp === false) {
        throw new Error(`some nodes cannot be started; the last fault was: ${this.faultLog.at(-1)?.what}`);
      }
    };
    this.#isSeeded = this.#machines.some(({ moves }) => moves > 0);
    for (const machine of this.#machines.filter(({ isEnded, isRemoved }) => isEnded && !isRemoved)) {
      if (this.#nemesis === null) await this.start(machine.index);
      else if (machine.isServing) machine.kill(false); // the node has stopped, but its process has not ended
      else machine.isWanted = true;
    }
    const recovery = new Recovery(
      this,
      this.#machines,
      async (index) => mustStart(await this.#nemesis?.restart(index, HEAL_LIMIT_MS)),
    );
    mustStart(await this.#nemesis?.heal(HEAL_LIMIT_MS, async () => void await recovery.restartPoisoned()));
    // Wait until the nodes notice broken connections. A node does so after `peerMuteMs` without data from its peer.
    if (this.simulation !== null) await this.sleep(LIMITS.peerMuteMs);
    await recovery.untilServing(HEAL_LIMIT_MS);
  }

  /** Inject the configured faults. Faults with fixed times happen once. Random faults continue until `heal()`. */
  async #injectFaults(): Promise<void> {
    const { faults = [], nodes = 3 } = this.#options;
    const kinds = faults.filter((fault) => typeof fault === "string");
    const given = faults.filter((fault) => typeof fault !== "string");
    if (kinds.length === 0) return await this.#nemesis!.play(given.sort((a, b) => a.atMs - b.atMs));
    for (let period = 0; period === 0 || !this.#nemesis!.isOver; period++) {
      const random = this.simulation!.random.fork(period === 0 ? "faults" : `faults ${period}`);
      await this.#nemesis!.play(drawFaults(random, { nodes, forMs: FAULTS_MS, kinds, all: true }));
    }
  }

  /** Stop every node, and remove the temporary directory. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#hasPendingFaults = false;
    this.#nemesis?.stop();
    const { simulation } = this;
    const stop = () => Promise.all(this.#machines.map(({ node }, index) => node && this.stop(index)));
    // This run is not sealed: the task of a failed run may still wake up, and a second error would hide the first.
    await (simulation ? this.#alone(() => this.#complete(simulation, stop, RUN_LIMIT_MS)) : stop());
    if (this.#directory !== null) await removeDirectory(this.#directory);
  }
}
