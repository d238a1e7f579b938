/**
 * Provides `Fleet`, which starts a cluster of real processes on this machine, and kills, stops and restarts its nodes.
 * Tests, campaigns and benchmarks use it.
 */

import type { NodeStatus, PartitionsView, Preview } from "../../../actors/messages/operator_protocol.ts";
import { Client } from "../../../mod.ts";
import type { ConnectOptions } from "../../../net/api/client_mod.ts";
import { denamo, freePorts, joined, Scratch, ServerProcess, sleep, until } from "./harness.ts";
import { addUser, createSecurity, type Security } from "./security.ts";
import { Wires } from "./partition_proxies.ts";

/** The number of a node, from 0. A node that returns keeps its number. */
export type NodeNumber = number;

/** Pause before a refused command is tried again. */
const AGAIN_MS = 300;
/** How often a command is tried while the cluster refuses it. */
const TRIES = 20;
/** Lines that every start and join causes, at any log level. */
const ROUTINE = / INFO |so it bootstraps a new cluster/;

/** Options of a {@link Fleet}. */
export interface FleetOptions {
  /** How many nodes start at first. Default: 3. */
  readonly nodes?: number;
  /** How many nodes there can be later. Default: as many as at first. */
  readonly maxNodes?: number;
  /** More flags for every node, or a function that returns the flags of one node. */
  readonly flags?: readonly string[] | ((place: NodeNumber) => readonly string[]);
  /** A program that runs instead of the CLI, with the same arguments. */
  readonly program?: string;
  /** More flags for Deno. */
  readonly runtimeFlags?: readonly string[];
  /** More environment variables for every node. */
  readonly variables?: Readonly<Record<string, string>> | undefined;
  /** How the fleet connects to the nodes: with their secret, if they have one. */
  readonly connect?: ConnectOptions;
  /** Whether the nodes have a secret, a user, and TLS at all ports; see {@link Fleet.security}. */
  readonly isSecured?: boolean;
  /** The nodes that write a CPU profile to {@link Fleet.profileDirectory} when they are stopped. */
  readonly profiled?: readonly NodeNumber[];
  /** Default: `warn`. */
  readonly logLevel?: "info" | "warn" | "error";
  /** Gets each warning or error of a node, after the name of the node. */
  readonly onLog?: (line: string) => void;
  /** Whether every node opens a Redis port. */
  readonly hasRedis?: boolean;
  /** Whether the nodes reach each other through {@link Fleet.wires}. */
  readonly hasWires?: boolean;
  /** The source that the nodes run, unless {@link Fleet.boot} gets another one. Default: this checkout. */
  readonly root?: URL;
}

/** A cluster of real nodes. */
export class Fleet implements AsyncDisposable {
  /** The proxies that can cut the links between nodes; null unless the options ask for them. */
  readonly wires: Wires | null;
  /** The native port of each node. */
  readonly ports: readonly number[];
  /** The Redis port of each node; empty unless the options ask for them. */
  readonly redisPorts: readonly number[];
  /** The latest process of each node that has been started. */
  readonly servers: ServerProcess[] = [];
  readonly #options: FleetOptions;
  readonly #doors = new Map<NodeNumber, Client>();
  readonly #scratch = new Scratch();
  #security: Security | null = null;

  /** Choose the ports and directories of `maxNodes` nodes, but start none. Most callers want {@link Fleet.start}. */
  constructor(maxNodes: number, options: Omit<FleetOptions, "nodes" | "maxNodes" | "isSecured">) {
    this.ports = freePorts(maxNodes);
    this.redisPorts = options.hasRedis ? freePorts(maxNodes) : [];
    this.wires = options.hasWires ? new Wires(this.ports) : null;
    this.#options = options;
  }

