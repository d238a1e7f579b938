import { decodeUsers, type Role, type User } from "../admin_rules/users.ts";
import type { AskErrorCode } from "../runtime/messages.ts";
import {
  bytes,
  flag,
  integer,
  nullable,
  type ProtocolOf,
  record,
  type Schema,
} from "../../storage/util/schema.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** Adds or removes a user, or sets a new password or new permissions. */
export type UserChange = {
  readonly name: string;
  /** The permissions of a new user if `password` is set, and otherwise the new permissions of an existing user. */
  readonly rights: { readonly role: Role; readonly prefixes: readonly string[] } | null;
  /** The new password: at least 24 random characters. If both this and `rights` are null, the user is removed. */
  readonly password: string | null;
};

/** A change to a user, and the administrator who requests it. `admin` is absent if the sender need not log in. */
export type RequestedChange = UserChange & { readonly admin?: User };

/** The result of changing a user. After a failure, `definite` is true if it is certain that nothing was changed. */
export type UserOutcome =
  | { readonly ok: true }
  | {
    readonly ok: false;
    readonly code: "bad-request" | "exists" | "forbidden" | "too-many" | "unknown" | AskErrorCode;
    readonly message: string;
    readonly definite: boolean;
  };

/** The cluster's users, as this node knows them. */
export type AccessStatus = {
  readonly users: readonly Pick<User, "name" | "role" | "prefixes">[];
  /** The time since a majority of the members last confirmed that they have the same users. Null if they never did. */
  readonly ageMs: number | null;
  /** The certificate of the CA that signs the nodes' certificates, in PEM format. Null if there is none. */
  readonly authority: string | null;
};

/** A table of users, as `encodeUsers` encodes it. */
const users: Schema<Uint8Array> = (value, path) => {
  const table = bytes(LIMITS.frameBytes)(value, path);
  decodeUsers(table);
  return table;
};

export const ACCESS_MESSAGES = {
  /** Return this member's table of users; null if the table's checksum equals `digest`, the sender's checksum. */
  read: {
    body: record({ digest: nullable(integer(0, 0xffff_ffff)) }),
    reply: record({ users: nullable(users) }),
  },
  /** Merge newer user records into this member's table of users. The reply says whether the result is durable. */
  write: { body: record({ users }), reply: record({ isSaved: flag }) },
};

export type AccessProtocol = ProtocolOf<typeof ACCESS_MESSAGES> & {
  change: [RequestedChange, UserOutcome];
  /** Compare the table of users with those of other members. Sent by the actor's own timer. */
  compare: [Record<never, never>, void];
  /** The periodic tick of the login gate (`actors/admin/login_gate.ts`). Sent by the actor's own timer. */
  tick: [Record<never, never>, void];
};
