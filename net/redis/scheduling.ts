/** Shares the event loop among the connections of the Redis port (`actors/runtime/scheduler.ts`). */

import { isLarge } from "../../actors/calls/large_calls.ts";
import { runLongWork } from "../../actors/runtime/long_work.ts";
import type { Slices } from "../../actors/runtime/slices.ts";
import type { Connection } from "../../storage/env/environment.ts";
import type { CommandClient, CommandServices } from "./command_client.ts";

/** A command with more words may need more than a slice to check its keys. */
export const MAX_SHORT_WORDS = 4_096;

const ITEMS_PER_SLICE = 1_024;

/** The operating system copies the bytes during a write. So longer output is written in chunks. */
const CHUNK_BYTES = 128 * 1024;

/** The writes to all subscribers count as this one client, so that a command waits for at most one of them. */
const SUBSCRIBERS = -1;

/**
 * Deno completes about 128 socket operations in one turn (Tokio's cooperative budget). Further writes would queue up
 * there, ahead of the reads of other clients.
 */
export const SUBSCRIBER_WRITES_PER_TURN = 64;

/** Names a connection at all nodes. Ports start at different times, so their numbers rarely meet, which is harmless. */
export function clientNumberOf({ id, server }: CommandClient): number {
  return (server.startedAt * 2 ** 20 + id) >>> 0;
}

/** Runs a short task of a connection, at once if the slice has time left. */
export function inSlice<T>(client: CommandClient, task: () => T): T | Promise<Awaited<T>> {
  return client.server.context.scheduler.inSlice(clientNumberOf(client), task);
}

/** Runs a long task of a connection, when it has the node's permit for long work. */
export function asLongWork<T>(client: CommandClient, task: () => T): Promise<Awaited<T>> {
  return runLongWork(client.server.context.scheduler, clientNumberOf(client), task);
}

/** Calls `begin`, which begins the command with so many words, in a slice or as long work. */
export function scheduleCommand<T>(
  client: CommandClient,
  wordCount: number,
  begin: () => T,
): T | Promise<Awaited<T>> {
  return wordCount > MAX_SHORT_WORDS ? asLongWork(client, begin) : inSlice(client, begin);
}

/** Calls `visit` for each item, which takes some microseconds. Other clients are served in between. */
export async function forEachInSlices<T>(
  { server: { slices } }: CommandClient,
  items: readonly T[],
  visit: (item: T, index: number) => void | Promise<void>,
): Promise<void> {
  for (const [index, item] of items.entries()) {
    if ((index + 1) % ITEMS_PER_SLICE === 0) await slices.take(slices.maxWork);
    const visiting = visit(item, index);
    if (visiting) await visiting;
  }
}

/** A client with its socket. Only the session writes to it. */
export interface WritingClient extends CommandClient {
  readonly connection: Connection;
  readonly server: CommandServices & { readonly subscriberWrites: Slices };
}

/** Writes a part of the bytes to the client, and returns its length. Large output waits for a time slice. */
export function scheduleWrite(client: WritingClient, bytes: Uint8Array): Promise<number> {
  if (!isLarge(bytes.length)) return client.connection.write(bytes);
  return inSlice(client, () => client.connection.write(bytes.subarray(0, CHUNK_BYTES)));
}

/** Runs a task that writes published messages. Further messages gather while it waits, and share the write. */
export async function inSubscribersSlice<T>({ server }: WritingClient, task: () => T): Promise<T> {
  await server.subscriberWrites.take(1);
  return await server.context.scheduler.inSlice(SUBSCRIBERS, task);
}
