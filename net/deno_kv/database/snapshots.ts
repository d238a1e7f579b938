/** Watches several keys. The client's watch of each key only signals a change, and one read then gives all values. */

import type { KvDatabase } from "./database.ts";
import type { KvEntry } from "./messages.ts";

/** Yields the keys at one instant, now and whenever one has changed, until the signal aborts. */
export async function* followKeys(
  database: KvDatabase,
  keys: readonly Uint8Array[],
  signal: AbortSignal,
): AsyncGenerator<(KvEntry | null)[], void> {
  const { client, layout } = database;
  let change = Promise.withResolvers<void>();
  let failure: unknown = null;
  const follow = async (key: Uint8Array): Promise<void> => {
    try {
      for await (const _ of client.watch(layout.toStored(key), { signal })) change.resolve();
      throw new Error("the client is closed");
    } catch (error) {
      failure = error;
      change.resolve();
    }
  };
  for (const key of keys) if (layout.fits(key)) void follow(key);
  signal.addEventListener("abort", () => change.resolve());
  for (let shown: string | null = null; !signal.aborted;) {
    const entries = await database.readEntries(keys, database.chooseDeadline());
    if (failure !== null) throw failure;
    const stamps = entries.map((entry) => entry?.stamp.toHex()).join();
    if (stamps !== shown) yield entries;
    shown = stamps;
    await change.promise;
    change = Promise.withResolvers();
  }
}
