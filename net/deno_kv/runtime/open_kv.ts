import type { Client } from "../../api/client_mod.ts";
import { openDatabase, type OpenKvOptions } from "./open_database.ts";
import { connectKv, startGateway } from "./variables.ts";
import { WatchPool } from "./watch_pool.ts";

/**
 * Open a database of a cluster as a `Deno.Kv`. `cluster` is what `Client.connect` takes, or a client, which stays open
 * after `close()`. It needs `--unstable-kv`, and permission for the environment and for the network, including
 * 127.0.0.1. As with a local database, the program can end without `close()`.
 */
export async function openKv(
  cluster: string | readonly string[] | Client,
  options: OpenKvOptions = {},
): Promise<Deno.Kv> {
  if (!("openKv" in Deno)) throw new TypeError("Deno KV is not enabled: run Deno with --unstable-kv");
  await using opening = new AsyncDisposableStack();
  const gateway = await startGateway(await openDatabase(opening, cluster, options));
  opening.defer(() => gateway.close());
  const watches = new WatchPool(gateway);
  const kv = await connectKv(gateway);
  const { close, watch } = Deno.Kv.prototype;
  await kv.getMany([]); // establishes the connection, so that later requests arrive in order
  const parts = opening.move();
  let closing: Promise<void> | null = null;

  /** Lets the calls in flight finish. One that found the gateway closed would be resent for ever. */
  async function shutDown(): Promise<void> {
    const lastRequest = kv.getMany([]);
    close.call(kv);
    await Promise.allSettled([lastRequest, watches.close()]);
    await parts.disposeAsync();
  }

  const dispose = (): Promise<void> => closing ??= shutDown();
  const methods = {
    close: (): void => void dispose(),
    [Symbol.dispose]: (): void => void dispose(),
    [Symbol.asyncDispose]: dispose,
    // Deno's own method would only log a warning, and wait for ever.
    listenQueue: (): Promise<void> => Promise.reject(new Error("denamo has no queues")),
    watch(keys: Deno.KvKey[], options?: { raw?: boolean }): ReadableStream {
      void watch.call(kv, keys, options).cancel(); // sends nothing, but throws if the keys are not valid
      const copies = structuredClone(keys);
      return watches.watch((other) => other.watch(copies, options));
    },
  };
  return Object.setPrototypeOf(kv, Object.setPrototypeOf(methods, Deno.Kv.prototype));
}
