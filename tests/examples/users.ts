/**
 * Users, with an index by their city. The manual explains this recipe, and `users_test.ts` runs it under
 * simulated faults.
 */

import type { Client } from "@denamo/denamo/client";

type User = { name: string; city: string };
/** `moves` counts how often the city has changed. */
type Stored = User & { moves: number };

const prefixOf = (city: string) => `city:{@${encodeURIComponent(city)}}:`;
const read = (client: Client, id: string) => client.get<Stored>(`user:${id}`, { linearizable: true });

export async function save(client: Client, id: string, user: User): Promise<void> {
  for (;;) {
    const before = await read(client, id);
    const old = before.json();
    const moves = (old?.moves ?? 0) + (old?.city === user.city ? 0 : 1);
    await client.set(prefixOf(user.city) + JSON.stringify([id, moves]), "", { sloppy: false });
    if ((await client.compareAndSet(`user:${id}`, { ...user, moves }, before)).isWritten) return;
  }
}

export async function findIds(client: Client, city: string): Promise<string[]> {
  const prefix = prefixOf(city);
  const ids = new Set<string>();
  for await (const { key } of client.list({ prefix })) {
    const [id, moves]: [string, number] = JSON.parse(key.slice(prefix.length));
    const user = (await read(client, id)).json();
    if (user === undefined || user.moves < moves) continue; // the value may still come
    if (user.moves === moves && user.city === city) ids.add(id);
    else await client.delete(key);
  }
  return [...ids];
}
