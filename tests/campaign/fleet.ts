/** A cluster of real processes. It grows and shrinks by the commands that an operator would type. */

import type { NodeStatus, PartitionsView, Preview } from "../../actors/messages/operator_protocol.ts";
import { Client } from "../../mod.ts";
import { denamo, freePorts, joined, ROOT, Scratch, ServerProcess, sleep, until } from "../outside/harness.ts";
import { Wires } from "./wires.ts";

/** The number of a node, from 0. A node that returns keeps its number. */
export type NodeNumber = number;

/** Pause before a refused command is tried again. */
const AGAIN_MS = 300;
/** How often a command is tried while the cluster refuses it. */
const TRIES = 20;

/** What a fleet has besides its nodes. */
export interface FleetOptions {
  /** Whether every node opens a Redis port. */
  readonly hasRedis?: boolean;
  /** Whether the nodes reach each other through {@link Fleet.wires}. */
  readonly hasWires?: boolean;
  /** The source that the first nodes run. Default: this checkout. */
  readonly root?: URL;
}

/** A cluster of real nodes. */
export class Fleet implements AsyncDisposable {
  /** The proxies that can cut the links between nodes; null unless the options ask for them. */
  readonly wires: Wires | null;
  readonly #flags: readonly string[];
  readonly #ports: readonly number[];
  readonly #redisPorts: readonly number[];
  readonly #servers = new Map<NodeNumber, ServerProcess>();
  readonly #doors = new Map<NodeNumber, Client>();
  readonly #scratch = new Scratch();

  private constructor(most: number, flags: readonly string[], { hasRedis, hasWires }: FleetOptions) {
    const ports = freePorts(hasRedis ? 2 * most : most);
    this.#ports = ports.slice(0, most);
    this.#redisPorts = ports.slice(most);
    this.wires = hasWires ? new Wires(this.#ports) : null;
    this.#flags = flags;
  }

  /** Start `nodes` nodes with these flags, and join them to a cluster. Later it can have up to `most` nodes. */
  static async start(
    nodes: number,
    most: number,
    flags: readonly string[],
    options: FleetOptions = {},
  ): Promise<Fleet> {
    const fleet = new Fleet(most, flags, options);
    try {
      await Promise.all(Array.from({ length: nodes }, (_, place) => fleet.boot(place, options.root)));
      for (let place = 1; place < nodes; place++) {
        await joined(await fleet.door(place), fleet.wires?.addresses[0] ?? fleet.address(0));
      }
      // Writes have to wait until all nodes know the result of the last vote.
      await until("nodes that serve, and know that all live", async () => {
        const all = await Promise.all(fleet.places.map((place) => fleet.status(place)));
        return all.every((status) => status?.alive === nodes && /serving|under-repl/.test(status.state));
      });
      return fleet;
    } catch (error) {
      await fleet[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** The numbers of the running nodes. */
  get places(): NodeNumber[] {
    return [...this.#servers].filter(([, server]) => server.alive).map(([place]) => place).sort();
  }

  /** The addresses of the running nodes. */
  get addresses(): string[] {
    return this.places.map((place) => this.address(place));
  }

  /** The address of a node. */
  address(place: NodeNumber): string {
    return `127.0.0.1:${this.#ports[place]}`;
  }

  /** The Redis port of a node, if the options ask for one. */
  redisPort(place: NodeNumber): number {
    return this.#redisPorts[place]!;
  }

  /** The latest process of a node. */
  server(place: NodeNumber): ServerProcess {
    return this.#servers.get(place)!;
  }

  /** Start a node on its directory, from the source in `root`. Resolves when the node serves requests. */
  async boot(place: NodeNumber, root = ROOT): Promise<void> {
    const where = ["--port", String(this.#ports[place]), "--storage-path", this.#directory(place)];
    if (this.#redisPorts.length > 0) where.push("--resp-port", String(this.redisPort(place)));
    if (this.wires) where.push("--advertise", this.wires.addresses[place]!);
    const server = new ServerProcess([...where, "--log-level", "warn", ...this.#flags], { root });
    this.#servers.set(place, server);
    await server.serving();
  }

  /** Stop a node with SIGTERM. Rejects unless it ends with exit code 0. */
  async stop(place: NodeNumber): Promise<void> {
    await this.#hangUp(place);
    const server = this.server(place);
    server.signal("SIGTERM");
    await until(`${this.address(place)} to stop`, () => !server.alive);
    const code = await server.ended;
    if (code !== 0) throw new Error(`${this.address(place)} ended with ${code}: ${server.err.join("\n")}`);
  }

  /** Kill a node with `kill -9`. */
  async kill(place: NodeNumber): Promise<void> {
    await this.server(place).kill();
    await this.#hangUp(place);
  }

  /** Remove the directory of a node, as if it had a new disk. */
  wipe(place: NodeNumber): void {
    Deno.removeSync(this.#directory(place), { recursive: true });
  }

  /** Run `denamo` with these arguments at a node, and return its output. Rejects when every try fails. */
  async command(place: NodeNumber, words: readonly string[]): Promise<string> {
    let said = "";
    for (let tries = 0; tries < TRIES; tries++) {
      const { code, out, err } = await denamo([...words, "-p", String(this.#ports[place])]);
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

  /** The client for questions to one node. */
  async door(place: NodeNumber): Promise<Client> {
    const known = this.#doors.get(place);
    if (known !== undefined) return known;
    const door = await Client.connect(this.address(place));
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

  #directory(place: NodeNumber): string {
    return `${this.#scratch.path}/n${place + 1}`;
  }

  /** Kill all nodes and remove their files. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const place of [...this.#doors.keys()]) await this.#hangUp(place);
    await Promise.all(this.#servers.values().map((server) => server.kill()));
    this.wires?.[Symbol.dispose]();
    this.#scratch[Symbol.dispose]();
  }
}
