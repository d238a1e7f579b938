/**
 * The users of a cluster and their rights. Pure functions.
 *
 * Every member has a table of all users. When two tables are merged, each user gets the newer rights and the newer
 * password. They have separate versions, so that a new password does not undo rights that were changed at the same
 * time. A removed user keeps a record. Otherwise an older record from another member would bring the user back.
 *
 * A later release may add roles and fields. This node stores and passes on such a record unchanged. An unknown role
 * grants nothing, and an unknown field has no effect, so a new restriction must come with a new role.
 */

import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { decodeMsgpack, encodeMsgpack } from "../../storage/util/msgpack.ts";
import {
  hexId,
  integer,
  list,
  nullable,
  record,
  type Schema,
  schema,
  text,
} from "../../storage/util/schema.ts";

/** The permissions of a user: `read` reads keys, `write` also writes them, `admin` may do everything. */
export type Role = "read" | "write" | "admin";

/** Each role includes the rights of the roles before it. */
export const ROLES: readonly Role[] = ["read", "write", "admin"];

export function isKnownRole(role: unknown): role is Role {
  return ROLES.includes(role as Role);
}

/** The record of a user. A removed user keeps a record, with the role null. */
export type User = {
  readonly name: string;
  /** The user's permissions: a {@link Role}, or a role of a later release. Null if the user was removed. */
  readonly role: string | null;
  /** The user may only use keys that begin with one of these prefixes. Empty: all keys. */
  readonly prefixes: readonly string[];
  /** The salted hash of the password; empty if the user was removed. */
  readonly verifier: string;
  /** Increases with each change of permissions. If two members disagree about a user, the higher version wins. */
  readonly version: number;
  /** A tie-breaker: 8 random bytes as hex. If two records have the same version, the greater `stamp` wins. */
  readonly stamp: string;
  /** The password's own version and tie-breaker, which are compared like `version` and `stamp`. */
  readonly ofVerifier: { readonly version: number; readonly stamp: string };
};

export type Users = ReadonlyMap<string, User>;

/** The maximum number of users in a cluster, including removed users. */
export const MAX_USERS = 10_000;
export const MAX_PREFIXES = 16;

/** Extends a record schema to preserve unknown fields. They are placed after the known fields, sorted by name. */
function extensible<T extends object>(known: Schema<T>): Schema<T> {
  return (value, path) => {
    const fields = known(value, path);
    const others = Object.entries(value as object).filter(([name]) => !Object.hasOwn(fields, name));
    return { ...fields, ...Object.fromEntries(others.sort(([a], [b]) => a < b ? -1 : 1)) };
  };
}

const USER = extensible(record({
  name: text(LIMITS.nameBytes, 1),
  role: nullable(text(LIMITS.nameBytes, 1)),
  prefixes: list(text(LIMITS.keyBytes), 64 * MAX_PREFIXES), // a later release may allow more prefixes
  verifier: text(LIMITS.nameBytes),
  version: integer(1),
  stamp: hexId(8),
  ofVerifier: extensible(record({ version: integer(1), stamp: hexId(8) })),
}));
const TABLE = list(USER, 2 * MAX_USERS); // two members may add users at the same time, and the merged table must fit

/** Merges two tables of users. Returns `known` itself if `more` has no newer record. */
export function mergeUsers(known: Users, more: Users): Users {
  const changed = more.values().map((user) => mergeUser(known.get(user.name) ?? user, user))
    .filter((user) => user !== known.get(user.name)).toArray();
  return changed.length === 0
    ? known
    : new Map([...known, ...changed.map((user) => [user.name, user] as const)]);
}

/** Merges two records of the same user. Returns `known` itself if `other` has nothing newer. */
function mergeUser(known: User, other: User): User {
  const rights = hasNewerRights(other, known) ? other : known;
  const password = hasNewerPassword(other, known) ? other : known;
  const { verifier, ofVerifier } = password;
  return rights === password ? rights : { ...rights, verifier, ofVerifier };
}

function hasNewerPassword({ ofVerifier: password }: User, { ofVerifier: than }: User): boolean {
  return password.version === than.version ? password.stamp > than.stamp : password.version > than.version;
}

function hasNewerRights(user: User, than: User): boolean {
  if (user.version !== than.version) return user.version > than.version;
  // If the versions are equal, a removal wins. Otherwise a concurrent change of rights could undo the removal.
  return (user.role === null) === (than.role === null) ? user.stamp > than.stamp : user.role === null;
}

/** Whether a user has at least the role `needed` and access to `key`, or to all keys if `key` is absent. */
export function mayDo(
  { role, prefixes }: Pick<User, "role" | "prefixes">,
  needed: Role,
  key?: Uint8Array,
): boolean {
  if (!isKnownRole(role) || ROLES.indexOf(role) < ROLES.indexOf(needed)) return false;
  if (prefixes.length === 0) return true;
  return key !== undefined &&
    prefixes.some((prefix) => encodeUtf8(prefix).every((byte, at) => key[at] === byte));
}

/** Encodes all users. Equal sets of users give equal bytes, so that members can compare them by checksum. */
export function encodeUsers(users: Users): Uint8Array {
  const sorted = [...users.values()].sort((a, b) => a.name < b.name ? -1 : 1);
  return encodeMsgpack(sorted.map((user) => schema(USER, user))); // `schema` puts the fields in a fixed order
}

export function decodeUsers(bytes: Uint8Array): Users {
  return new Map(schema(TABLE, decodeMsgpack(bytes)).map((user) => [user.name, user]));
}

/**
 * Returns the name under which a user's share of common resources, such as the script cache, is counted. Returns
 * undefined (no per-user quota) if logins are off or the user may write every key, because such a client could do more
 * harm anyway.
 */
export function quotaNameOf(user: User | null): string | undefined {
  return user === null || mayDo(user, "write") ? undefined : user.name;
}
