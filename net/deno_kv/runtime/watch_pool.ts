/**
 * A `Deno.Kv` has one HTTP/2 connection, on which `Deno.serve` allows 200 requests at a time. A watch is a request that
 * does not end, so 200 watches would block all other calls for ever. Watches therefore use further `Deno.Kv` objects.
 */

import type { KvGateway } from "./gateway.ts";
import { connectKv } from "./variables.ts";

/** When all connections have this many watches, another one is opened. */
const WATCHES_PER_CONNECTION = 100;

interface WatchConnection {
  readonly kv: Promise<Deno.Kv>;
  readonly watches: Set<ReadableStreamDefaultController>;
}

export class WatchPool {
  readonly #connections: WatchConnection[] = [];

  constructor(readonly gateway: KvGateway) {}

  /** Returns a stream with the chunks of the watch that `begin` starts on one of the pool's connections. */
  watch<T>(begin: (kv: Deno.Kv) => ReadableStream<T>): ReadableStream<T> {
    const { kv, watches } = this.#findOrConnect();
    const reader = kv.then((kv) => begin(kv).getReader());
    let own: ReadableStreamDefaultController<T>;
    return new ReadableStream<T>(
      {
        async start(stream) {
          own = stream;
          watches.add(own);
          await reader;
        },
        async pull() {
          const next = await (await reader).read().catch((error) => {
            watches.delete(own);
            throw error;
          });
          if (next.done) own.close();
          else own.enqueue(next.value);
        },
        async cancel() {
          watches.delete(own);
          await (await reader).cancel();
        },
      },
      { highWaterMark: 0 },
    );
  }

  /** Ends all watches. */
  async close(): Promise<void> {
    for (const { kv } of this.#connections) (await kv).close();
  }

  #findOrConnect(): WatchConnection {
    const found = this.#connections.find(({ watches }) => watches.size < WATCHES_PER_CONNECTION);
    if (found !== undefined) return found;
    const connection: WatchConnection = { kv: connectKv(this.gateway), watches: new Set() };
    this.#connections.push(connection);
    return connection;
  }
}
