/** The set of `cli/docs/develop/crdts.md`, in which an add wins over a concurrent remove. */

import type { Client } from "@denamo/denamo/client";

const prefixOf = (set: string) => `set:{@${encodeURIComponent(set)}}:`;

export const addMember = (client: Client, set: string, member: string) =>
  client.update(prefixOf(set) + member, () => true, { merge: () => true });
export const removeMember = async (
  client: Client,
  set: string,
  member: string,
  context: Uint8Array | undefined,
) => context && await client.delete(prefixOf(set) + member, { context }); // not listed: nothing to remove

/** Maps each member to the context that `removeMember` needs. */
export async function readSet(client: Client, set: string): Promise<Map<string, Uint8Array>> {
  const prefix = prefixOf(set);
  const entries = await Array.fromAsync(client.list({ prefix }));
  return new Map(entries.map((entry) => [entry.key.slice(prefix.length), entry.context]));
}
