/** The manual's recipe for one vote per user. `votes_test.ts` runs it under faults. */

import type { Client } from "@denamo/denamo/client";

/** Records and counts the user's vote, unless it already exists. Safe to retry after any error. */
export async function vote(client: Client, item: string, user: string): Promise<void> {
  const key = `vote:${JSON.stringify([item, user])}`;
  await client.atomic().check({ key, context: null }).set(key, true).increment(`score:${item}`).commit();
}

/** Returns the number of users who have voted for the item. */
export async function countVotes(client: Client, item: string): Promise<number> {
  return (await client.get<number>(`score:${item}`, { linearizable: true })).json() ?? 0;
}