  /** Start the nodes, and join them to a cluster. Resolves when it takes writes. */
  static async start(
    { nodes = 3, maxNodes = nodes, isSecured, ...options }: FleetOptions = {},
  ): Promise<Fleet> {
    await using unlessStarted = new AsyncDisposableStack();
    const fleet = unlessStarted.use(new Fleet(maxNodes, options));
    if (isSecured) fleet.#security = await createSecurity(fleet.#scratch.path);
    await Promise.all(Array.from({ length: nodes }, (_, place) => fleet.boot(place)));
    for (let place = 1; place < nodes; place++) await fleet.join(place);
    // Writes have to wait until all nodes know the result of the last vote.
    await fleet.whole(({ state, connections }) =>
      /serving|under-repl/.test(state) && connections.peers >= nodes - 1
    );
    if (isSecured) {
      await addUser(
        fleet.security,
        ...await Promise.all(fleet.places.map((at) => fleet.door(at))),
      );
    }
    unlessStarted.move();
    return fleet;
  }

  /** What the clients of a fleet need that `isSecured`. Throws for another fleet. */
  get security(): Security {
    if (this.#security === null) throw new Error("this fleet was started without the option isSecured");
    return this.#security;
  }

  /** The numbers of the running nodes. */
  get places(): NodeNumber[] {
    return this.servers.flatMap((server, place) => server.alive ? [place] : []);
  }

  /** The process ids of the running nodes. */
  get pids(): number[] {
    return this.places.map((place) => this.servers[place]!.pid);
  }

  /** The addresses of the running nodes. */
  get runningAddresses(): string[] {
    return this.places.map((place) => this.address(place));
  }

  /** The addresses of all nodes that have been started, without that of the `absent` one. */
  addresses(absent?: NodeNumber): string[] {
    return this.servers.flatMap((_, place) => place === absent ? [] : [this.address(place)]);
  }

  /** The address of a node. */
  address(place: NodeNumber): string {
    return `127.0.0.1:${this.ports[place]}`;
  }

  /** The data directory of a node. */
  directory(place: NodeNumber): string {
    return `${this.#scratch.path}/n${place + 1}`;
  }

  /** The directory of a node's CPU profile. */
  profileDirectory(place: NodeNumber): string {
    return `${this.directory(place)}-profile`;
  }

  /** Start or restart a node on its directory, from the source in `root`. Resolves when the node serves requests. */
  async boot(place: NodeNumber, root = this.#options.root): Promise<void> {
    const { flags = [], hasRedis, program, profiled, logLevel = "warn", onLog } = this.#options;
    const where = ["--port", String(this.ports[place]), "--storage-path", this.directory(place)];
    if (hasRedis) where.push("--resp-port", String(this.redisPorts[place]));
    if (this.wires) where.push("--advertise", this.wires.addresses[place]!);
    const more = typeof flags === "function" ? flags(place) : flags;
    if (this.#security !== null) {
      where.push(...this.#security.secretFlags);
      const needsCertificate = hasRedis || more.some((flag) => /^--(http|resp)-port/.test(flag));
      if (needsCertificate) where.push(...this.#security.certificateFlags);
    }
    const profiler = ["--cpu-prof", `--cpu-prof-dir=${this.profileDirectory(place)}`];
    this.servers[place] = new ServerProcess([...where, "--log-level", logLevel, ...more], {
      program,
      root,
      variables: this.#options.variables,
      runtimeFlags: [
        ...this.#options.runtimeFlags ?? [],
        ...this.wires?.runtimeFlagsOf(place) ?? [],
        ...profiled?.includes(place) ? profiler : [],
      ],
      onErr: (line) => ROUTINE.test(line) || onLog?.(`n${place + 1} │ ${line}`),
    });
    await this.servers[place].serving();
  }

  /** Join a running node to the cluster of node 0. Its partitions may still move afterwards. */
  async join(place: NodeNumber): Promise<void> {
    await using client = await this.connect(place);
    await joined(client, this.wires?.addresses[0] ?? this.address(0));
  }

  /** Resolves when all nodes agree that all are alive, and on their incarnations, and each status `isReady`. */
  async whole(isReady: (status: NodeStatus) => boolean = () => true): Promise<void> {
    await until("nodes that are ready, and agree that all are alive", async () => {
      const views = new Set<string>();
      for (const place of this.servers.keys()) {
        await using client = await this.connect(place);
        const { members } = await client.admin("clusterState", {});
        if (members.length !== this.servers.length) return false;
        if (members.some(({ liveness }) => liveness !== "alive")) return false;
        if (!isReady(await client.admin("status", {}))) return false;
        views.add(members.map(({ id, incarnation }) => `${id} ${incarnation}`).sort().join());
      }
      return views.size === 1;
    });
  }

  /** Stop a node with SIGTERM. Rejects unless it ends with exit code 0. */
  async stop(place: NodeNumber): Promise<void> {
    await this.#hangUp(place);
    const server = this.servers[place]!;
    server.signal("SIGTERM");
    await until(`${this.address(place)} to stop`, () => !server.alive);
    const code = await server.ended;
    if (code !== 0) throw new Error(`${this.address(place)} ended with ${code}: ${server.err.join("\n")}`);
  }

  /** Kill a node with `kill -9`. */
  async kill(place: NodeNumber): Promise<void> {
    await this.servers[place]!.kill();
    await this.#hangUp(place);
  }

  /** Remove the directory of a node, as if it had a new disk. */
  wipe(place: NodeNumber): void {
    Deno.removeSync(this.directory(place), { recursive: true });
  }

  /** Run `denamo` with these arguments at a node, and return its output. Rejects when every try fails. */
  async command(place: NodeNumber, words: readonly string[]): Promise<string> {
    let said = "";
    for (let tries = 0; tries < TRIES; tries++) {
      const { code, out, err } = await denamo(
        [...words, "-p", String(this.ports[place])],
        "",
        this.#security?.variables,
      );
      if (code === 0) return out;
      said = err;
      await sleep(AGAIN_MS); // the other nodes may not know yet that a node has come or gone
    }
    throw new Error(`denamo ${words.join(" ")}: ${said}`);
  }

  /** The plan of a change, from `--plan`. */
  async plan(place: NodeNumber, words: readonly string[]): Promise<Extract<Preview, { ok: true }>> {
    return JSON.parse(await this.command(place, [...words, "--plan"]));
  }

  /** A node's status; null when it does not answer. */
  async status(place: NodeNumber): Promise<NodeStatus | null> {
    return await this.#ask(place, (door) => door.admin("status", {}, { timeoutMs: 10_000 }));
  }

  /** What a node holds of each of its partitions; null when it does not answer. */
  async partitions(place: NodeNumber): Promise<PartitionsView | null> {
    return await this.#ask(place, (door) => door.admin("partitions", {}, { timeoutMs: 10_000 }));
  }

  /** Open an operator's client that talks only to this node. The caller closes it. */
  connect(place: NodeNumber): Promise<Client> {
    return Client.connect(this.address(place), {
      ...this.#security?.operator ?? this.#options.connect,
      discover: false,
    });
  }

  /** The client for questions to one node. The fleet closes it. */
  async door(place: NodeNumber): Promise<Client> {
    const known = this.#doors.get(place);
    if (known !== undefined) return known;
    const door = await this.connect(place);
    this.#doors.set(place, door);
    return door;
  }

  async #ask<T>(place: NodeNumber, question: (door: Client) => Promise<T>): Promise<T | null> {
    try {
      return await question(await this.door(place));
    } catch {
      await this.#hangUp(place);
      return null;
    }
  }

  async #hangUp(place: NodeNumber): Promise<void> {
    await this.#doors.get(place)?.close();
    this.#doors.delete(place);
  }

  /** Kill all nodes and remove their files. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const place of [...this.#doors.keys()]) await this.#hangUp(place);
    await Promise.all(this.servers.map((server) => server.kill()));
    this.wires?.[Symbol.dispose]();
    this.#scratch[Symbol.dispose]();
  }
}
