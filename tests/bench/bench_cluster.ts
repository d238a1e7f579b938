/** Reads what the nodes of a benchmark use, and prints results. */

import type { NodeStatus } from "../../actors/messages/operator_protocol.ts";
import type { Streams } from "../../cli/bench/streams.ts";
import { sleep } from "../../cli/common/local_node.ts";
import { paint, table } from "../../cli/common/paint.ts";
import { Progress } from "../../cli/common/progress.ts";
import { RealTerminal } from "../../cli/common/terminal.ts";
import { Client } from "../../net/client/client.ts";
import { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { RealNetwork } from "../../net/sockets/network.ts";
import { Fleet, type FleetOptions } from "../real_processes/helpers/fleet.ts";

const terminal = new RealTerminal();

/** Shows how far a long step is. */
export const progress = new Progress(terminal);

/** Prints a line about the progress. */
export function say(line: string): void {
  progress.clear();
  terminal.err(`${line}\n`);
}

/** Prints a line of the results. */
export function print(line: string): void {
  progress.clear();
  terminal.out(`${line}\n`);
}

/** Prints results. The keys of the rows are the headings. */
export function printTable(rows: readonly Readonly<Record<string, string | number>>[]): void {
  const headings = Object.keys(rows[0]!).map((name, i) => i === 0 ? name : `>${name}`);
  const cells = rows.map((row) => Object.values(row).map((cell) => cell.toLocaleString("en")));
  progress.clear();
  terminal.out(table(paint(terminal.coloured), headings, cells));
}

/** Rounds a figure for a table. */
export function rounded(figure: number, digits = 2): number {
  return Number(figure.toFixed(digits));
}

/** Says whether a figure keeps its goal, as in "at most 2: met". */
export function atMost(figure: number, goal: number): string {
  return `at most ${goal}: ${figure <= goal ? "met" : "missed"}`;
}

export function mib(sizeBytes: number): number {
  return Math.round(sizeBytes / 2 ** 20);
}

/** The resources that a node uses. */
export interface NodeUsage {
  /** CPU time since the start. */
  readonly cpuMs: number;
  /** Bytes that the process has written to files. NaN except on Linux. */
  readonly writtenBytes: number;
}

export function sum(nodes: readonly NodeUsage[], of: keyof NodeUsage): number {
  return nodes.reduce((sum, node) => sum + node[of], 0);
}

/** A join that takes longer than this ends the benchmark. */
const JOIN_LIMIT_MS = 30 * 60_000;

/** The instruments and clients of a fleet whose nodes have Redis ports. Disposing of it also ends the fleet. */
export class BenchCluster implements AsyncDisposable {
  readonly #clients: { close(): unknown }[] = [];

  private constructor(readonly fleet: Fleet) {}

  /** Starts a fleet that has room for one more node. Resolves when no partition moves. */
  static async start(nodes: number, options: FleetOptions = {}): Promise<BenchCluster> {
    await using unlessStarted = new AsyncDisposableStack();
    const fleet = await Fleet.start({
      nodes,
      maxNodes: nodes + 1,
      hasRedis: true,
      logLevel: "error",
      onLog: say,
      ...options,
    });
    const cluster = unlessStarted.use(new BenchCluster(fleet));
    await cluster.awaitMoves();
    unlessStarted.move();
    return cluster;
  }

  /** The number of nodes that have been started. */
  get size(): number {
    return this.fleet.servers.length;
  }

  /** Starts one more node. It is no member until {@link BenchCluster.join}. */
  add(): Promise<void> {
    return this.fleet.boot(this.size);
  }

  /** Joins the node that was added. Resolves when it has its partitions. */
  async join(): Promise<void> {
    await this.fleet.join(this.size - 1);
    await this.awaitMoves();
  }

  /** Resolves when the running nodes are the members, and no partition moves. @throws {Error} after half an hour */
  async awaitMoves(): Promise<void> {
    const deadline = performance.now() + JOIN_LIMIT_MS;
    let maxLeft = 1;
    const { places } = this.fleet;
    for (let done = 0; done < places.length;) {
      const { members, moves } = await this.#status(places[done]!);
      if (members === places.length && moves === null) {
        done++;
        continue;
      }
      if (performance.now() > deadline) throw new Error("the join has not ended after half an hour");
      const left = moves === null ? maxLeft : moves.copying + moves.settling;
      maxLeft = Math.max(maxLeft, left);
      progress.show(1 - left / maxLeft, `node ${this.size} joins; partitions left: ${left}`);
      await sleep(200);
    }
  }

  /** The resources that each node uses now. */
  usage(): Promise<NodeUsage[]> {
    return Promise.all(this.fleet.servers.map(async ({ pid }, number) => {
      const [{ process }, writtenBytes] = await Promise.all([
        this.#status(number),
        bytesWrittenBy(pid),
      ]);
      return {
        writtenBytes,
        cpuMs: process!.cpuMs,
      };
    }));
  }

  async #status(number: number): Promise<NodeStatus> {
    return (await this.fleet.door(number)).admin("status", {}, { timeoutMs: 60_000 });
  }

  /** Opens a client with one connection. Successive numbers choose the nodes in turn. */
  async connect(number: number): Promise<Client> {
    return this.#keep(await this.fleet.connect(number % this.size));
  }

  /** Opens a client with the default options. It sends each request to an owner of its key. */
  async connectToAll(): Promise<Client> {
    return this.#keep(await Client.connect(this.fleet.addresses()));
  }

  /** Opens a connection to a Redis port. Successive numbers choose the nodes in turn. */
  async connectRedis(number: number): Promise<RedisClient> {
    const port = this.fleet.redisPorts[number % this.size]!;
    return this.#keep(await RedisClient.connect(new RealNetwork(), { host: "127.0.0.1", port }));
  }

  #keep<T extends { close(): unknown }>(client: T): T {
    this.#clients.push(client);
    return client;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
    await this.fleet[Symbol.asyncDispose]();
  }
}

