/** The map of `cli/docs/develop/crdts.md`, in which the last write of each field wins. */

import type { Client } from "@denamo/denamo/client";

const prefixOf = (map: string) => `map:{@${encodeURIComponent(map)}}:`;

export const setField = (client: Client, map: string, field: string, value: string) =>
  client.set(prefixOf(map) + field, value);
export const deleteField = (client: Client, map: string, field: string) =>
  client.delete(prefixOf(map) + field);

export async function readMap(client: Client, map: string): Promise<Map<string, string>> {
  const prefix = prefixOf(map);
  const entries = await Array.fromAsync(client.list({ prefix }));
  return new Map(entries.map((entry) => [entry.key.slice(prefix.length), entry.text()!]));
}
