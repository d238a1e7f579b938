/** Starts the nodes that a benchmark measures, and puts load on them. */

import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { type Send, Streams } from "../../cli/bench/streams.ts";
import { freePorts, LocalNode, settled } from "../../cli/common/local_node.ts";
import { paint, table } from "../../cli/common/paint.ts";
import { RealTerminal } from "../../cli/common/terminal.ts";
import { Client } from "../../net/client/client.ts";

const terminal = new RealTerminal();

/** Prints a line about the progress. */
export function say(line: string): void {
  terminal.err(`${line}\n`);
}

/** Prints a line of the results. */
export function print(line: string): void {
  terminal.out(`${line}\n`);
}

/** Prints results. The keys of the rows are the headings. */
export function printTable(rows: readonly Readonly<Record<string, string | number>>[]): void {
  const headings = Object.keys(rows[0]!).map((name, i) => i === 0 ? name : `>${name}`);
  const cells = rows.map((row) => Object.values(row).map((cell) => cell.toLocaleString("en")));
  terminal.out(table(paint(terminal.coloured), headings, cells));
}

/** Processes with the default settings, in a temporary directory. Disposing of the cluster removes both. */
export class BenchCluster implements AsyncDisposable {
  readonly directory: string = Deno.makeTempDirSync({ prefix: "denamo-bench-" });
  readonly nodes: LocalNode[] = [];
  readonly #clients: Client[] = [];

  /** Starts `count` nodes, and waits until they form a cluster. The first node also gets `firstFlags`. */
  static async start(count: number, firstFlags: readonly string[] = []): Promise<BenchCluster> {
    const cluster = new BenchCluster();
    for (let i = 0; i < count; i++) await cluster.add(i === 0 ? firstFlags : []);
    await settled(cluster.nodes, { connect: (address) => Client.connect(address) });
    return cluster;
  }

  /** Starts one more node, which joins the cluster. Resolves when its port is open. */
  async add(flags: readonly string[] = []): Promise<void> {
    const [port] = freePorts(1, 4001);
    const name = `n${this.nodes.length + 1}`;
    const node = new LocalNode({
      name,
      port: port!,
      directory: `${this.directory}/${name}`,
      flags: ["--log-level", "error", "--seeds", this.nodes[0]?.address ?? `127.0.0.1:${port}`, ...flags],
      onLine: (line) => line.startsWith("denamo: ") || line.includes(" INFO ") || say(`${name} │ ${line}`),
    });
    this.nodes.push(node);
    await node.ready();
  }

  /** Opens a client with one connection. Successive numbers choose the nodes in turn. */
  async connect(number: number): Promise<Client> {
    const { address } = this.nodes[number % this.nodes.length]!;
    const client = await Client.connect(address, { discover: false });
    this.#clients.push(client);
    return client;
  }

  /** Starts writing on `connections` connections, as fast as possible or `perSecond` times a second in all. */
  async write({ connections, key, valueBytes, replace = false, perSecond }: WriteLoad): Promise<Streams> {
    const value = crypto.getRandomValues(new Uint8Array(valueBytes));
    const senders: Send[] = [];
    for (let i = 0; i < connections; i++) {
      const client = await this.connect(i);
      senders.push((ended) =>
        client.submitPut(
          storedKeyOf(key()),
          value,
          { replace },
          (outcome) => ended("put", outcome.ok ? null : outcome.code),
        )
      );
    }
    const streams = new Streams(new RealClock(), perSecond);
    // With a rate, a request is sent when it is due, even if its connection still waits for earlier answers.
    const depth = perSecond === undefined ? 1 : 16;
    for (let i = 0; i < depth; i++) for (const send of senders) streams.add(send);
    return streams;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
    await Promise.all(this.nodes.map((node) => node.kill()));
    Deno.removeSync(this.directory, { recursive: true });
  }
}

/** The load of {@link BenchCluster.write}. */
export interface WriteLoad {
  readonly connections: number;
  /** Returns the key of the next write. */
  key(): Uint8Array;
  readonly valueBytes: number;
  /** Whether a write replaces the values that its key has. */
  readonly replace?: boolean;
  readonly perSecond?: number;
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

/** The writes that `streams` complete until `period` has passed. */
export async function measured(streams: Streams, period: Promise<unknown>) {
  streams.take();
  const startedAt = performance.now();
  await period;
  const seconds = (performance.now() - startedAt) / 1000;
  const { latencies, failures } = streams.take().get("put") ?? {};
  return {
    seconds: Math.round(seconds),
    perSecond: Math.round((latencies?.count ?? 0) / seconds),
    p99Ms: latencies?.quantile(0.99) ?? NaN,
    longestMs: latencies?.quantile(1) ?? NaN,
    failed: [...failures?.values() ?? []].reduce((sum, count) => sum + count, 0),
  };
}
