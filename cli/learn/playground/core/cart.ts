/** The shopping cart of the paper: one key whose value lists the items, such as `milk, bread`. */

import type { ShopperName } from "./actions.ts";

export const CART = "cart";

/** The shoppers want different things, so that their carts are easy to tell apart. */
const WISHES = { Ann: ["bread", "cheese", "carrot", "grapes"], Bob: ["apple", "cookie", "banana", "tea"] };

/** The items that are in any of these carts. This union is how the application merges siblings. */
export function itemsIn(carts: readonly string[]): string[] {
  return [...new Set(carts.flatMap((cart) => cart.split(",")).map((item) => item.trim()))].filter((item) =>
    item !== ""
  );
}

/** Returns the next value that a shopper writes after reading the carts in `seen`, and the label for that button. */
export function planWrite(who: ShopperName, seen: readonly string[]): { label: string; value: string } {
  const items = itemsIn(seen);
  if (seen.length > 1) return { label: "Merge carts", value: items.join(", ") };
  const wish = WISHES[who].find((item) => !items.includes(item));
  if (wish === undefined) return { label: "Keep only milk", value: "milk" };
  return { label: `Add ${wish}`, value: [...items, wish].join(", ") };
}
