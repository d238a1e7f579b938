/**
 * Runs the commands between MULTI and EXEC.
 *
 * Consecutive commands of one key are one atomic step, so a transaction on one key is atomic. A command without keys,
 * such as PUBLISH, does not divide a step: it runs after the step, and only if the step has run.
 *
 * The steps of a transaction over several keys run one after the other, and other clients may see a part of them. If a
 * step fails as a whole, no later step runs. So a later command never takes effect without an earlier one, or before
 * it.
 */

import { word } from "../../actors/datatypes/arguments.ts";
import { NULL_ARRAY, type RedisReply, ReplyError } from "../../actors/datatypes/reply.ts";
import { equalBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { CommandCall } from "./command_table.ts";
import { parseDatabase } from "./connection_commands.ts";
import { checkCall, runOnKey, stepKeyOf } from "./data_commands.ts";
import { replyBytesOf } from "./gather.ts";
import { KEYSPACE } from "./keyspace_commands.ts";
import type { Session } from "./session.ts";
import { distinct, RequestFailed, type WatchedVersion } from "./store.ts";

/**
 * How long the WATCH of an absent key lasts. If the key is written and deleted meanwhile, only its tombstone shows
 * that, and a tombstone stays longer than this (`actors/repair/collector.ts`). A later EXEC answers as if the key had
 * changed.
 */
export const ABSENT_WATCH_MS = LIMITS.deadlineMs;

const NOT_RUN = new ReplyError("ERR not run, because an earlier command of the transaction has failed");

/** A key in one of the databases. */
interface DatabaseKey {
  readonly key: Uint8Array;
  readonly database: number;
}

/** The key that a connection watches. */
export interface WatchedKey extends DatabaseKey {
  /** What the read of WATCH has found, and when it began, on the monotonic clock. Null until the read has succeeded. */
  seen: { readonly version: WatchedVersion; readonly atMs: number } | null;
  /** Why the next EXEC must fail. A library may hide the error of WATCH, and then nothing would guard its commands. */
  refusal: string | null;
}

/** One step with the commands without keys that stand around it, or else one command that uses several keys. */
interface TransactionPart {
  /** The key of the step; null if the part has no step. */
  place: DatabaseKey | null;
  readonly calls: CommandCall[];
}

export class Transaction {
  readonly #client: Session;
  readonly #watched: WatchedKey | null;
  readonly #calls: CommandCall[] = [];
  /** The size of the queued commands. */
  sizeBytes = 0;
  /** Whether a command of the transaction was refused. EXEC then runs none of its commands. */
  isBroken = false;

  constructor(client: Session) {
    this.#client = client;
    this.#watched = client.watched;
  }

  /** Queues a command for EXEC, and returns the reply to it. */
  add(call: CommandCall, sizeBytes: number): RedisReply {
    try {
      this.sizeBytes += sizeBytes;
      if (this.sizeBytes > LIMITS.requestBytesPerConnection) {
        throw new ReplyError(`ERR a transaction may have at most ${LIMITS.requestBytesPerConnection} bytes`);
      }
      if (call.command.notInTransaction !== undefined) {
        const name = word(call.words[0]).toUpperCase();
        throw new ReplyError(`ERR ${name} is not supported inside MULTI: ${call.command.notInTransaction}`);
      }
      checkCall(this.#client, call.command, call.words);
    } catch (error) {
      if (!(error instanceof ReplyError)) throw error;
      this.isBroken = true;
      return error;
    }
    this.#calls.push(call);
    return "QUEUED";
  }

  /** The keys whose turns EXEC takes. Null if EXEC must run alone, because a command has no keys or runs alone. */
  keys(): readonly Uint8Array[] | null {
    if (this.#calls.some(({ command, keys }) => keys.length === 0 || command.runsAlone)) return null;
    return distinct(
      [...this.#calls, { keys: this.#watched ? [this.#watched.key] : [] }].flatMap(({ keys }) => keys),
    );
  }

  /** Runs the commands after the earlier commands of their keys, and returns the reply to EXEC. */
  execute(): Promise<RedisReply> {
    if (this.isBroken) throw new ReplyError("EXECABORT Transaction discarded because of previous errors.");
    return Promise.resolve(this.#client.inTurn(this.keys() ?? [], () => this.#run()));
  }

  async #run(): Promise<RedisReply> {
    const parts = divide(this.#calls, this.#client.database);
    if (this.#watched !== null) return await this.#runWatched(parts, this.#watched);
    const replies: RedisReply[] = [];
    let sizeBytes = 0;
    for (const part of parts) {
      try {
        for (const reply of (await this.#runPart(part))!) {
          replies.push(reply);
          sizeBytes += replyBytesOf(reply);
        }
      } catch (error) {
        const earlier = this.#calls.slice(0, replies.length);
        const hasOnlyRead = earlier.every(({ command, keys }) => keys.length > 0 && !command.isWrite);
        if (hasOnlyRead || !(error instanceof RequestFailed)) throw error;
        const shown = afterEffects(error);
        for (const { keys } of part.calls) replies.push(keys.length > 0 || !part.place ? shown : NOT_RUN);
        break;
      }
      if (sizeBytes > LIMITS.messageBytes && replies.length < this.#calls.length) {
        replies.push(
          new ReplyError(`ERR not run, because the replies have more than ${LIMITS.messageBytes} bytes`),
        );
        break;
      }
    }
    return this.#calls.map((_, index) => index < replies.length ? replies[index]! : NOT_RUN);
  }

  async #runWatched(parts: readonly TransactionPart[], watched: WatchedKey): Promise<RedisReply> {
    const abort = (reason: string) => new ReplyError(`EXECABORT Transaction discarded because ${reason}`);
    if (watched.refusal !== null) throw abort(watched.refusal);
    const isForeign = ({ place, calls }: TransactionPart) =>
      place === null ? !calls.every(isKeyless) : !isSameKey(place, watched);
    if (parts.some(isForeign)) throw abort("after WATCH, its commands may use only the watched key");
    const { version, atMs } = watched.seen!;
    if (!version.exists && this.#client.server.environment.clock.now() - atMs > ABSENT_WATCH_MS) {
      return NULL_ARRAY;
    }
    return await this.#runPart({ place: watched, calls: this.#calls }, version) ?? NULL_ARRAY;
  }

  /**
   * Returns the replies to the commands of a part; null if the key has changed since `watched`.
   *
   * @throws {RequestFailed} if the part has failed as a whole
   */
  async #runPart({ place, calls }: TransactionPart, watched?: WatchedVersion): Promise<RedisReply[] | null> {
    const client = this.#client;
    // A single command keeps its own way, for example that of GET.
    if (calls.length === 1 && watched === undefined) {
      return [await replyOf(() => runSingly(client, calls[0]!))];
    }
    const replies = new Array<RedisReply | undefined>(calls.length);
    const step = new Map<number, readonly Uint8Array[]>();
    for (const [index, call] of calls.entries()) {
      const { command, words, keys } = call;
      // An EVALSHA of the step may need the script that SCRIPT LOAD brings.
      if (word(words[0]) === "script") replies[index] = await replyOf(() => runSingly(client, call));
      else if (keys.length > 0) {
        const data = command.toData ? await replyOf(() => command.toData!(client, words)) : words;
        if (data instanceof ReplyError) replies[index] = data;
        else step.set(index, data);
      }
    }
    if (place !== null) {
      const options = { database: place.database, ...(watched && { watched }) };
      const answers = await runOnKey(client, place.key, [...step.values()], options);
      if (answers === null) return null;
      [...step.keys()].forEach((index, at) => replies[index] = answers[at]!);
    }
    for (const [index, call] of calls.entries()) {
      if (replies[index] !== undefined) continue;
      replies[index] = await replyOf(() => runSingly(client, call)).catch((error) => {
        if (!(error instanceof RequestFailed)) throw error;
        return afterEffects(error);
      });
    }
    return replies as RedisReply[];
  }
}

/** Runs a command that is no part of a step. */
function runSingly(client: Session, { command, parameters }: CommandCall): RedisReply | Promise<RedisReply> {
  return command.run(client, parameters);
}

/** Turns the error of a command into its reply. @throws {RequestFailed} if the cluster has failed */
async function replyOf<T>(run: () => T | Promise<T>): Promise<T | ReplyError> {
  try {
    return await run();
  } catch (error) {
    if (error instanceof ReplyError && !(error instanceof RequestFailed)) return error;
    throw error;
  }
}

/**
 * After CLUSTERDOWN or TRYAGAIN a Cluster client repeats the whole transaction, also the part that has taken effect.
 */
function afterEffects(error: RequestFailed): RequestFailed {
  return /^(CLUSTERDOWN|TRYAGAIN) /.test(error.message) ? new RequestFailed(error.failure, true) : error;
}

/** Whether a command uses no key at all. Commands such as DBSIZE name no key, but use all. */
function isKeyless({ words, keys }: CommandCall): boolean {
  return keys.length === 0 && !Object.hasOwn(KEYSPACE, word(words[0]));
}

function isSameKey(a: DatabaseKey, b: DatabaseKey): boolean {
  return a.database === b.database && equalBytes(a.key, b.key);
}

/** Divides the commands of a transaction into parts, in their order. `database` is that of the first command. */
function divide(calls: readonly CommandCall[], database: number): TransactionPart[] {
  const parts: TransactionPart[] = [];
  let open: TransactionPart | null = null;
  for (const call of calls) {
    const key = stepKeyOf(call);
    if (key === null && !isKeyless(call)) {
      parts.push({ place: null, calls: [call] });
      open = null;
      continue;
    }
    const place = key && { key, database };
    if (open === null || place && open.place && !isSameKey(place, open.place)) {
      parts.push(open = { place, calls: [] });
    }
    open.place ??= place;
    open.calls.push(call);
    database = databaseAfter(call, database);
  }
  return parts;
}

function databaseAfter({ words }: CommandCall, database: number): number {
  try {
    return word(words[0]) === "select" ? parseDatabase(words[1]!) : database;
  } catch (error) {
    if (error instanceof ReplyError) return database;
    throw error;
  }
}
