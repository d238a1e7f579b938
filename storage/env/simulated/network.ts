/**
 * The simulated network. The machine `node1` has the host name `node1.invalid`, and reaches itself at 127.0.0.1.
 *
 * While a process is paused, the kernel of its machine still accepts connections and data for it. Once the
 * process has ended, new connections to it are refused, and its open connections are reset.
 */

import {
  type Connection,
  type Endpoint,
  type Environment,
  type Listener,
  type Network,
  NetworkError,
  SIMULATED_DOMAIN,
} from "../environment.ts";
import type { Events, Process } from "./events.ts";
import {
  type CapturedPacket,
  type LinkFaults,
  NO_PAYLOAD,
  type PacketFlow,
  SimulatedLinks,
  type Zone,
} from "./links.ts";
import type { SimulatedRandom } from "./random.ts";
import { never, SimulatedStream } from "./stream.ts";

/** How many connections may wait to be accepted. Further attempts to connect get no answer. */
const BACKLOG = 128;
/** The time between an HTTP request and its answer. */
const FETCH_MS = 1;
const FIRST_EPHEMERAL_PORT = 49152;

/** The faults of one machine's sockets. Rates are probabilities per call. */
export interface SocketFaults {
  /** The probability that connecting or accepting fails because no file descriptor is left. */
  exhaustedRate: number;
  /**
   * The probability that `accept` fails with `reset`, as if a port scanner had reset its own connection. The
   * real client's connection is not affected, and stays in the backlog.
   */
  scanRate: number;
}

/** The network between all machines. */
export class SimulatedNetwork {
  /** The default fault settings of all links. {@link SimulatedNetwork.link} gives one link separate settings. */
  readonly faults: LinkFaults;
  /** On connections to these ports, such as the Redis port, nothing is lost, sent twice or reordered. */
  readonly orderedPorts: Set<number> = new Set();
  /**
   * The servers that answer `fetch`, by origin, such as `https://jaeger.invalid:4318`. Each returns an HTTP status.
   * The faults of links do not affect them. Requests to other origins are refused.
   */
  readonly webServers: Map<string, (url: string, request: Parameters<Environment["fetch"]>[1]) => number> =
    new Map();

  readonly #events: Events;
  readonly #random: SimulatedRandom;
  readonly #links: SimulatedLinks;
  readonly #listeners = new Map<string, SimulatedListener>();
  readonly #streams = new Map<Process, Set<SimulatedStream>>();
  readonly #sockets = new Map<string, SocketFaults>();
  readonly #zones = new Map<string, Zone>();
  /** Maps each node that shares a host with other nodes to that host. Any other node is its own host. */
  readonly #hosts = new Map<string, string>();
  /**
   * The node that last listened at each address. Connection attempts to the address travel over that node's links, even
   * while it is down.
   */
  readonly #homes = new Map<string, string>();
  #connections = 0;
  #nextPort = FIRST_EPHEMERAL_PORT;

  /** Create a network. `onMessage` is called for each message when it is sent. */
  constructor(
    events: Events,
    random: SimulatedRandom,
    onMessage: ((message: CapturedPacket) => void) | null = null,
  ) {
    this.#events = events;
    this.#random = random.fork("sockets");
    this.#links = new SimulatedLinks(events, random, onMessage);
    this.faults = this.#links.faults;
    Object.seal(this);
  }

