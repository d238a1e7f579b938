/**
 * Reads the keys of a running Redis, for `denamo import --from`. No other command loads this module and ioredis.
 *
 * The problem: a key may be far larger than denamo's value size limit, and than the memory of this process. Reading it
 * in chunks would bound the memory, but if the key changed meanwhile, the chunks would add up to a value that never
 * existed.
 *
 * So a key is first measured, in chunks if it may be too large. If it fits, one `MULTI` reads it whole with its time to
 * live. The copy of each key is thus a state that the key has had. No write command is ever sent to the source,
 * and every request waits until the source has room for its reply (`redis_memory.ts`).
 */

import type { CollectionType } from "../../storage/collections/key_value.ts";
import type { KeyValue } from "../../actors/dynamo/object/key_value.ts";
import { encodeCollection } from "../../storage/collections/readable.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { CommandError, EXIT } from "./command.ts";
import { nullIfRefused, type RedisAddress, type RedisWord, SourceConnection } from "./redis_connection.ts";
import { SourceMemory } from "./redis_memory.ts";

/** The number of keys or members that one command asks for. */
const CHUNK_MEMBERS = 500;
/** How many times to try a key that changes while it is being read. After that, the key is not copied. */
const ATTEMPTS = 5;
/** The minimum number of bytes that one collection member occupies in a denamo value. */
const MIN_MEMBER_BYTES = 4;
/** An upper bound on the memory that Redis uses per collection member, in addition to the member's own bytes. */
const MAX_OVERHEAD_BYTES = 256;
/** The approximate memory that this process uses per collection member, in addition to the member's own bytes. */
const OWN_OVERHEAD_BYTES = 128;
/** An upper bound on what a reply adds to a member as Redis stores it: the framing, and the digits of numbers. */
const REPLY_OVERHEAD_BYTES = 64;
/** With `list-compress-depth`, a list can be this many times larger than the memory that it uses (the limit of LZF). */
const MAX_LIST_COMPRESSION = 88;
/** Two readings of a time to live describe the same expiry if they agree within this margin. */
const TTL_MARGIN_MS = 1_000;

/** The Redis commands for each key type: to count a key's bytes or members, to read it whole, and to read a chunk. */
const COMMANDS = {
  string: { count: "strlen", read: ["get"], scan: null },
  hash: { count: "hlen", read: ["hgetall"], scan: "hscan" },
  set: { count: "scard", read: ["smembers"], scan: "sscan" },
  zset: { count: "zcard", read: ["zrange", 0, -1, "withscores"], scan: "zscan" },
  list: { count: "llen", read: ["lrange", 0, -1], scan: null },
} as const;

/** For each type whose members can expire: the command that reads their times to live, and what it calls them. */
const MEMBER_TTLS = {
  hash: { command: "hpttl", keyword: "fields", noun: "a hash field" },
  set: { command: "spttl", keyword: "members", noun: "a set member" },
} as const;
/** What these commands return for a member that does not exist. */
const MISSING = -2;

type ExpiringType = keyof typeof MEMBER_TTLS;

export interface SourceDatabase {
  readonly database: number;
  /** The number of keys in the database when the import began. */
  readonly keys: number;
  /** The types whose members may have their own time to live in this database. */
  readonly expiringTypes: readonly ExpiringType[];
}

/** Why a key is not copied. A null `reason` means that the key no longer exists. */
export interface LeftKey {
  readonly reason: string | null;
}

export interface MeasuredKey {
  readonly type: CollectionType | "string";
  /** An estimate of the memory that reading the key takes. */
  readonly memoryBytes: number;
  /** An upper bound on the size of the reply that holds the whole key. */
  readonly replyBytes: number;
}

export interface FetchedKey extends Omit<KeyValue, "expiresMs"> {
  /** The key's remaining time to live when it was read; null if it never expires. */
  readonly ttlMs: number | null;
}

/** A key's reply to `PTTL`, and to the command that reads it whole. */
type KeyReplies = readonly [ttlMs: number, content: Uint8Array | Uint8Array[] | Error | null];

const GONE: LeftKey = { reason: null };
const TOO_LARGE: LeftKey = { reason: `the value has more than ${LIMITS.valueBytes} bytes (8 MiB)` };

/** Parses the URL of a Redis. @throws {CommandError} whose message never contains a part of the URL */
export function parseRedisUrl(text: string): RedisAddress {
  try {
    const { protocol, hostname, port, username, password, pathname, search, hash } = new URL(text);
    const isValid = /^rediss?:$/.test(protocol) && hostname !== "" && /^(\/\d{0,9})?$/.test(pathname);
    if (isValid && search + hash === "") {
      const login = username ? [username, password] : password ? [password] : [];
      return {
        host: hostname.replace(/^\[(.*)\]$/, "$1"),
        port: Number(port || 6379),
        isEncrypted: protocol === "rediss:",
        login: login.map(decodeURIComponent),
        database: pathname.length > 1 ? Number(pathname.slice(1)) : null,
      };
    }
  } catch {
    // The parser's own message would show the password.
  }
  const form = "redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE], or the same with rediss://";
  throw new CommandError(`--from: expected ${form}; percent-encode the user and the password`, EXIT.usage);
}

