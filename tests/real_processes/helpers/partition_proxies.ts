/**
 * TCP proxies between real nodes, with which tests and campaigns create network partitions. Each node advertises the
 * address of its proxy, and the proxies can block the traffic between two nodes in each direction separately.
 *
 * Blocked traffic is delayed rather than refused, as after packet loss: the bytes wait until the partition heals or a
 * node closes the connection. The first bytes of a connection identify the node that opened it (see
 * `partition_proxies_preload.ts`).
 */

/** The first bytes that a node sends to a proxy. They are not passed on. */
const MARK = /^from node (\d+);/;
const CHUNK_BYTES = 64 * 1024;

/** The number of a node, from 0. */
export type WireEnd = number;
/** The end of all connections that no node has opened. */
export const CLIENTS: WireEnd = -1;

/** The proxies of all nodes. */
export class Wires implements Disposable {
  /** The address of each node's proxy. */
  readonly addresses: readonly string[];
  /** How often a cut has held up traffic. */
  heldUp = 0;
  readonly #listeners: readonly Deno.TcpListener[];
  readonly #targets: readonly number[];
  readonly #cut = new Set<string>();
  readonly #open = new Set<Deno.TcpConn>();
  #healed = Promise.withResolvers<void>();

  /** @param targets the ports at which the nodes listen */
  constructor(targets: readonly number[]) {
    this.#targets = targets;
    this.#listeners = targets.map(() => Deno.listen({ hostname: "127.0.0.1", port: 0 }));
    this.addresses = this.#listeners.map(({ addr }) => `127.0.0.1:${addr.port}`);
    this.#listeners.forEach((listener, to) => void this.#accept(listener, to));
  }

  /** The flags for Deno with which a node must run. */
  runtimeFlagsOf(node: WireEnd): string[] {
    const ports = this.#listeners.map(({ addr }) => ["port", `${addr.port}`]);
    const query = new URLSearchParams([["mark", `from node ${node};`], ...ports]);
    return ["--preload", `${new URL("partition_proxies_preload.ts", import.meta.url)}?${query}`];
  }

  /** Hold up all traffic from one node to another. */
  cut(from: WireEnd, to: WireEnd): void {
    this.#cut.add(`${from}>${to}`);
  }

  /** Let all traffic pass again. */
  heal(): void {
    this.#cut.clear();
    this.#healed.resolve();
    this.#healed = Promise.withResolvers();
  }

  /** Close all connections. */
  [Symbol.dispose](): void {
    this.heal();
    for (const listener of this.#listeners) listener.close();
    for (const connection of [...this.#open]) this.#close(connection);
  }

  async #accept(listener: Deno.TcpListener, to: WireEnd): Promise<void> {
    for await (const connection of listener) {
      this.#carry(connection, to).catch(() => this.#close(connection));
    }
  }

  async #carry(near: Deno.TcpConn, to: WireEnd): Promise<void> {
    this.#open.add(near);
    const hello = new Uint8Array(CHUNK_BYTES);
    const length = await near.read(hello);
    if (length === null) return this.#close(near);
    // A mark arrives in one piece. A client sends none.
    const text = new TextDecoder("latin1").decode(hello.subarray(0, length));
    const mark = MARK.exec(text);
    const from = mark === null ? CLIENTS : Number(mark[1]);
    const far = await Deno.connect({ hostname: "127.0.0.1", port: this.#targets[to]! });
    this.#open.add(far);
    near.setNoDelay(true);
    far.setNoDelay(true);
    await this.#passes(from, to);
    await writeAll(far, hello.subarray(mark?.[0].length ?? 0, length));
    await Promise.all([this.#pump(near, far, from, to), this.#pump(far, near, to, from)])
      .finally(() => [near, far].forEach((connection) => this.#close(connection)));
  }

  async #pump(source: Deno.TcpConn, sink: Deno.TcpConn, from: WireEnd, to: WireEnd): Promise<void> {
    const chunk = new Uint8Array(CHUNK_BYTES);
    for (;;) {
      const count = await source.read(chunk);
      await this.#passes(from, to);
      if (count === null) return void await sink.closeWrite();
      await writeAll(sink, chunk.subarray(0, count));
    }
  }

  async #passes(from: WireEnd, to: WireEnd): Promise<void> {
    while (this.#cut.has(`${from}>${to}`)) {
      this.heldUp++;
      await this.#healed.promise;
    }
  }

  #close(connection: Deno.TcpConn): void {
    if (!this.#open.delete(connection)) return;
    try {
      connection.close();
    } catch {
      // It is closed already.
    }
  }
}

async function writeAll(connection: Deno.TcpConn, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
}
