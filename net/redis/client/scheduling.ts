/** Shares the event loop among the connections of the Redis port (`actors/runtime/scheduler.ts`). */

import { isLarge } from "../../../actors/calls/large_calls.ts";
import { runLongWork } from "../../../actors/runtime/long_work.ts";
import type { Slices } from "../../../actors/runtime/slices.ts";
import type { Connection } from "../../../storage/env/environment.ts";
import type { CommandClient, CommandServices } from "./command_client.ts";

/**
 * A command with more arguments than this is started as long-running work, because checking its keys may take longer
 * than a time slice.
 */
export const MAX_SHORT_WORDS = 4_096;

const ITEMS_PER_SLICE = 1_024;

/**
 * The maximum size of one socket write. Longer output is split, because the operating system copies it synchronously.
 */
const CHUNK_BYTES = 128 * 1024;

/**
 * The scheduler's client number for all writes to subscribers. Sharing one number means that a command waits behind at
 * most one such write.
 */
const SUBSCRIBERS = -1;

/**
 * The maximum number of writes to subscribers per turn of the event loop. Deno completes about 128 socket operations
 * per turn (Tokio's cooperative budget), so further writes would queue up ahead of other clients' reads.
 */
export const SUBSCRIBER_WRITES_PER_TURN = 64;

/**
 * Returns a number that identifies a connection to the schedulers of all nodes. It includes the port's start time, so
 * collisions between ports are rare, and they are harmless.
 */
export function clientNumberOf({ id, server }: CommandClient): number {
  return (server.startedAt * 2 ** 20 + id) >>> 0;
}

/** Runs a connection's short task: at once if the time slice has time left and no task is queued, otherwise later. */
export function inSlice<T>(client: CommandClient, task: () => T): T | Promise<Awaited<T>> {
  return client.server.context.scheduler.inSlice(clientNumberOf(client), task);
}

/** Runs a long task for a connection, once it has acquired the node's permit for long-running work. */
export function asLongWork<T>(client: CommandClient, task: () => T): Promise<Awaited<T>> {
  return runLongWork(client.server.context.scheduler, clientNumberOf(client), task);
}

/** Starts a command by calling `begin`: in a time slice, or as long-running work if `wordCount` is large. */
export function scheduleCommand<T>(
  client: CommandClient,
  wordCount: number,
  begin: () => T,
): T | Promise<Awaited<T>> {
  return wordCount > MAX_SHORT_WORDS ? asLongWork(client, begin) : inSlice(client, begin);
}

/** Calls `visit` for each item, pausing regularly to serve other clients. Each call should take only microseconds. */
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

/** Writes some of the bytes to the client, and returns how many were written. Large output waits for a time slice. */
export function scheduleWrite(client: WritingClient, bytes: Uint8Array): Promise<number> {
  if (!isLarge(bytes.length)) return client.connection.write(bytes);
  return inSlice(client, () => client.connection.write(bytes.subarray(0, CHUNK_BYTES)));
}

/** Schedules a task that writes published messages. Messages that arrive while it waits go out in the same write. */
export async function inSubscribersSlice<T>({ server }: WritingClient, task: () => T): Promise<T> {
  await server.subscriberWrites.take(1);
  return await server.context.scheduler.inSlice(SUBSCRIBERS, task);
}