/** A Redis to import from. Its methods throw a {@link CommandError} if the import cannot continue. */
export class RedisSource implements Disposable {
  readonly #connection: SourceConnection;
  /** Set by {@link RedisSource.open}. */
  memory!: SourceMemory;
  #expiringTypes = new Set<string>();

  constructor(readonly address: RedisAddress) {
    this.#connection = new SourceConnection(address);
  }

  [Symbol.dispose](): void {
    this.#connection[Symbol.dispose]();
  }

  /** Connects and logs in. Returns the databases that have keys, or only the one that the address names. */
  async open(): Promise<SourceDatabase[]> {
    const { database: only } = this.address;
    const { name } = this.#connection;
    await this.#connection.open();
    const readInfo = async () => decodeUtf8(await this.#connection.send<Uint8Array>("info"));
    const info = await readInfo().catch(nullIfRefused(/^NOAUTH/));
    if (info === null) throw new CommandError(`${name} needs a password`, EXIT.connect);
    const unfit = findUnfitness(info);
    if (unfit !== null) throw new CommandError(`${name} ${unfit}; nothing was copied`);
    this.memory = new SourceMemory(info, readInfo, () => performance.now());
    if (only !== null) await this.#ask("select", only);
    return [...info.matchAll(/^db(\d+):keys=(\d+)(.*)/gm)].map(([, database, keys, rest]) => ({
      database: Number(database),
      keys: Number(keys),
      expiringTypes: findExpiringTypes(info, rest!),
    })).filter(({ database }) => only === null || database === only);
  }

  /**
   * Selects a database and lists its keys, possibly with duplicates. The other methods then read from this database.
   */
  async *keys({ database, expiringTypes }: SourceDatabase): AsyncGenerator<Uint8Array, void> {
    // Skip SELECT for database 0, because some providers reject the command. A new connection is already in database 0,
    // which is copied first.
    if (database > 0) await this.#ask("select", database);
    this.#expiringTypes = new Set(expiringTypes);
    for await (const keys of this.#scan(this.memory.usedBytes, "scan")) yield* keys;
  }

  /** Finds the type and the size of a key, without holding much of it in memory. */
  async measure(key: Uint8Array): Promise<MeasuredKey | LeftKey> {
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const reply = await this.#ask<Uint8Array>("type", key).catch(nullIfRefused(/^NOPERM(?!.* to run )/));
      if (reply === null) return { reason: "the Redis user may not read this key" };
      const type = decodeUtf8(reply);
      if (type === "none") return GONE;
      if (!Object.hasOwn(COMMANDS, type)) return { reason: `denamo does not support the type ${type}` };
      const measured = await this.#measureAs(key, type as MeasuredKey["type"]).catch(nullIfRetyped);
      if (measured !== null) return measured;
    }
    return RESTLESS;
  }

  /** Reads a key that {@link RedisSource.measure} has measured. */
  async fetch(key: Uint8Array, measured: MeasuredKey | LeftKey): Promise<FetchedKey | LeftKey> {
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      if ("reason" in measured) return measured;
      const fetched = await this.#fetchAs(key, measured).catch(nullIfRetyped);
      if (fetched !== null) return fetched;
      measured = await this.measure(key);
    }
    return RESTLESS;
  }

