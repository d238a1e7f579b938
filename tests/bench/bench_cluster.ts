/** Starts the nodes that a benchmark measures, and reads what they use. */

import type { NodeStatus } from "../../actors/messages/operator_protocol.ts";
import type { Streams } from "../../cli/bench/streams.ts";
import { freePorts, LocalNode, settled, sleep } from "../../cli/common/local_node.ts";
import { paint, table } from "../../cli/common/paint.ts";
import { Progress } from "../../cli/common/progress.ts";
import { RealTerminal } from "../../cli/common/terminal.ts";
import { Client } from "../../net/client/client.ts";
import { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { RealNetwork } from "../../net/sockets/network.ts";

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

/**
 * Says whether a figure keeps its goal, as in "at most 2: met". Empty without a goal. The figures leave out the
 * requests that have `failed`, so a single failure misses the goal.
 */
export function atMost(figure: number, goal: number | undefined, failed = 0): string {
  if (goal === undefined) return "";
  if (failed > 0) return `at most ${goal}: missed, because ${failed} requests failed`;
  return `at most ${goal}: ${figure <= goal ? "met" : "missed"}`;
}

export function mib(sizeBytes: number): number {
  return Math.round(sizeBytes / 2 ** 20);
}

/** The resources that a node uses. */
export interface NodeUsage {
  /** CPU time since the start. */
  readonly cpuMs: number;
  /** Bytes that the process has read from files, also from the page cache. NaN except on Linux. */
  readonly readBytes: number;
  /** Bytes that the process has written to files. NaN except on Linux. */
  readonly writtenBytes: number;
  /** Resident memory. */
  readonly memoryBytes: number;
  /** The size of all files in the data directory. */
  readonly diskBytes: number;
  /** Bytes that compaction still has to rewrite. */
  readonly debtBytes: number;
}

export function sum(nodes: readonly NodeUsage[], of: keyof NodeUsage): number {
  return nodes.reduce((sum, node) => sum + node[of], 0);
}

/** A join that takes longer than this ends the benchmark. */
const JOIN_LIMIT_MS = 30 * 60_000;

/** Processes with a Redis port each, in a temporary directory. Disposing of the cluster removes both. */
export class BenchCluster implements AsyncDisposable {
  readonly directory: string = Deno.makeTempDirSync({ prefix: "denamo-bench-" });
  readonly nodes: LocalNode[] = [];
  readonly redisPorts: number[] = [];
  readonly #clients: { close(): unknown }[] = [];
  /** By node, the client that asks for its status. */
  readonly #watchers: Client[] = [];

  private constructor(readonly flags: readonly string[]) {}

  /** Starts `count` nodes, and waits until they form a cluster. Every node gets the `flags`, also a later one. */
  static async start(count: number, flags: readonly string[] = []): Promise<BenchCluster> {
    await using unlessStarted = new AsyncDisposableStack();
    const cluster = unlessStarted.use(new BenchCluster(flags));
    for (let i = 0; i < count; i++) {
      await cluster.add();
      await cluster.awaitJoin();
    }
    await settled(cluster.nodes, { connect: (address) => Client.connect(address) });
    unlessStarted.move();
    return cluster;
  }

  /** Starts one more node, which joins the cluster. Resolves when its port is open. */
  async add(): Promise<void> {
    const [port, redisPort] = freePorts(2, 4001);
    this.redisPorts.push(redisPort!);
    await this.#launch(this.nodes.length, port!);
  }

  /** Starts a node that has ended, with its data and its ports. Resolves when its port is open. */
  async startAgain(number: number): Promise<void> {
    await this.#launch(number, Number(this.nodes[number]!.address.split(":")[1]));
  }

  async #launch(number: number, port: number): Promise<void> {
    const [name, redisPort] = [`n${number + 1}`, this.redisPorts[number]];
    const seed = this.nodes[0]?.address ?? `127.0.0.1:${port}`;
    const node = new LocalNode({
      name,
      port,
      directory: `${this.directory}/${name}`,
      flags: ["--log-level", "error", "--seeds", seed, "--resp-port", `${redisPort}`, ...this.flags],
      onLine: (line) => line.startsWith("denamo: ") || line.includes(" INFO ") || say(`${name} │ ${line}`),
    });
    this.nodes[number] = node;
    await node.ready();
    this.#watchers[number] = await this.connect(number);
  }

  /** Resolves when every node knows all members, and no partition moves. @throws {Error} after half an hour */
  async awaitJoin(): Promise<void> {
    const deadline = performance.now() + JOIN_LIMIT_MS;
    let maxLeft = 1;
    for (let number = 0; number < this.nodes.length;) {
      const { members, moves } = await this.#status(number);
      if (members === this.nodes.length && moves === null) {
        number++;
        continue;
      }
      if (performance.now() > deadline) throw new Error("the join has not ended after half an hour");
      const left = moves === null ? maxLeft : moves.copying + moves.settling;
      maxLeft = Math.max(maxLeft, left);
      progress.show(1 - left / maxLeft, `node ${this.nodes.length} joins; partitions left: ${left}`);
      await sleep(200);
    }
  }

  /** Waits until no node has compaction debt, but at most `seconds`. Returns a sentence that says how it went. */
  async awaitCompaction(seconds: number): Promise<string> {
    const debt = async () => sum(await this.usage(), "debtBytes") / this.nodes.length;
    const startedAt = performance.now();
    const waitedS = () => (performance.now() - startedAt) / 1000;
    const first = await debt();
    if (first === 0) return "The fill left no compaction debt.";
    let left = first;
    for (; left > 0 && waitedS() < seconds; left = await debt()) {
      progress.show(Math.max(0, 1 - left / first), `compaction has ${mib(left)} MiB left on each node`);
      await sleep(1_000);
    }
    const outcome = left > 0
      ? `${mib(left)} MiB were left, and that work counts in the figures`
      : "it was paid";
    const wait = `After an idle wait of ${Math.round(waitedS())} s`;
    return `The fill left ${mib(first)} MiB of compaction debt per node. ${wait} ${outcome}.`;
  }

  /** The resources that each node uses now. */
  usage(): Promise<NodeUsage[]> {
    return Promise.all(this.nodes.map(async ({ name, pid }, number) => {
      const [{ process, store }, traffic] = await Promise.all([this.#status(number), fileTraffic(pid)]);
      return {
        ...traffic,
        cpuMs: process!.cpuMs,
        memoryBytes: process!.residentBytes,
        diskBytes: sizeOnDisk(`${this.directory}/${name}`),
        debtBytes: store.engine.compactionDebtBytes,
      };
    }));
  }

  #status(number: number): Promise<NodeStatus> {
    return this.#watchers[number]!.admin("status", {}, { timeoutMs: 60_000 });
  }

  /** Opens a client with one connection. Successive numbers choose the nodes in turn. */
  async connect(number: number): Promise<Client> {
    const { address } = this.nodes[number % this.nodes.length]!;
    return this.#keep(await Client.connect(address, { discover: false }));
  }

  /** Opens a client with the default options. It sends each request to an owner of its key. */
  async connectToAll(): Promise<Client> {
    return this.#keep(await Client.connect(this.nodes.map(({ address }) => address)));
  }

  /** Opens a connection to a Redis port. Successive numbers choose the nodes in turn. */
  async connectRedis(number: number): Promise<RedisClient> {
    const port = this.redisPorts[number % this.nodes.length]!;
    return this.#keep(await RedisClient.connect(new RealNetwork(), { host: "127.0.0.1", port }));
  }

  #keep<T extends { close(): unknown }>(client: T): T {
    this.#clients.push(client);
    return client;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
    await Promise.all(this.nodes.map((node) => node.kill()));
    Deno.removeSync(this.directory, { recursive: true });
  }
}

