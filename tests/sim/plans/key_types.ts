/**
 * The types of keys in a workload. The type determines which calls a key gets, and is the start of the key's name
 * (after the listed prefix, if any). Keys without a type get only `put`, `get` and `delete`.
 *
 * - A `counter` is incremented.
 * - A `plain` key gets both `set` and `put`.
 * - A `string` gets Redis commands.
 * - A `register` or a `number` gets only atomic calls, and must be linearizable.
 * - An `anytype` key must be linearizable too, and holds a string, hash, set, sorted set or list at different times.
 * - A `shared` key gets both atomic and non-atomic writes.
 * - An `overwritten` key gets atomic calls, `set` and `delete`, and must be linearizable until a fault disturbs a `set`
 *   or `delete`.
 * - An `account` gets transactions, atomic calls and plain reads. A `tally` is only incremented by transactions, and
 *   read. The transactions and atomic calls of all these keys must be strictly serializable.
 *
 * Reading a counter returns only a number. To reveal which writes the number contains, each write adds or sets a
 * different power of ten. Each digit then tells how often one write was applied: 1011 contains the first, second and
 * fourth write, and in 21 the second write was applied twice.
 */

import type { Plan } from "./plan.ts";

/** All key types. The comment at the top of this file describes them. */
export const KEY_TYPES = [
  "counter",
  "plain",
  "string",
  "register",
  "number",
  "shared",
  "anytype",
  "overwritten",
  "account",
  "tally",
] as const;

/** One of {@link KEY_TYPES}. */
export type KeyType = (typeof KEY_TYPES)[number];

/** The key prefix that listings search. `plain` keys have it, and so do all keys of a plan with `isTagged`. */
export const TAG = "{tag}:";

/** The prefix of all keys in a plan with `isSpread`. It has no tag, so the keys are in different partitions. */
export const NO_TAG = "any:";

/** The prefix that the listings of a plan search by default. */
export function listedPrefixOf({ isSpread }: Pick<Plan, "isSpread">): string {
  return isSpread ? NO_TAG : TAG;
}

/** The names of a plan's keys. */
export function keysOf(plan: Pick<Plan, "keys" | "types" | "isTagged" | "isSpread">): string[] {
  const { keys, types = [], isTagged, isSpread } = plan;
  return Array.from({ length: keys }, (_, index) => {
    const type = types[index] ?? "key";
    const isListed = isTagged || isSpread || type === "plain";
    return `${isListed ? listedPrefixOf(plan) : ""}${type}${index}`;
  });
}

/** The type of a key with this name. Undefined for a key that clients only put, get and delete. */
export function typeOf(name: string): KeyType | undefined {
  return KEY_TYPES.find((type) => ["", TAG, NO_TAG].some((prefix) => name.startsWith(prefix + type)));
}

/** Whether a key gets only atomic calls, so that its history must be linearizable. */
export function isLinearizable(name: string): boolean {
  return ["register", "number", "anytype", "account", "tally"].includes(typeOf(name)!);
}

/** The spacing of the values written to a `number` key. It is so wide that increments never reach the next value. */
const APART = 1_000_000;

/**
 * Returns the unique value that the atomic call `id` writes or appends. All non-numeric values have the same length.
 */
export function uniqueValue(key: string, id: number): string {
  return typeOf(key) === "number" ? `${(id + 1) * APART}` : `+v${`${id}`.padStart(5, "0")}`;
}

/**
 * Returns the written values (see {@link uniqueValue}) that a value which was read is derived from, through appends,
 * increments or collection commands.
 */
export function originsOf(key: string, text: string): string[] {
  if (text === "") return [];
  if (typeOf(key) === "anytype") return text.match(/\+v\d+/g) ?? [];
  return typeOf(key) === "number" ? [`${Number(text) - Number(text) % APART}`] : text.split(/(?=\+)/);
}

/** Returns the power of ten that the `n`th write to a counter adds or sets. */
export function amountOf(n: number): string {
  return `${Number(`1e${n}`)}`;
}

/** Splits a counter's value into the powers of ten that it is the sum of. A non-numeric text is returned unsplit. */
export function amountsIn(text: string): string[] {
  const [, zeros] = /^1e\+(\d+)$/.exec(text) ?? [];
  const digits = zeros === undefined ? text : `1${"0".repeat(Number(zeros))}`;
  if (!/^\d+$/.test(digits)) return [text];
  return [...digits].reverse().flatMap((digit, n) => Array(Number(digit)).fill(amountOf(n)));
}
