/**
 * Reads the keys of a running Redis, for `denamo import --from`. No other command loads this module and ioredis.
 *
 * The problem: a key may be far larger than denamo's value size limit, and than the memory of this process. Reading it
 * in chunks would bound the memory, but if the key changed meanwhile, the chunks would add up to a value that never
 * existed.
 *
 * So a key is first measured, in chunks if it may be too large. If it fits, one `MULTI` reads it whole with its time to
 * live. The copy of each key is thus a state that the key has had. No write command is ever sent to the source.
 */

import { Redis } from "ioredis";
import type { CollectionType } from "../../storage/collections/key_value.ts";
import type { KeyValue } from "../../actors/dynamo/object/key_value.ts";
import { encodeCollection } from "../../storage/collections/readable.ts";
import { formatAddress } from "../../storage/env/address.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { CommandError, EXIT, reasonOf } from "./command.ts";
import { TlsConnector } from "./redis_tls_connector.ts";

/** The import fails if the source sends nothing for this long while a command waits. */
const SILENT_MS = 60_000;
/** The number of keys or members that one command asks for. */
const CHUNK_MEMBERS = 500;
/** How many times to try a key whose type changes while it is being read. After that, the key is not copied. */
const ATTEMPTS = 5;
/** The minimum number of bytes that one collection member occupies in a denamo value. */
const MIN_MEMBER_BYTES = 4;
/** An upper bound on the memory that Redis uses per collection member, in addition to the member's own bytes. */
const MAX_OVERHEAD_BYTES = 256;
/** The approximate memory that this process uses per collection member, in addition to the member's own bytes. */
const OWN_OVERHEAD_BYTES = 128;

/** The Redis commands for each key type: to count a key's bytes or members, to read it whole, and to read a chunk. */
const COMMANDS = {
  string: { count: "strlen", read: ["get"], scan: null },
  hash: { count: "hlen", read: ["hgetall"], scan: "hscan" },
  set: { count: "scard", read: ["smembers"], scan: "sscan" },
  zset: { count: "zcard", read: ["zrange", 0, -1, "withscores"], scan: "zscan" },
  list: { count: "llen", read: ["lrange", 0, -1], scan: null },
} as const;

export interface RedisAddress {
  readonly host: string;
  readonly port: number;
  readonly isEncrypted: boolean;
  /** The arguments of AUTH; empty if the URL has no user and no password. */
  readonly login: readonly string[];
  /** The only database to copy; null for all. */
  readonly database: number | null;
}

export interface SourceDatabase {
  readonly database: number;
  /** The number of keys in the database when the import began. */
  readonly keys: number;
  /** Whether any hash field in the database has its own time to live, which Redis supports since version 7.4. */
  readonly hasExpiringFields: boolean;
}

/** Why a key is not copied. A null `reason` means that the key no longer exists. */
export interface LeftKey {
  readonly reason: string | null;
}

export interface MeasuredKey {
  readonly type: CollectionType | "string";
  /** An estimate of the memory that reading the key takes. */
  readonly memoryBytes: number;
}

export interface FetchedKey extends Omit<KeyValue, "expiresMs"> {
  /** The key's remaining time to live when it was read; null if it never expires. */
  readonly ttlMs: number | null;
}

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

/** An error reply of the source. Unlike a lost connection, it may concern only one key. */
class SourceRefusal extends CommandError {
  constructor(message: string, readonly reply: string) {
    super(message);
  }
}

/** One connection to a Redis. Its methods throw a {@link CommandError} if the import cannot continue. */
export class RedisSource implements Disposable {
  readonly #redis: Redis;
  readonly #name: string;
  /** Why the connection was closed. It is kept here because the errors of the failed commands do not include it. */
  #problem: string | null = null;
  #hasExpiringFields = false;

