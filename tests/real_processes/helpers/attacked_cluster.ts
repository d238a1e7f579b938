/**
 * Provides a two-node cluster with a secret, in network namespaces, plus a third namespace for an attacker. Also
 * provides the attacker's tools: functions that send raw bytes to a node, and a man-in-the-middle relay.
 */

import { connect, type ConnectionOptions } from "node:tls";
import { concatBytes, decodeUtf8 } from "../../../storage/util/bytes.ts";
import { Client } from "../../../net/client/client.ts";
import { newSecret, type Running, Scratch, until } from "./harness.ts";
import { Hosts } from "./network_namespaces.ts";

/** The port of each node. */
export const PORT = 3001;
/** The host of the attacker. */
export const ATTACKER = 3;

/** The sockets on the host of a process, as Linux lists them. Deno may not read this list itself. */
export function socketsOn(pid: number, kind: string): string[][] {
  const { stdout } = new Deno.Command("cat", { args: [`/proc/${pid}/net/${kind}`] }).outputSync();
  const [, ...lines] = decodeUtf8(stdout).trim().split("\n");
  return lines.map((line) => line.trim().split(/\s+/));
}

/** Send bytes to a node. Returns the answer when the node closes the connection, or after `enough` bytes. */
export async function answerTo(hostname: string, bytes: Uint8Array, enough = Infinity): Promise<Uint8Array> {
  using socket = await Deno.connect({ hostname, port: PORT });
  for (let at = 0; at < bytes.length;) at += await socket.write(bytes.subarray(at));
  const buffer = new Uint8Array(65_536);
  let answer = new Uint8Array();
  while (answer.length < enough) {
    const count = await socket.read(buffer).catch(() => null);
    if (count === null) break;
    answer = concatBytes(answer, buffer.subarray(0, count));
  }
  return answer;
}

/**
 * Send bytes to a node over TLS, without checking its certificate. Returns the first bytes of the answer, or none if
 * the node closes the connection. Rejects if there is no TLS connection.
 */
export function secretAnswerTo(
  host: string,
  bytes: Uint8Array,
  options: ConnectionOptions = {},
): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    let isSecure = false;
    const socket = connect({ host, port: PORT, rejectUnauthorized: false, ...options }, () => {
      isSecure = true;
      socket.write(bytes);
    });
    socket.on("data", (answer: Uint8Array) => {
      resolve(answer);
      socket.destroy();
    });
    socket.on("error", (error) => isSecure || reject(error));
    socket.on("close", () => resolve(new Uint8Array()));
  });
}

/** An attacker between a client and a node. It passes on what `tap` returns for the bytes that it receives. */
export class Relay implements Disposable {
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #sockets: Deno.Conn[] = [];
  readonly address = `127.0.0.1:${this.#listener.addr.port}`;

  constructor(hostname: string, tap: (bytes: Uint8Array, isToNode: boolean) => Uint8Array) {
    const pass = async (from: Deno.Conn, to: Deno.Conn, isToNode: boolean) => {
      const buffer = new Uint8Array(65_536);
      for (let count; (count = await from.read(buffer)) !== null;) {
        const bytes = tap(buffer.slice(0, count), isToNode);
        for (let at = 0; at < bytes.length;) at += await to.write(bytes.subarray(at));
      }
      await to.closeWrite();
    };
    void (async () => {
      for await (const client of this.#listener) {
        const node = await Deno.connect({ hostname, port: PORT });
        this.#sockets.push(client, node);
        void pass(client, node, true).catch(() => {});
        void pass(node, client, false).catch(() => {});
      }
    })();
  }

  [Symbol.dispose](): void {
    this.#listener.close();
    for (const socket of this.#sockets) socket.close();
  }
}

/** Make `count` calls, one after the other. Returns their median duration in milliseconds. */
async function timeOf(count: number, call: (n: number) => Promise<unknown>): Promise<number> {
  const times: number[] = [];
  for (let n = 0; n < count; n++) {
    const since = performance.now();
    await call(n);
    times.push(performance.now() - since);
  }
  return times.sort((a, b) => a - b)[count >> 1]!;
}

/** A cluster on two hosts. */
export class Besieged implements AsyncDisposable {
  readonly #scratch = new Scratch();
  readonly hosts = new Hosts(ATTACKER);
  readonly nodes = new Map<number, Running>();
  /** The directory that contains all files of the cluster. */
  readonly path = this.#scratch.path;
  readonly secretPath = `${this.path}/cluster.secret`;
  readonly secret = newSecret();
  client!: Client;

  static async start(): Promise<Besieged> {
    const cluster = new Besieged();
    try {
      Deno.writeTextFileSync(cluster.secretPath, cluster.secret, { mode: 0o600 });
      for (const host of [1, 2]) cluster.startNode(host);
      cluster.client = await cluster.connect();
      await cluster.untilWhole();
      await cluster.write("k");
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  startNode(host: number): void {
    const flags = [
      ...[
        "--secret-path",
        this.secretPath,
        "--host",
        "0.0.0.0",
        "--advertise",
        `${this.hosts.address(host)}:${PORT}`,
      ],
      ...["--storage-path", `${this.path}/${host}`, "--partitions", "8", "--stop-with-input"],
      ...host === 1 ? [] : ["--seeds", this.address],
    ];
    this.nodes.set(host, this.hosts.run(host, ["server", ...flags]));
  }

  /** The address of the host that is attacked. */
  get host(): string {
    return this.hosts.address(1);
  }

  get address(): string {
    return `${this.host}:${PORT}`;
  }

  /** Connect a client to the first node only. If that fails, it is tried again. */
  connect(): Promise<Client> {
    const options = { secrets: [this.secret], discover: false };
    return until("a new client is let in", () => Client.connect(this.address, options));
  }

  async untilWhole(): Promise<void> {
    await until("two members that reach each other", async () => {
      const { members, alive } = await this.client.admin("status", {});
      return members === 2 && alive === 2;
    });
    await this.write("ready");
  }

  /** Write a key. If that fails, it is tried again. */
  async write(key: string): Promise<void> {
    await until("a write", () => this.client.set(key, "v").then(() => true));
  }

  /** Measure how long a write takes, and how long a new client needs to connect. */
  async pace(): Promise<{ callMs: number; clientMs: number }> {
    return {
      callMs: await timeOf(50, (n) => this.write(`pace ${n}`)),
      clientMs: await timeOf(5, async () => await (await this.connect()).close()),
    };
  }

  /** The number of established connections on the host of the first node. */
  get connections(): number {
    return socketsOn(this.nodes.get(1)!.pid, "tcp").filter(([, , , state]) => state === "01").length;
  }

  /** What a node has logged. */
  log(host = 1): string {
    return this.nodes.get(host)!.err.join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client?.close();
    for (const node of this.nodes.values()) await node.kill();
    this.hosts[Symbol.dispose]();
    this.#scratch[Symbol.dispose]();
  }
}
