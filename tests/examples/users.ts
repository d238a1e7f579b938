/**
 * Users, with an index by their city. The manual explains this recipe, and `users_test.ts` runs it under
 * simulated faults.
 */

import type { Client } from "@denamo/denamo/client";

type User = { name: string; city: string };

const prefixOf = (city: string) => `city:{@${encodeURIComponent(city)}}:`;

/** Creates or changes a user. Safe to retry after any error. */
export function save(client: Client, id: string, user: User): Promise<void> {
  return client.transact(async (tx) => {
    const old = (await tx.get<User>(`user:${id}`)).json();
    if (old !== undefined) tx.delete(prefixOf(old.city) + id);
    tx.set(prefixOf(user.city) + id, "");
    tx.set(`user:${id}`, user);
  });
}

export function findIds(client: Client, city: string): Promise<string[]> {
  const prefix = prefixOf(city);
  return Array.fromAsync(client.list({ prefix }), ({ key }) => key.slice(prefix.length));
}
