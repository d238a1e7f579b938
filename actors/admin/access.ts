/**
 * The table of a cluster's users. Every member has a copy.
 *
 * To change a user, a node first reads the tables of a majority of the members, and then writes the new record to a
 * majority (an atomic register: Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in Message-Passing Systems", 1995).
 * So a change never undoes an earlier one, and a minority that is cut off cannot change anything. The other members
 * learn of the change when they compare their tables.
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import { toHex } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { periodic } from "../runtime/periodic.ts";
import type { AccessProtocol, AccessStatus, UserChange, UserOutcome } from "../messages/access_protocol.ts";
import { decodeUsers, encodeUsers, MAX_USERS, mergeUsers, type User, type Users } from "../messages/users.ts";
import type { NodeActor, NodeContext } from "../messages/directory.ts";

export interface Passwords {
  /** Returns the salted hash that is stored instead of a password. */
  createVerifier(password: string): string;
  /** Whether a password has the hash `verifier`. An empty hash matches no password. */
  isRight(password: string, verifier: string): boolean;
}

export interface AccessOptions {
  readonly node: NodeId;
  readonly members: () => readonly NodeId[];
  /** The saved table of users; null if there is none. */
  readonly saved: Uint8Array | null;
  /** Saves the table of users. Resolves to true once it is durable, and to false if the disk write fails. */
  readonly save: (users: Uint8Array) => Promise<boolean>;
  readonly passwords: Passwords;
  /** The certificate of the authority that signs the nodes' certificates, as PEM text. Null if there is none. */
  readonly authority: () => string | null;
}

export class Access {
  users: Users;
  bytes: Uint8Array;
  /** A checksum of the table of users, to compare it with the tables of other members. */
  digest: number;
  /** Maps each other member to the last time when it had the same table of users as this node. */
  readonly agreedMs = new Map<NodeId, number>();

  constructor(readonly options: AccessOptions) {
    this.users = options.saved === null ? new Map() : decodeUsers(options.saved);
    this.bytes = encodeUsers(this.users);
    this.digest = crc32c(this.bytes);
  }

  /** Merge newer user records into the table of users. Resolves to false if they cannot be made durable. */
  async learn(users: Users): Promise<boolean> {
    while (true) {
      const before = this.users;
      const merged = mergeUsers(before, users);
      if (merged === before) return true;
      const bytes = encodeUsers(merged);
      if (!await this.options.save(bytes)) return false;
      if (this.users !== before) continue; // another change was saved in the meantime: merge again
      [this.users, this.bytes, this.digest] = [merged, bytes, crc32c(bytes)];
    }
  }

  logIn(name: string, password: string): User | null {
    const user = this.users.get(name);
    // A removed user has a verifier if the password was changed at the time of the removal.
    return this.options.passwords.isRight(password, user?.role ? user.verifier : "") ? user! : null;
  }

  isCurrent(user: User): boolean {
    return this.users.get(user.name) === user;
  }

  describe(nowMs: number): AccessStatus {
    const { node, members, authority } = this.options;
    const ages = members()
      .map((id) => id === node ? 0 : nowMs - (this.agreedMs.get(id) ?? -Infinity))
      .sort((a, b) => a - b);
    const ageMs = ages[Math.floor(ages.length / 2)] ?? 0;
    const users = [...this.users.values()].flatMap(({ name, role, prefixes }) =>
      role === null ? [] : [{ name, role, prefixes }]
    );
    return { users, ageMs: Number.isFinite(ageMs) ? Math.round(ageMs) : null, authority: authority() };
  }
}

const ASK = { timeoutMs: 2_000 };
const COMPARE_MS = 2_000;
const FANOUT = 8;
const NO_RIGHTS = { role: null, prefixes: [] };

export function access(table: Access): NodeActor<AccessProtocol> {
  return {
    name: "access",
    reentrant: true,
    start(context) {
      const exchange = new UserExchange(table, context);
      return {
        read: ({ digest }) => ({ users: digest === table.digest ? null : table.bytes }),
        write: async ({ users }) => ({ isSaved: await table.learn(decodeUsers(users)) }),
        change: (change) => exchange.change(change),
        compare: periodic(context, "compare", () => exchange.compare(), () => COMPARE_MS),
      };
    },
  };
}