  /** Returns the `fetch` of a process. It never settles if the process ends first. */
  fetchFor(process: Process): Environment["fetch"] {
    return (url, request) =>
      new Promise((resolve, reject) => {
        const { origin } = new URL(url);
        this.#events.schedule(FETCH_MS, process, `fetch ${origin}`, () => {
          const server = this.webServers.get(origin);
          if (server) resolve({ status: server(url, request) });
          else reject(new NetworkError("refused", `${origin} refused the connection`));
        });
      });
  }

  /** Give the link its own fault settings in place of the network's defaults, and return them for editing. */
  link(from: string, to: string): LinkFaults {
    return this.#links.faultsOf(from, to);
  }

  /** The faults of a machine's sockets. Change them to inject faults. */
  sockets(node: string): SocketFaults {
    let faults = this.#sockets.get(node);
    if (!faults) {
      faults = Object.seal({ exhaustedRate: 0, scanRate: 0 });
      this.#sockets.set(node, faults);
    }
    return faults;
  }

  /** Hold all data from one machine to another, until {@link SimulatedNetwork.reconnect} is called. */
  cut(from: string, to: string): void {
    this.#links.cut(from, to);
  }

  /** Undo {@link SimulatedNetwork.cut}. */
  reconnect(from: string, to: string): void {
    this.#links.reconnect(from, to);
  }

  /**
   * Discard the data that a machine has sent and that has not arrived yet, as when the machine is switched off. Killing
   * a process does not have this effect, because its kernel keeps retransmitting. Peers still get their resets.
   */
  discardUndelivered(machine: string): void {
    this.#links.discardUndelivered(machine);
  }

  /** Create a network partition between two groups of machines, in both directions. */
  partition(some: readonly string[], others: readonly string[]): void {
    for (const a of some) {
      for (const b of others) {
        this.#links.cut(a, b);
        this.#links.cut(b, a);
      }
    }
  }

  /**
   * Hold all data between a machine and its peers, in both directions. Unlike {@link SimulatedNetwork.partition}, this
   * also covers peers that start later, and it lasts when other faults on the same links end.
   */
  isolate(machine: string, isPeer: (other: string) => boolean): void {
    this.#links.isolate(machine, isPeer);
  }

  /** Whether a network partition holds the data that one machine sends to another. */
  isCut(from: string, to: string): boolean {
    return this.#links.isCut(from, to);
  }

  /** Undo {@link SimulatedNetwork.isolate}. */
  endIsolation(machine: string): void {
    this.#links.endIsolation(machine);
  }

  /**
   * Place a node on `host`, so that it shares the host's name, ports and clock. It keeps its own links and disk. Call
   * this before the node is first used.
   */
  setHost(node: string, host: string): void {
    this.#hosts.set(node, host);
  }

  /** The host on which a node runs. */
  host(node: string): string {
    return this.#hosts.get(node) ?? node;
  }

  /** Add a zone. `roundTripMs` returns the time of a round trip to each zone that was added before. */
  addZone(name: string, roundTripMs: (other: string) => number): void {
    const zone = { delaysMs: new Map<Zone, number>() };
    for (const [otherName, other] of this.#zones) {
      const delayMs = roundTripMs(otherName) / 2;
      zone.delaysMs.set(other, delayMs);
      other.delaysMs.set(zone, delayMs);
    }
    this.#zones.set(name, zone);
  }

  /**
   * Put a machine into a zone. A machine without a zone has no inter-zone latency, and can reach even an isolated zone.
   */
  place(machine: string, zone: string): void {
    this.#links.zones.set(machine, this.#zone(zone));
  }

  /**
   * Partition this zone from all other zones: data between them is held back. This also applies to machines that join
   * the zone later.
   */
  cutOff(zone: string): void {
    this.#links.cutOff(this.#zone(zone));
  }

  /** Undo {@link SimulatedNetwork.cutOff}. */
  reconnectZone(zone: string): void {
    this.#links.reconnectZone(this.#zone(zone));
  }

  #zone(name: string): Zone {
    const zone = this.#zones.get(name);
    if (zone) return zone;
    throw new RangeError(
      `there is no zone ${name}; the zones are: ${[...this.#zones.keys()].join(", ") || "none"}`,
    );
  }

  /** Heal all network partitions, and clear all faults. */
  heal(): void {
    this.#links.heal();
    for (const faults of this.#sockets.values()) Object.assign(faults, { exhaustedRate: 0, scanRate: 0 });
  }

  /** Returns the `Network` that one process uses. After the process has exited, its network calls never settle. */
  forProcess(process: Process): Network {
    return {
      listen: (endpoint) => process.alive ? this.#listen(process, endpoint) : never(),
      connect: (endpoint, timeoutMs) => process.alive ? this.#connect(process, endpoint, timeoutMs) : never(),
    };
  }

  /** Remove the listeners of a process that has exited, and reset its connections. */
  endProcess(process: Process): void {
    for (const [key, listener] of this.#listeners) {
      if (listener.process === process) this.#listeners.delete(key);
    }
    for (const stream of this.#streams.get(process) ?? []) stream.abort();
    this.#streams.delete(process);
  }

  #listen(process: Process, { port }: Endpoint): Promise<Listener> {
    const host = this.host(process.node);
    const endpoint = { host: hostOf(host), port: port === 0 ? this.#nextPort++ : port };
    const key = keyOf(host, endpoint.port);
    if (this.#listeners.has(key)) return Promise.reject(new NetworkError("in-use", `${key} is in use`));
    const listener = new SimulatedListener(process, endpoint, this.#events, {
      errorOf: (connection) => this.#acceptError(process, connection),
      missing: () => this.sockets(process.node).exhaustedRate > 0 ? Infinity : 0,
      onClose: () => this.#listeners.delete(key),
    });
    this.#listeners.set(key, listener);
    this.#homes.set(key, process.node);
    return Promise.resolve(listener);
  }

  #acceptError({ node }: Process, connection: SimulatedStream): NetworkError | null {
    const { scanRate } = this.sockets(node);
    if (this.#isExhausted(node)) return new NetworkError("exhausted", "too many open files");
    if (connection.isReset) return new NetworkError("reset", "the client closed the connection too early");
    if (!this.#events.occurs("reset-before-accept", this.#random, scanRate)) return null;
    return new NetworkError("reset", "a port scanner closed the connection");
  }

  #isExhausted(node: string): boolean {
    return this.#events.occurs("no-descriptor", this.#random, this.sockets(node).exhaustedRate);
  }

  #connect(process: Process, remote: Endpoint, timeoutMs: number): Promise<Connection> {
    if (this.#isExhausted(process.node)) {
      return Promise.reject(new NetworkError("exhausted", "too many open files"));
    }
    const ownHost = this.host(process.node), host = machineOf(remote.host, ownHost);
    const key = keyOf(host, remote.port);
    const home = this.#homes.get(key) ?? host;
    const id = ++this.#connections;
    const local = { host: hostOf(ownHost), port: this.#nextPort++ };
    const there = this.#links.flow(id, process.node, home);
    return new Promise((resolve, reject) => {
      let over = false; // true when an answer has come or the time has run out
      const answer = (label: string, task: (late: boolean) => void) => {
        this.#events.wake(process, label, () => {
          task(over);
          over = true;
          timer.cancel();
        });
      };
      const timer = this.#events.schedule(timeoutMs, process, `#${id} connect timeout`, () => {
        over = true;
        reject(new NetworkError("timeout", `${key} did not answer in ${timeoutMs} ms`));
      });
      const arrive = () => {
        const listener = this.#listeners.get(key);
        if (listener?.full) return;
        const back = this.#links.flow(id, home, process.node);
        // Refuse the connection even if another node has taken over the address meanwhile, because the attempt
        // travelled over the previous node's links.
        if (listener?.process.node !== home) {
          const refuse = () => reject(new NetworkError("refused", `${key} refused the connection`));
          return this.#links.sendInOrder(back, "refuse", () => answer("refused", refuse));
        }
        const isOrdered = this.orderedPorts.has(remote.port);
        const mine = this.#stream(process, remote, there, isOrdered);
        const theirs = this.#stream(listener.process, local, back, isOrdered);
        SimulatedStream.join(mine, theirs);
        listener.onConnection(theirs);
        this.#links.sendInOrder(back, "welcome", () => {
          if (!process.alive) mine.abort();
          answer("connected", (late) => late ? mine.abort() : resolve(mine));
        });
      };
      this.#links.sendInOrder(there, "connect", arrive, { ...NO_PAYLOAD, label: ` ${key}` });
    });
  }

  #stream(process: Process, remote: Endpoint, flow: PacketFlow, isOrdered: boolean): SimulatedStream {
    const own = this.#streams.get(process) ?? new Set();
    this.#streams.set(process, own);
    const onEnd = (stream: SimulatedStream) => void own.delete(stream);
    const parts = { process, remote, flow, isOrdered, links: this.#links, events: this.#events, onEnd };
    const stream = new SimulatedStream(parts);
    own.add(stream);
    return stream;
  }
}