  async #measureAs(key: Uint8Array, type: MeasuredKey["type"]): Promise<MeasuredKey | LeftKey> {
    const count = await this.#ask<number>(COMMANDS[type].count, key);
    if (type === "string") {
      return count > LIMITS.valueBytes ? TOO_LARGE : { type, memoryBytes: count, replyBytes: count };
    }
    if (count * MIN_MEMBER_BYTES > LIMITS.valueBytes) return TOO_LARGE;
    const measured = (sizeBytes: number, expansion: number): MeasuredKey => ({
      type,
      memoryBytes: sizeBytes + count * OWN_OVERHEAD_BYTES,
      replyBytes: sizeBytes * expansion + count * REPLY_OVERHEAD_BYTES,
    });
    // Some hosting providers reject MEMORY USAGE.
    const usedBytes = await this.#ask<number | null>("memory", "usage", key, "samples", 0)
      .catch(nullIfRefused(/^/));
    // Skip a key that is far over the limit without scanning it, because even one chunk of it may be huge. The factor
    // of 4 allows for spare memory that Redis has allocated.
    if (usedBytes !== null && usedBytes > 4 * LIMITS.valueBytes + count * MAX_OVERHEAD_BYTES) {
      return TOO_LARGE;
    }
    const estimate = measured(usedBytes ?? this.memory.usedBytes, type === "list" ? MAX_LIST_COMPRESSION : 1);
    if (usedBytes !== null && usedBytes <= LIMITS.valueBytes) return estimate;
    let sizeBytes = 0;
    for await (const chunk of this.#chunks(key, type, count, estimate.replyBytes)) {
      // denamo stores a sorted set's score in 8 bytes, however many digits it has.
      chunk.forEach(({ length }, at) => sizeBytes += type === "zset" && at % 2 === 1 ? 8 : length);
      if (sizeBytes > 2 * LIMITS.valueBytes) return TOO_LARGE; // a scan may return members twice
    }
    return measured(sizeBytes, 1);
  }

  /** Returns null if the key must be read again, because it has changed meanwhile. */
  async #fetchAs(key: Uint8Array, measured: MeasuredKey): Promise<FetchedKey | LeftKey | null> {
    const { type } = measured;
    const replies = await this.#readInTransaction(key, measured).catch(nullIfFull) ??
      await this.#readWithoutTransaction(key, measured);
    if (replies === null) return null;
    const [ttlMs, reply] = replies;
    if (reply instanceof Error) throw this.#connection.refusal(COMMANDS[type].read[0], reply);
    const isEmpty = Array.isArray(reply) && reply.length === 0;
    if (reply === null || isEmpty) return GONE;
    const held = type === "string"
      ? { value: reply as Uint8Array }
      : encodeReply(type, reply as Uint8Array[]);
    if (held.value.length > LIMITS.valueBytes) return TOO_LARGE;
    const fetched = { ...held, ttlMs: ttlMs === -1 ? null : ttlMs };
    if (!this.#mayExpireInParts(type)) return fetched;
    const members = reply as Uint8Array[];
    const names = type === "hash" ? pairsOf(members).map(([field]) => field) : members;
    for await (const ttls of this.#memberTtls(key, type, names)) {
      if (ttls.some((ttlMs) => ttlMs >= 0)) {
        const { noun } = MEMBER_TTLS[type];
        return { reason: `${noun} has its own time to live, which denamo supports only for whole keys` };
      }
      // The member may have expired since it was read, and must not become permanent.
      if (ttls.includes(MISSING)) return null;
    }
    return fetched;
  }

  #readInTransaction(key: Uint8Array, { type, replyBytes }: MeasuredKey): Promise<KeyReplies> {
    const [command, ...rest] = COMMANDS[type].read;
    return this.memory.fit(replyBytes, async () => {
      const replies = [
        this.#connection.send("multi"),
        this.#connection.send("pttl", key),
        this.#connection.send(command, key, ...rest),
        this.#connection.send<KeyReplies>("exec"),
      ] as const;
      await Promise.allSettled(replies); // the request is in flight until its last reply, also after an error
      return (await Promise.all(replies))[3];
    });
  }

  /**
   * Reads a key from a Redis that is above `maxmemory`, where some versions reject even reads inside `MULTI`. The value
   * and the time to live belong together if the expiry is the same before and after the read. Returns null otherwise.
   */
  async #readWithoutTransaction(
    key: Uint8Array,
    { type, replyBytes }: MeasuredKey,
  ): Promise<KeyReplies | null> {
    const [command, ...rest] = COMMANDS[type].read;
    const startedAt = performance.now();
    const [beforeMs, content] = await this.memory.fit(replyBytes, () =>
      Promise.all([
        this.#connection.send<number>("pttl", key),
        this.#connection.send<KeyReplies[1]>(command, key, ...rest),
      ]));
    const afterMs = await this.#ask<number>("pttl", key);
    if (beforeMs < 0 || afterMs < 0) return beforeMs === -1 && afterMs === -1 ? [-1, content] : null;
    const maxDropMs = performance.now() - startedAt + TTL_MARGIN_MS;
    return afterMs <= beforeMs && beforeMs - afterMs <= maxDropMs ? [afterMs, content] : null;
  }

  #mayExpireInParts(type: string): type is ExpiringType {
    return this.#expiringTypes.has(type);
  }

  /** Reads the times to live of a key's members, in chunks. Yields nothing if the source lacks the command for that. */
  async *#memberTtls(
    key: Uint8Array,
    type: ExpiringType,
    names: readonly Uint8Array[],
  ): AsyncGenerator<number[], void> {
    const { command, keyword } = MEMBER_TTLS[type];
    // Here the request is the large part. Redis holds it twice: as it was received, and as arguments.
    const nameBytes = 2 * names.reduce((max, { length }) => Math.max(max, length), 0) + MAX_OVERHEAD_BYTES;
    for (let at = 0; at < names.length;) {
      const fitting = Math.floor(this.memory.budgetBytes / nameBytes);
      const chunk = names.slice(at, at + Math.max(1, Math.min(CHUNK_MEMBERS, fitting)));
      const words = [key, keyword, chunk.length, ...chunk];
      const ttls = await this.#askLarge<number[]>(chunk.length * nameBytes, command, ...words)
        .catch(nullIfUnknown);
      if (ttls === null) {
        this.#expiringTypes.delete(type);
        return;
      }
      yield ttls;
      at += chunk.length;
    }
  }

  async *#chunks(
    key: Uint8Array,
    type: CollectionType,
    count: number,
    replyBytes: number,
  ): AsyncGenerator<Uint8Array[], void> {
    if (type !== "list") return yield* this.#scan(replyBytes, COMMANDS[type].scan, key);
    for (let at = 0; at < count; at += CHUNK_MEMBERS) {
      yield await this.#askLarge<Uint8Array[]>(replyBytes, "lrange", key, at, at + CHUNK_MEMBERS - 1);
    }
  }

  async *#scan(
    replyBytes: number,
    command: string,
    ...key: Uint8Array[]
  ): AsyncGenerator<Uint8Array[], void> {
    let cursor = "0";
    do {
      const words = [...key, cursor, "count", CHUNK_MEMBERS];
      const [next, chunk] = await this.#askLarge<[Uint8Array, Uint8Array[]]>(replyBytes, command, ...words);
      yield chunk;
      cursor = decodeUtf8(next);
    } while (cursor !== "0");
  }

  /** Sends a command whose reply is a number or a word. */
  #ask<T>(command: string, ...words: RedisWord[]): Promise<T> {
    return this.#askLarge(0, command, ...words);
  }

  #askLarge<T>(replyBytes: number, command: string, ...words: RedisWord[]): Promise<T> {
    return this.memory.fit(replyBytes, () => this.#connection.send<T>(command, ...words));
  }
}

