/** The manual's recipe that deletes a collection. `rooms_test.ts` runs it beside writers. */

import type { Client } from "@denamo/denamo/client";

/** Deletes the keys with a prefix, which must hold a tag. Returns their number. */
export async function clear(client: Client, prefix: string): Promise<number> {
  const [first] = await Array.fromAsync(client.list({ prefix, limit: 1 }));
  if (first === undefined) return 0;
  const entries = client.list({ prefix, from: first.key, reverse: true });
  const listed = await Array.fromAsync(entries, ({ key, context }) => ({ key, context }));
  for (let at = 0; at < listed.length; at += 250) {
    await Promise.all(listed.slice(at, at + 250).map(({ key, context }) => client.delete(key, { context })));
  }
  return listed.length;
}
