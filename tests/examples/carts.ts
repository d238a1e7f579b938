/**
 * Shopping carts that take a change even while nodes are down, and lose none. `shop.ts` serves them, and `faults.ts`
 * tests them.
 *
 * Two servers may change a cart at the same time. Both succeed, and the next reader merges their two carts. The cart of
 * the Dynamo paper (section 4.4) merges by union, so a removed item can come back. This cart remembers its removed
 * lines instead: it is a two-phase set (Shapiro et al., "Conflict-free Replicated Data Types", 2011).
 */

import type { Client } from "@denamo/denamo";

/** The item of each line, by the id of the line. A line that was removed stays, as null. */
type Cart = Record<string, string | null>;

/** Keeps the lines of all carts. If one cart has removed a line, it stays removed. */
function merge(carts: Cart[]): Cart {
  const lines = carts.flatMap((cart) => Object.entries(cart));
  const removed = lines.filter(([, item]) => item === null);
  return Object.fromEntries([...lines, ...removed]);
}

/** One cart for each user. A call that has failed may have taken effect, and it is safe to repeat it. */
export class Carts {
  constructor(readonly client: Client) {}

  /** Add a line. Each new line needs a new id: if the cart has ever had this line, nothing changes. */
  async add(user: string, line: string, item: string): Promise<void> {
    await this.client.update<Cart>(`cart:${user}`, (cart) => ({ [line]: item, ...cart }), { merge });
  }

  /** Remove a line for good. */
  async remove(user: string, line: string): Promise<void> {
    await this.client.update<Cart>(`cart:${user}`, (cart) => ({ ...cart, [line]: null }), { merge });
  }

  /** The items in the cart, by the ids of their lines. */
  async list(user: string): Promise<Cart> {
    const cart = (await this.client.get<Cart>(`cart:${user}`)).json(merge) ?? {};
    return Object.fromEntries(Object.entries(cart).filter(([, item]) => item !== null));
  }
}
