/** The manual's recipe for one vote per user, without a transaction. `votes_test.ts` runs it under faults. */

import type { Client } from "@denamo/denamo/client";

const prefixOf = (item: string) => `vote:{@${encodeURIComponent(item)}}:`;

/** Records the user's vote, unless it already exists. Safe to retry after any error. */
export async function vote(client: Client, item: string, user: string): Promise<void> {
  await client.compareAndSet(prefixOf(item) + user, true);
}

/** Returns the number of users who have voted for the item. */
export async function countVotes(client: Client, item: string): Promise<number> {
  let count = 0;
  for await (const _ of client.list({ prefix: prefixOf(item) })) count++;
  return count;
}
