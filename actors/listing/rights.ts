/**
 * Limits a listing to the keys that a user may read. Pure functions.
 *
 * A user may be limited to keys with certain prefixes. The key lister then searches the range from the first to the
 * last prefix, and the keys that the user may not read are removed from the answer. The answer also says after which
 * key the listing continues. If the user may not read this key, the listing skips to the user's next prefix.
 */

import type { User } from "../access/users.ts";
import type { Failure } from "../coordinator/coordinator_protocol.ts";
import { clientKeyOf, storedKeyOf } from "../objects/stored_key.ts";
import { compareBytes, encodeUtf8 } from "../runtime/bytes.ts";
import type { Listed, ListRequest, Place } from "./listing_protocol.ts";
import { rangeOf } from "./range.ts";

/** Narrows the key prefix of a listing request to the keys that `user` may read. A null user may read all keys. */
export function narrowed(user: User | null, request: ListRequest): ListRequest | Failure {
  const { prefix } = request;
  const own = prefixesOf(user);
  if (own === null || own.some((one) => beginsWith(prefix, one))) return request;
  const inside = own.filter((one) => beginsWith(one, prefix));
  if (inside.length > 0) return { ...request, prefix: inside.reduce(common) };
  const message = `user ${user!.name} may not read keys with this prefix`;
  return { ok: false, code: "forbidden", message, definite: true };
}

export function readable(user: User | null, answer: Listed | Failure): Listed | Failure {
  const own = prefixesOf(user);
  if (own === null || !answer.ok) return answer;
  const mayRead = (key: Uint8Array) => own.some((one) => beginsWith(key, one));
  const { keys, next } = answer;
  const isHidden = next !== null && next.after !== null && !mayRead(clientKeyOf(next.after));
  return {
    ok: true,
    keys: keys.filter(({ key }) => mayRead(key)),
    next: isHidden ? nextPrefix(own, next) : next,
  };
}

/** Returns the position in the listing at which the user's next permitted key prefix begins. */
function nextPrefix(own: readonly Uint8Array[], { partition, after }: Place): Place {
  const last = storedKeyOf(clientKeyOf(after!));
  const [first] = own.flatMap((prefix) => rangeOf(storedKeyOf(prefix)).after ?? [])
    .filter((start) => compareBytes(start, last) >= 0).sort(compareBytes);
  // If the user may read no later key of this partition, the listing continues in the next partition.
  return first === undefined ? { partition: partition + 1, after: null } : { partition, after: first };
}

/** The prefixes of the keys that a user may read; null if the user may read all keys. */
function prefixesOf(user: User | null): readonly Uint8Array[] | null {
  return user === null || user.prefixes.length === 0 ? null : user.prefixes.map(encodeUtf8);
}

function beginsWith(key: Uint8Array, prefix: Uint8Array): boolean {
  return prefix.length <= key.length && prefix.every((byte, at) => key[at] === byte);
}

/** The longest prefix that two byte strings have in common. */
function common(a: Uint8Array, b: Uint8Array): Uint8Array {
  const end = a.findIndex((byte, at) => b[at] !== byte);
  return end < 0 ? a : a.subarray(0, end);
}
