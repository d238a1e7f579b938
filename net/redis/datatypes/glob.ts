/**
 * Patterns for the names of keys, as in the Redis command KEYS: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a character
 * that stands for itself. Pure.
 *
 * With a regular expression, a pattern such as `*a*a*a*a*b` would take exponential time. Here, if the text after a `*`
 * does not match, only the last `*` is tried with one more byte: trying this with an earlier `*` would not help. So a
 * match takes at most as many work units as the length of the key times the length of the pattern.
 */

import type { WorkMeter } from "../../../storage/collections/entries.ts";
import { LIMITS } from "../../../storage/util/limits.ts";

const STAR = 42, QUESTION = 63, OPEN = 91, CLOSE = 93, BACKSLASH = 92, CARET = 94, MINUS = 45;

/** Whether a key matches a pattern. Both are compared byte by byte. */
export function matches(pattern: Uint8Array, key: Uint8Array, meter?: WorkMeter): boolean {
  let at = 0, place = 0;
  let star = -1, starPlace = 0;
  while (place < key.length) {
    const next = pattern[at] === STAR ? -1 : after(pattern, at, key[place]!);
    meter?.spend(pattern[at] === OPEN ? ((next || pattern.length) - at) / 3 : 0.75);
    if (next > 0) {
      at = next;
      place++;
    } else if (pattern[at] === STAR) {
      star = ++at;
      starPlace = place;
    } else if (star >= 0) {
      at = star;
      place = ++starPlace;
    } else return false;
  }
  while (pattern[at] === STAR) at++;
  meter?.spend(at / 8);
  return at >= pattern.length;
}

/**
 * Returns how many times matching may examine each byte of a name. The part of the pattern after a `*` is tried at
 * every position.
 */
export function costOf(pattern: Uint8Array): number {
  const star = pattern.indexOf(STAR);
  return star < 0 ? 1 : pattern.length - star;
}

/** Returns how many work units {@link matches} takes at most. */
export function maxWorkOf(pattern: Uint8Array, name: Uint8Array): number {
  return pattern.length + costOf(pattern) * name.length;
}

/** If the part of the pattern at `at` matches `byte`, returns the position after that part; otherwise 0. */
function after(pattern: Uint8Array, at: number, byte: number): number {
  switch (pattern[at]) {
    case undefined:
      return 0;
    case QUESTION:
      return at + 1;
    case OPEN:
      return afterClass(pattern, at + 1, byte);
    case BACKSLASH:
      if (at + 1 < pattern.length) at++; // a backslash at the end stands for itself
  }
  return pattern[at] === byte ? at + 1 : 0;
}

/** Matches a byte against a class such as `[a-z]`, from after `[`. Returns the position after the class, or 0. */
function afterClass(pattern: Uint8Array, at: number, byte: number): number {
  const isNegated = pattern[at] === CARET;
  if (isNegated) at++;
  let isFound = false;
  while (at < pattern.length && pattern[at] !== CLOSE) {
    const isEscaped = pattern[at] === BACKSLASH && at + 1 < pattern.length;
    if (isEscaped) at++;
    const from = pattern[at]!;
    // As in Redis, an escaped byte cannot start a range, and a `]` that ends a range does not close the class.
    const isRange = !isEscaped && pattern[at + 1] === MINUS && at + 2 < pattern.length;
    if (isRange) at += 2;
    const to = pattern[at]!;
    isFound ||= byte >= Math.min(from, to) && byte <= Math.max(from, to);
    at++;
  }
  return isFound !== isNegated ? at + 1 : 0;
}

/** The bytes before the first wildcard, without their escapes. Every key that matches begins with them. */
export function prefixOf(pattern: Uint8Array): Uint8Array {
  const prefix: number[] = [];
  for (let at = 0; at < pattern.length && prefix.length < LIMITS.keyBytes; at++) {
    if ([STAR, QUESTION, OPEN].includes(pattern[at]!)) break;
    if (pattern[at] === BACKSLASH && at + 1 < pattern.length) at++;
    prefix.push(pattern[at]!);
  }
  return Uint8Array.from(prefix);
}
