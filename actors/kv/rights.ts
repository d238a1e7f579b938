/**
 * Limits a listing to the keys that a user may read. Pure functions.
 *
 * A user may be limited to keys with certain prefixes. It is not enough to list all keys and then remove the forbidden
 * ones: a short page or a cursor would show whether a forbidden key follows a guess, and a few hundred guesses would
 * spell out its name. So the key lister searches only the ranges of the user's prefixes, and never sees another key.
 */

import { mayDo, type User } from "../admin_rules/users.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import { beginsWith, encodeUtf8 } from "../../storage/util/bytes.ts";
import type { NarrowedRequest } from "../messages/listing_protocol.ts";

/** Narrows a listing request to the keys that `user` may read. A null user may read all keys. */
export function narrowed<R extends Pick<NarrowedRequest, "prefix" | "within">>(
  user: User | null,
  request: R,
): R | Failure {
  if (user === null || user.prefixes.length === 0) return request;
  const { prefix } = request;
  const own = user.prefixes.map(encodeUtf8);
  const within = own.some((allowed) => beginsWith(prefix, allowed))
    ? [prefix]
    : own.filter((allowed) => beginsWith(allowed, prefix));
  return within.length > 0 ? { ...request, within } : forbidden(user, "keys");
}

/** Returns a failure unless `user` may read all keys that begin with `prefix`. A null user may read all keys. */
export function checkPrefix(user: User | null, prefix: Uint8Array): Failure | null {
  return user === null || mayDo(user, "read", prefix) ? null : forbidden(user, "all keys");
}

function forbidden({ name }: User, keys: string): Failure {
  const message = `user ${name} may not read ${keys} with this prefix`;
  return { ok: false, code: "forbidden", message, definite: true };
}
