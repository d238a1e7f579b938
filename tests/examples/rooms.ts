/** The manual's large collection: the messages of a chat room, each under a key of its own. */

import type { Client } from "@denamo/denamo/client";

export const prefixOf = (room: string) => `message:{@${encodeURIComponent(room)}}:`;

/** Messages are sorted by their ids. So begin an id with the time, as `toISOString` writes it. */
export const post = (client: Client, room: string, id: string, text: string) =>
  client.set(prefixOf(room) + id, text);

/** Returns 20 messages, newest first, and the cursor for the older ones. */
export async function readPage(client: Client, room: string, cursor?: string) {
  const entries = client.list({ prefix: prefixOf(room), reverse: true, limit: 20, cursor });
  const texts = await Array.fromAsync(entries, (entry) => entry.text()!);
  return { texts, cursor: entries.cursor };
}