/** Deno lets a program read `/proc` only if it has all permissions, so `cat` reads it. Sockets do not count there. */
async function bytesWrittenBy(pid: number): Promise<number> {
  if (Deno.build.os !== "linux") return NaN;
  const { stdout } = await new Deno.Command("cat", { args: [`/proc/${pid}/io`] }).output();
  return Number(/^wchar: (\d+)/m.exec(new TextDecoder().decode(stdout))?.[1]);
}

/**
 * The most resident memory that a node had since the last call, or since its start if the kernel cannot reset the
 * figure. NaN except on Linux. Deno lets a program use `/proc` only if it has all permissions, so a shell does it.
 */
export async function takePeakMib({ pids }: { readonly pids: readonly number[] }): Promise<number> {
  if (Deno.build.os !== "linux") return NaN;
  const script = pids.map((pid) => `grep VmHWM /proc/${pid}/status; echo 5 > /proc/${pid}/clear_refs`);
  const { stdout } = await new Deno.Command("sh", { args: ["-c", script.join(";")] }).output();
  return Math.round(Math.max(...new TextDecoder().decode(stdout).match(/\d+/g)?.map(Number) ?? [NaN]) / 1024);
}

/** The size of a file, or of all files in a directory. A file that the node has just removed counts as empty. */
export function sizeOnDisk(path: string): number {
  try {
    const { isDirectory, size } = Deno.statSync(path);
    if (!isDirectory) return size;
    return [...Deno.readDirSync(path)].reduce((sum, { name }) => sum + sizeOnDisk(`${path}/${name}`), 0);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return 0;
    throw error;
  }
}

/** The requests that `streams` complete until `period` has passed. They must all be of one kind. */
export async function measured(streams: Streams, period: Promise<unknown>) {
  streams.take();
  const startedAt = performance.now();
  await period;
  const seconds = (performance.now() - startedAt) / 1000;
  const { latencies, failures } = streams.take().values().next().value ?? {};
  return {
    seconds: rounded(seconds, 1),
    succeeded: latencies?.count ?? 0,
    perSecond: Math.round((latencies?.count ?? 0) / seconds),
    p50Ms: latencies?.quantile(0.5) ?? NaN,
    p99Ms: latencies?.quantile(0.99) ?? NaN,
    failed: [...failures?.values() ?? []].reduce((sum, count) => sum + count, 0),
  };
}