/** Deno lets a program read `/proc` only if it has all permissions, so `cat` reads it. Sockets do not count there. */
async function fileTraffic(pid: number): Promise<Pick<NodeUsage, "readBytes" | "writtenBytes">> {
  if (Deno.build.os !== "linux") return { readBytes: NaN, writtenBytes: NaN };
  const { stdout } = await new Deno.Command("cat", { args: [`/proc/${pid}/io`] }).output();
  const [, read, written] = /^rchar: (\d+)\nwchar: (\d+)/.exec(new TextDecoder().decode(stdout)) ?? [];
  return { readBytes: Number(read), writtenBytes: Number(written) };
}

/** The size of a file, or of all files in a directory. A file that the node has just removed counts as empty. */
function sizeOnDisk(path: string): number {
  try {
    const { isDirectory, size } = Deno.statSync(path);
    if (!isDirectory) return size;
    return [...Deno.readDirSync(path)].reduce((sum, { name }) => sum + sizeOnDisk(`${path}/${name}`), 0);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return 0;
    throw error;
  }
}

/** Returns a function that makes random keys of this size. No key comes twice. */
export function randomKeys(sizeBytes: number): () => Uint8Array {
  let pool = new Uint8Array(0);
  return () => {
    if (pool.length < sizeBytes) pool = crypto.getRandomValues(new Uint8Array(65_536));
    const key = pool.subarray(0, sizeBytes);
    pool = pool.subarray(sizeBytes);
    return key;
  };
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
    p99Ms: latencies?.quantile(0.99) ?? NaN,
    longestMs: latencies?.quantile(1) ?? NaN,
    failed: [...failures?.values() ?? []].reduce((sum, count) => sum + count, 0),
  };
}
