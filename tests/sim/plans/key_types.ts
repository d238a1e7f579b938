/**
 * Keys whose values merge themselves: counters, items under a key, and strings of the Redis port. The name of such a
 * key begins with its type.
 *
 * A reader of a counter gets only a number. To know which writes the number consists of, each write of a counter adds
 * or sets another power of ten. So each digit of the number tells how often one write counts: 1011 contains the first,
 * the second and the fourth write, and in 21 the second one counts twice.
 */

/** All types of such keys. */
export const KEY_TYPES = ["counter", "item", "string"] as const;

/** One of {@link KEY_TYPES}. */
export type KeyType = (typeof KEY_TYPES)[number];

/** The key that all items belong to. */
export const PARENT = "items";

/** The type of a key with this name. Undefined for a key that clients only put, get and delete. */
export function typeOf(name: string): KeyType | undefined {
  return KEY_TYPES.find((type) => name.startsWith(type));
}

/** The number that write `n` adds to a counter, or sets it to. */
export function amountOf(n: number): string {
  return `${Number(`1e${n}`)}`;
}

/** Returns the amounts that a number consists of. If it is something else, returns it unchanged. */
export function amountsIn(text: string): string[] {
  const [, zeros] = /^1e\+(\d+)$/.exec(text) ?? [];
  const digits = zeros === undefined ? text : `1${"0".repeat(Number(zeros))}`;
  if (!/^\d+$/.test(digits)) return [text];
  return [...digits].reverse().flatMap((digit, n) => Array(Number(digit)).fill(amountOf(n)));
}