const RESTLESS: LeftKey = {
  reason: "the key kept changing its type, its expiry or its members in Redis while it was being read",
};

const nullIfRetyped = nullIfRefused(/^WRONGTYPE/);
const nullIfFull = nullIfRefused(/^(EXECABORT .*)?OOM /);
const nullIfUnknown = nullIfRefused(/^ERR unknown command/);

/**
 * Returns the types whose members may expire in a database. `counts` is the database's line in `info`. It counts the
 * keys with such members, but may include only hashes, so sets are always checked from Redis 8.12 on.
 */
function findExpiringTypes(info: string, counts: string): ExpiringType[] {
  if (/(subexpiry|keys_with_volatile_items)=[1-9]/.test(counts)) return ["hash", "set"];
  const [, major = 0, minor = 0] = /^redis_version:(\d+)\.(\d+)/m.exec(info)?.map(Number) ?? [];
  return major > 8 || (major === 8 && minor >= 12) ? ["set"] : [];
}

/** Checks a server's reply to INFO. Returns why the server may not hold all current keys, or null if it does. */
export function findUnfitness(info: string): string | null {
  if (/^denamo_version:/m.test(info)) {
    return "is a denamo node, whose Redis port hides locks and siblings: copy its keys with denamo export";
  }
  if (/^cluster_enabled:1/m.test(info)) {
    return "is a node of a Redis Cluster, and has only a part of the keys";
  }
  if (/^(redis|server)_mode:sentinel/m.test(info)) {
    return "is a Sentinel, and has no keys: import from its master";
  }
  if (/^(loading:1|master_sync_in_progress:1|master_link_down_since_seconds:-1)/m.test(info)) {
    return "has not loaded its data yet";
  }
  if (/^master_link_status:down/m.test(info)) {
    return "is a replica that has lost its master, so its data may be stale: import from the master, " +
      "or accept this data with REPLICAOF NO ONE";
  }
  return /^# Keyspace/mi.test(info) ? null : "does not list its databases in INFO";
}

function encodeReply(type: CollectionType, reply: readonly Uint8Array[]) {
  if (type === "hash") return encodeCollection({ type, members: pairsOf(reply) });
  if (type !== "zset") return encodeCollection({ type, members: reply });
  const scoreOf = (text: Uint8Array) => Number(decodeUtf8(text).replace("inf", "Infinity"));
  const members = pairsOf(reply).map(([member, score]) => ({ member, score: scoreOf(score) }));
  return encodeCollection({ type, members });
}

function pairsOf(flat: readonly Uint8Array[]): (readonly [Uint8Array, Uint8Array])[] {
  return Array.from({ length: flat.length / 2 }, (_, at) => [flat[2 * at]!, flat[2 * at + 1]!]);
}
