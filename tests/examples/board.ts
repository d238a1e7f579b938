/** The manual's task board, which lists tasks and claims them atomically. `board_test.ts` runs it under faults. */

import type { Client } from "@denamo/denamo/client";

type Task = { title: string; worker?: string };

const prefixOf = (user: string) => `task:{@${encodeURIComponent(user)}}:`;

/** Adds a task, unless the user has one with this id. */
export async function addTask(client: Client, user: string, id: string, title: string): Promise<void> {
  await client.compareAndSet(prefixOf(user) + id, { title });
}

/** Yields the user's tasks in the order of their ids. */
export async function* listTasks(client: Client, user: string): AsyncIterable<Task & { id: string }> {
  const prefix = prefixOf(user);
  for await (const entry of client.list<Task>({ prefix })) {
    yield { ...entry.json()!, id: entry.key.slice(prefix.length) };
  }
}

/** Returns whether the worker has the task. A retry finds the worker's own name there. */
export async function claim(client: Client, user: string, id: string, worker: string): Promise<boolean> {
  const take = (task?: Task) => task && task.worker === undefined ? { ...task, worker } : undefined;
  const result = await client.updateAtomically<Task>(prefixOf(user) + id, take);
  return result.isWritten || result.current.json()?.worker === worker;
}

/** Deletes a task, with an atomic call like the others. */
export async function removeTask(client: Client, user: string, id: string): Promise<void> {
  await client.delete(prefixOf(user) + id, { linearizable: true });
}