  constructor(readonly address: RedisAddress) {
    const { host, port, isEncrypted } = address;
    this.#name = `the Redis at ${formatAddress(address)}`;
    this.#redis = new Redis({
      host,
      port,
      ...(isEncrypted && { Connector: TlsConnector }),
      protocol: 2,
      lazyConnect: true,
      enableReadyCheck: false,
      disableClientInfo: true,
      socketTimeout: SILENT_MS,
      // Never reconnect: a SCAN cursor is invalid after Redis restarts, so resuming the scan could miss keys.
      retryStrategy: null,
    });
    this.#redis.on("error", (error) => this.#problem ??= reasonOf(error));
  }

  [Symbol.dispose](): void {
    if (this.#redis.status !== "end") this.#redis.disconnect();
  }

  /** Connects and logs in. Returns the databases that have keys, or only the one that the address names. */
  async open(): Promise<SourceDatabase[]> {
    const { login, database: only } = this.address;
    await this.#redis.connect().catch((error) => {
      throw new CommandError(`cannot reach ${this.#name}: ${this.#problem ?? reasonOf(error)}`, EXIT.connect);
    });
    // Never show the reply to AUTH: Redis echoes the arguments of an unknown command, which would reveal the password.
    if (login.length > 0 && await this.#ask("auth", ...login).catch(nullIfRefused(/^/)) === null) {
      throw new CommandError(`${this.#name} rejected the user name or password`, EXIT.connect);
    }
    const reply = await this.#ask<Uint8Array>("info").catch(nullIfRefused(/^NOAUTH/));
    if (reply === null) throw new CommandError(`${this.#name} needs a password`, EXIT.connect);
    const info = decodeUtf8(reply);
    const unfit = findUnfitness(info);
    if (unfit !== null) throw new CommandError(`${this.#name} ${unfit}; nothing was copied`);
    if (only !== null) await this.#ask("select", only);
    return [...info.matchAll(/^db(\d+):keys=(\d+)(.*)/gm)].map(([, database, keys, rest]) => ({
      database: Number(database),
      keys: Number(keys),
      hasExpiringFields: /(subexpiry|keys_with_volatile_items)=[1-9]/.test(rest!),
    })).filter(({ database }) => only === null || database === only);
  }

  /**
   * Selects a database and lists its keys, possibly with duplicates. The other methods then read from this database.
   */
  async *keys({ database, hasExpiringFields }: SourceDatabase): AsyncGenerator<Uint8Array, void> {
    // Skip SELECT for database 0, because some providers reject the command. A new connection is already in database 0,
    // which is copied first.
    if (database > 0) await this.#ask("select", database);
    this.#hasExpiringFields = hasExpiringFields;
    for await (const keys of this.#scan("scan")) yield* keys;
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
      const fetched = await this.#fetchAs(key, measured.type).catch(nullIfRetyped);
      if (fetched !== null) return fetched;
      measured = await this.measure(key);
    }
    return RESTLESS;
  }

  async #measureAs(key: Uint8Array, type: MeasuredKey["type"]): Promise<MeasuredKey | LeftKey> {
    const count = await this.#ask<number>(COMMANDS[type].count, key);
    if (type === "string") return count > LIMITS.valueBytes ? TOO_LARGE : { type, memoryBytes: count };
    if (count * MIN_MEMBER_BYTES > LIMITS.valueBytes) return TOO_LARGE;
    // Some hosting providers reject MEMORY USAGE.
    let sizeBytes = await this.#ask<number | null>("memory", "usage", key, "samples", 0)
      .catch(nullIfRefused(/^/));
    // Skip a key that is far over the limit without scanning it, because even one chunk of it may be huge. The factor
    // of 4 allows for spare memory that Redis has allocated.
    if (sizeBytes !== null && sizeBytes > 4 * LIMITS.valueBytes + count * MAX_OVERHEAD_BYTES) {
      return TOO_LARGE;
    }
    if (sizeBytes === null || sizeBytes > LIMITS.valueBytes) {
      sizeBytes = 0;
      for await (const chunk of this.#chunks(key, type, count)) {
        // denamo stores a sorted set's score in 8 bytes, however many digits it has.
        chunk.forEach(({ length }, at) => sizeBytes! += type === "zset" && at % 2 === 1 ? 8 : length);
        if (sizeBytes > 2 * LIMITS.valueBytes) return TOO_LARGE; // a scan may return members twice
      }
    }
    return { type, memoryBytes: sizeBytes + count * OWN_OVERHEAD_BYTES };
  }

  async #fetchAs(key: Uint8Array, type: MeasuredKey["type"]): Promise<FetchedKey | LeftKey> {
    const [command, ...rest] = COMMANDS[type].read;
    const [, , , [ttlMs, reply]] = await Promise.all([
      this.#ask("multi"),
      this.#ask("pttl", key),
      this.#ask(command, key, ...rest),
      this.#ask<[number, Uint8Array | Uint8Array[] | Error | null]>("exec"),
    ]);
    if (reply instanceof Error) throw this.#refusal(command, reply);
    const isEmpty = Array.isArray(reply) && reply.length === 0;
    if (reply === null || isEmpty) return GONE;
    const held = type === "string"
      ? { value: reply as Uint8Array }
      : encodeReply(type, reply as Uint8Array[]);
    if (held.value.length > LIMITS.valueBytes) return TOO_LARGE;
    if (
      type === "hash" && this.#hasExpiringFields && await this.#expiresInParts(key, reply as Uint8Array[])
    ) {
      return { reason: "a hash field has its own time to live, which denamo supports only for whole keys" };
    }
    return { ...held, ttlMs: ttlMs === -1 ? null : ttlMs };
  }

  /** Whether any field of a hash has its own time to live. `reply` is the hash's HGETALL reply. */
  async #expiresInParts(key: Uint8Array, reply: readonly Uint8Array[]): Promise<boolean> {
    for (let at = 0; at < reply.length; at += 2 * CHUNK_MEMBERS) {
      const fields = pairsOf(reply.slice(at, at + 2 * CHUNK_MEMBERS)).map(([field]) => field);
      const ttls = await this.#ask<number[]>("hpttl", key, "fields", fields.length, ...fields);
      if (ttls.some((ttlMs) => ttlMs >= 0)) return true;
    }
    return false;
  }

  async *#chunks(key: Uint8Array, type: CollectionType, count: number): AsyncGenerator<Uint8Array[], void> {
    if (type !== "list") return yield* this.#scan(COMMANDS[type].scan, key);
    for (let at = 0; at < count; at += CHUNK_MEMBERS) {
      yield await this.#ask<Uint8Array[]>("lrange", key, at, at + CHUNK_MEMBERS - 1);
    }
  }

  async *#scan(command: string, ...key: Uint8Array[]): AsyncGenerator<Uint8Array[], void> {
    let cursor = "0";
    do {
      const [next, chunk] = await this.#ask<[Uint8Array, Uint8Array[]]>(
        command,
        ...key,
        cursor,
        "count",
        CHUNK_MEMBERS,
      );
      yield chunk;
      cursor = decodeUtf8(next);
    } while (cursor !== "0");
  }

  /**
   * Sends a command immediately, so that the commands of one `MULTI` stay together. Keys must be passed as the
   * `Buffer`s that an earlier reply returned.
   */
  async #ask<T>(command: string, ...words: (string | number | Uint8Array)[]): Promise<T> {
    try {
      return await this.#redis.callBuffer(command, words as string[]) as T;
    } catch (error) {
      if (error instanceof Error && error.name === "ReplyError") throw this.#refusal(command, error);
      throw new CommandError(
        `lost the connection to ${this.#name}: ${this.#problem ?? "it closed the connection"}`,
        EXIT.connect,
      );
    }
  }

  #refusal(command: string, { message }: Error): SourceRefusal {
    return new SourceRefusal(`${this.#name} refuses ${command.toUpperCase()}: ${message}`, message);
  }
}

const RESTLESS: LeftKey = { reason: "the key kept changing its type in Redis while it was being read" };

/** Returns a handler that turns an error reply into null if it matches, and throws every other error. */
function nullIfRefused(reply: RegExp): (error: unknown) => null {
  return (error) => {
    if (error instanceof SourceRefusal && reply.test(error.reply)) return null;
    throw error;
  };
}

const nullIfRetyped = nullIfRefused(/^WRONGTYPE/);

/** Checks a server's reply to INFO. Returns why the server may not hold all current keys, or null if it does. */
export function findUnfitness(info: string): string | null {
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