export function hostOf(machine: string): string {
  return machine + SIMULATED_DOMAIN;
}

/** Resolve a host name or address to a machine. A loopback address resolves to `own`, the caller's machine. */
function machineOf(host: string, own: string): string {
  if (host === "localhost" || host === "::1" || host.startsWith("127.")) return own;
  return host.endsWith(SIMULATED_DOMAIN) ? host.slice(0, -SIMULATED_DOMAIN.length) : host;
}

function keyOf(machine: string, port: number): string {
  return `${hostOf(machine)}:${port}`;
}

interface Sockets {
  /** The error with which `accept` fails for a connection; null if it succeeds. */
  readonly errorOf: (connection: SimulatedStream) => NetworkError | null;
  readonly missing: () => number;
  readonly onClose: () => void;
}

class SimulatedListener implements Listener {
  readonly #backlog: SimulatedStream[] = [];
  /** The calls of `accept` that wait for a connection. */
  readonly #acceptors: PromiseWithResolvers<Connection>[] = [];
  #closed = false;

  constructor(
    readonly process: Process,
    readonly endpoint: Endpoint,
    readonly events: Events,
    readonly sockets: Sockets,
  ) {}

  get missing(): number {
    return this.sockets.missing();
  }

  /** Whether the accept backlog is full. While it is full, further attempts to connect get no answer. */
  get full(): boolean {
    return this.#backlog.length >= BACKLOG;
  }

  accept(): Promise<Connection> {
    if (!this.process.alive) return never();
    if (this.#closed) return Promise.reject(new NetworkError("closed", "the listener is closed"));
    const acceptor = Promise.withResolvers<Connection>();
    this.#acceptors.push(acceptor);
    this.#serve();
    return acceptor.promise;
  }

  close(): void {
    if (this.#closed || !this.process.alive) return;
    this.#closed = true;
    this.sockets.onClose();
    for (const stream of this.#backlog.splice(0)) stream.abort();
    const error = new NetworkError("closed", "the listener is closed");
    for (const { reject } of this.#acceptors.splice(0)) reject(error);
  }

  onConnection(stream: SimulatedStream): void {
    this.#backlog.push(stream);
    this.events.wake(this.process, "accept", () => this.#serve());
  }

  #serve(): void {
    while (this.#backlog.length > 0 && this.#acceptors.length > 0) {
      const { resolve, reject } = this.#acceptors.shift()!;
      const connection = this.#backlog[0]!;
      const error = this.sockets.errorOf(connection);
      if (error === null || (connection.isReset && error.code === "reset")) this.#backlog.shift();
      if (error === null) resolve(connection);
      else reject(error);
    }
  }
}
