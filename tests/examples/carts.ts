/**
 * Shopping carts that accept changes even while nodes are down, and lose none of them. `shop.ts` serves them, and
 * `faults.ts` tests them.
 *
 * Two servers may change a cart at the same time. Both succeed, and the next reader merges their two carts. The cart of
 * the Dynamo paper (section 4.4) merges by union, so a removed item can come back. This cart remembers its removed
 * lines instead: it is a two-phase set (Shapiro et al., "Conflict-free Replicated Data Types", 2011).
 */

import type { Client, GetResult } from "@denamo/denamo/client";

/** Maps the id of each line to its item. A removed line stays as null, so that no merge brings it back. */
type Cart = Record<string, string | null>;

function merge(carts: Cart[]): Cart {
  const lines = carts.flatMap((cart) => Object.entries(cart));
  return Object.fromEntries([...lines, ...lines.filter(([, item]) => item === null)]);
}

function itemsOf(found: GetResult<Cart>): Cart {
  return Object.fromEntries(Object.entries(found.json(merge) ?? {}).filter(([, item]) => item !== null));
}

/** Adds a line with a new id, or removes a line if `item` is null. Safe to retry after any error. */
export async function setLine(client: Client, user: string, line: string, item: string | null) {
  await client.update<Cart>(`cart:${user}`, (cart = {}) => merge([{ [line]: item }, cart]), { merge });
}

export async function readCart(client: Client, user: string): Promise<Cart> {
  return itemsOf(await client.get<Cart>(`cart:${user}`));
}

/** Streams the cart as server-sent events. Cancelling the stream calls `return()`, which ends the watch. */
export function streamCart(client: Client, user: string): ReadableStream<string> {
  const toEvents = new TransformStream<GetResult<Cart>, string>({
    transform: (found, events) => events.enqueue(`data: ${JSON.stringify(itemsOf(found))}\n\n`),
  });
  return ReadableStream.from(client.watch<Cart>(`cart:${user}`)).pipeThrough(toEvents);
}
