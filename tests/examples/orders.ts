/** The manual's cart, with a checkout. `orders_test.ts` runs it while nodes are down. */

import type { Client } from "@denamo/denamo/client";

/** Items by id. A removed item is null. */
type Cart = Record<string, string | null>;
/** A user's orders have the numbers 1, 2, 3 and so on. Each has a cart of its own. */
type Order = { user: string; number: number };

const cartKey = ({ user, number }: Order) => `cart:${user}:${number}`;
const orderKey = ({ user, number }: Order) => `order:${user}:${number}`;

/** Returns the union of the carts. An item that was removed from any of them stays removed. */
function merge(carts: Cart[]): Cart {
  const merged: Cart = {};
  for (const [id, item] of carts.flatMap((cart) => Object.entries(cart))) {
    if (merged[id] !== null) merged[id] = item;
  }
  return merged;
}

export const add = (client: Client, order: Order, id: string, item: string | null) =>
  client.update<Cart>(cartKey(order), (cart = {}) => merge([cart, { [id]: item }]), { merge });
export const remove = (client: Client, order: Order, id: string) => add(client, order, id, null);

export async function show(client: Client, order: Order): Promise<Cart> {
  const found = await client.get<Cart>(cartKey(order)).catch((error) => {
    if (error.code !== "quorum-unmet") throw error;
    // Most owners are down, so show one copy, which may be stale. If no copy is left, this fails, too.
    return client.get<Cart>(cartKey(order), { r: 1 });
  });
  return Object.fromEntries(Object.entries(found.json(merge) ?? {}).filter(([, item]) => item !== null));
}

/** Buys the items that `show` gave for this order. Only the first checkout counts, and all return its items. */
export async function checkOut(client: Client, order: Order, shown: Cart): Promise<Cart> {
  const result = await client.compareAndSet<Cart>(orderKey(order), shown);
  return result.isWritten ? shown : result.current.json()!;
}

/** Returns the first open order from `order` on, and moves the items that have missed a checkout to its cart. */
export async function findOpen(client: Client, order: Order): Promise<Order> {
  const bought = (await client.get<Cart>(orderKey(order), { linearizable: true })).json();
  if (bought === undefined) return order;
  const next = { ...order, number: order.number + 1 };
  const cart = (await client.get<Cart>(cartKey(order), { sloppy: false })).json(merge) ?? {};
  for (const [id, item] of Object.entries(cart)) {
    if (item !== null && !Object.hasOwn(bought, id)) await add(client, next, id, item);
  }
  return await findOpen(client, next);
}