class UserExchange {
  #next = 0;

  constructor(readonly table: Access, readonly context: NodeContext<AccessProtocol>) {}

  async change({ name, rights, password }: UserChange): Promise<UserOutcome> {
    const read = await this.#ofMembers((member) => member.ask("read", { digest: null }, ASK));
    if (read.shortage !== null) return refused("unreachable", `${read.shortage}: nothing was changed`);
    let users = this.table.users;
    for (const answer of read.answers) users = mergeUsers(users, decodeUsers(answer.users!));
    const old = users.get(name);
    const isKnown = old !== undefined && old.role !== null;
    const isNew = rights !== null && password !== null;
    if (!isNew && !isKnown) return refused("unknown", `there is no user ${name}`);
    if (isNew && isKnown) {
      const advice = '"denamo user password" and "denamo user rights" change a user';
      return refused("exists", `user ${name} exists already; ${advice}`);
    }
    if (rights?.role === "admin" && rights.prefixes.length > 0) {
      return refused("bad-request", "an admin may use every key, and so cannot have prefixes");
    }
    if (old === undefined && users.size >= MAX_USERS) {
      return refused("too-many", `a cluster has at most ${MAX_USERS} users, including removed ones`);
    }
    const isRemoved = rights === null && password === null;
    const stamp = toHex(this.context.environment.random.bytes(8));
    const newRights = isRemoved ? NO_RIGHTS : rights;
    const verifier = isRemoved
      ? ""
      : password === null
      ? null
      : this.table.options.passwords.createVerifier(password);
    const user: User = {
      ...old!,
      name,
      ...(newRights && { ...newRights, version: (old?.version ?? 0) + 1, stamp }),
      ...(verifier !== null &&
        { verifier, ofVerifier: { version: (old?.ofVerifier.version ?? 0) + 1, stamp } }),
    };
    users = mergeUsers(users, new Map([[name, user]]));
    const written = await this.#ofMembers(async (member) => {
      const { isSaved } = await member.ask("write", { users: encodeUsers(users) }, ASK);
      return isSaved ? true : null;
    });
    if (written.shortage === null) return { ok: true };
    const message = `${written.shortage}: the change may still take effect; try it again`;
    return { ok: false, code: "unreachable", message, definite: false };
  }

  /** Calls `ask` for all members, this node included. Returns the answers, and an error text if no majority answers. */
  async #ofMembers<T>(ask: (member: ReturnType<typeof this.member>) => Promise<T | null>) {
    const ids = this.table.options.members();
    const all = await Promise.all(ids.map((id) => ask(this.member(id)).catch((): null => null)));
    const answers = all.filter((answer) => answer !== null);
    const shortage = `only ${answers.length} of ${ids.length} members answered, but a majority is needed`;
    return { answers, shortage: answers.length > ids.length / 2 ? null : shortage };
  }

  member(node: NodeId) {
    return this.context.ref({ node, actor: "access" });
  }

  /** Compares this node's user accounts with those of a few other members. Does nothing if this node has none. */
  async compare(): Promise<void> {
    if (this.table.users.size === 0) return;
    const { node, members } = this.table.options;
    const others = members().filter((id) => id !== node);
    const some = others.slice(this.#next, this.#next + FANOUT);
    this.#next = this.#next + FANOUT < others.length ? this.#next + FANOUT : 0;
    await Promise.all(some.map(async (id) => {
      const isSame = await this.#compareWith(id).catch(() => false);
      if (isSame) this.table.agreedMs.set(id, this.context.environment.clock.now());
    }));
  }

  /** Exchange newer user records with a member. Resolves to true if both tables of users are now the same. */
  async #compareWith(id: NodeId): Promise<boolean> {
    const { users: bytes } = await this.member(id).ask("read", { digest: this.table.digest }, ASK);
    if (bytes === null) return true;
    const theirs = decodeUsers(bytes);
    if (!await this.table.learn(theirs)) return false;
    if (mergeUsers(theirs, this.table.users) === theirs) return true;
    return (await this.member(id).ask("write", { users: this.table.bytes }, ASK)).isSaved;
  }
}

function refused(code: Extract<UserOutcome, { ok: false }>["code"], message: string): UserOutcome {
  return { ok: false, code, message, definite: true };
}
