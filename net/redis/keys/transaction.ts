/**
 * Collects the commands between MULTI and EXEC, and checks them. `transaction_execution.ts` runs them.
 *
 * All commands on the same key run as one atomic step (`transaction_plan.ts`), so a transaction on one key is atomic.
 * Most commands without keys, such as PUBLISH, run after the steps, and only if the steps have run.
 *
 * With several keys, other clients may see the state between two steps. So EXEC refuses such a transaction, unless it
 * is a batch (`batch.ts`) or `resp.splitTransactions` is set. If a step fails as a whole, no further step begins.
 */

import { type Arguments, word } from "../datatypes/arguments.ts";
import { NULL_ARRAY, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { decodeLatin1, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { Slab } from "../../../storage/util/slab.ts";
import { isBatch, type KeyUse, keyUseOf } from "./batch.ts";
import { SMALL_ARGUMENT_BYTES } from "../protocol/command_reader.ts";
import { checkCall } from "./data_commands.ts";
import { MAX_KEYS } from "../client/gather.ts";
import { hashTagOf } from "../../../actors/dynamo/ring/slots.ts";
import type { ControlClient } from "../client/control_client.ts";
import { settle } from "./store.ts";
import { Execution } from "./transaction_execution.ts";
import { type PlanPart, planTransaction } from "./transaction_plan.ts";
import type { CommandCall } from "../client/resp_command.ts";
import type { WatchedKey } from "../client/watched_key.ts";

/**
 * How long a WATCH on a nonexistent key stays valid. After this time, EXEC answers as if the key had changed. If the
 * key is written and deleted in the meantime, only its tombstone reveals that, and tombstones are kept longer than this
 * (`actors/repair/tombstone_collector.ts`).
 */
export const ABSENT_WATCH_MS = LIMITS.deadlineMs;

/** The maximum number of command names in the label that identifies a transaction in the metrics. */
const MAX_NAMES = 6;

const SAME_TAG =
  "ERR a transaction that writes several keys of one {tag} is not supported: transactions are atomic for only one " +
  "key. If you only need the writes in order, use a pipeline without MULTI (in redis-py: transaction=False)";

/** This is the reply to EXEC, because some clients do not show the error of a command that was queued. */
const NOT_A_BATCH =
  "EXECABORT Transaction discarded because it uses several keys, and transactions are atomic for only one key. " +
  "If you do not need atomicity, use a pipeline without MULTI (in redis-py: transaction=False), or set " +
  "resp.splitTransactions on every node to run such transactions key by key";

export class Transaction {
  readonly #client: ControlClient;
  readonly #watched: WatchedKey | null;
  readonly #calls: CommandCall[] = [];
  readonly #slab = new Slab(LIMITS.idleBufferBytes, SMALL_ARGUMENT_BYTES);
  /** Maps each hash tag to the one key with that tag that the transaction writes. */
  readonly #written = new Map<string, Uint8Array>();
  readonly #keyUses = new Set<KeyUse>();
  /** The size of the queued commands. */
  sizeBytes = 0;
  wordCount = 0;
  /** Whether a command of the transaction was refused. EXEC then runs none of its commands. */
  isBroken = false;
  /**
   * The MOVED error for the transaction's first command with keys, or null if this node serves that command. Undefined
   * until such a command arrives.
   */
  #moved: ReplyError | null | undefined;

  constructor(client: ControlClient) {
    this.#client = client;
    this.#watched = client.watched;
  }

  get calls(): readonly CommandCall[] {
    return this.#calls;
  }

  /**
   * Copies a command's small arguments before it is queued. As views into the parser's shared buffers, they would keep
   * other commands in memory.
   */
  copyOf(words: Arguments): Arguments {
    return words.map((bytes) => {
      if (bytes.length > SMALL_ARGUMENT_BYTES) return bytes;
      const copy = this.#slab.take(bytes.length);
      copy.set(bytes);
      return copy;
    });
  }

  /**
   * Given the MOVED error that a command would get on its own, returns the one for the transaction. A transaction is
   * redirected as a whole, according to its first command with keys.
   */
  redirect(moved: ReplyError | null): ReplyError | null {
    if (this.#moved === undefined) this.#moved = moved;
    this.isBroken ||= this.#moved !== null;
    return this.#moved;
  }

  /** Queues a command for EXEC, and returns the reply to it. */
  add(call: CommandCall, sizeBytes: number): RedisReply {
    try {
      if (this.sizeBytes + sizeBytes > LIMITS.commandBytes) {
        throw new ReplyError(`ERR a transaction may have at most ${LIMITS.commandBytes} bytes`);
      }
      if (call.command.notInTransaction !== undefined) {
        const name = word(call.words[0]).toUpperCase();
        throw new ReplyError(`ERR ${name} is not supported inside MULTI: ${call.command.notInTransaction}`);
      }
      // Refuse writes to several keys with the same hash tag. Applications use a common tag so that Redis Cluster
      // isolates the transaction, and denamo cannot provide that isolation across keys.
      for (const key of checkCall(this.#client, call.command, call.words)) {
        const tag = decodeLatin1(hashTagOf(key));
        if (!equalBytes(this.#written.get(tag) ?? key, key)) throw new ReplyError(SAME_TAG);
        if (!this.isBroken) this.#written.set(tag, key);
      }
    } catch (error) {
      if (!(error instanceof ReplyError)) throw error;
      this.isBroken = true;
      return error;
    }
    if (this.isBroken) return "QUEUED";
    this.sizeBytes += sizeBytes;
    this.wordCount += call.words.length;
    this.#calls.push(call);
    const use = keyUseOf(call);
    if (use !== null) this.#keyUses.add(use);
    return "QUEUED";
  }

  /**
   * The keys whose earlier commands EXEC must wait for. Null if EXEC must run with no other command in flight, because
   * one of its commands has no keys or must itself run alone.
   */
  keys(): readonly Uint8Array[] | null {
    if (this.#calls.some(({ command, keys }) => keys.length === 0 || command.runsAlone)) return null;
    const keys = new Map<string, Uint8Array>();
    for (const key of this.#calls.values().flatMap(({ keys }) => keys)) {
      keys.set(decodeLatin1(key), key);
      if (keys.size === MAX_KEYS) break; // this many keys already fill the pipeline
    }
    if (this.#watched !== null) keys.set(decodeLatin1(this.#watched.key), this.#watched.key);
    return [...keys.values()];
  }

  /** Runs the transaction once earlier commands on its keys have completed, and returns the reply to EXEC. */
  execute(): Promise<RedisReply> {
    if (this.isBroken) throw new ReplyError("EXECABORT Transaction discarded because of previous errors.");
    return Promise.resolve(this.#client.runner.inKeyOrder(this.keys() ?? [], () => this.#run()));
  }

  async #run(): Promise<RedisReply> {
    const [client, calls, watched] = [this.#client, this.#calls, this.#watched];
    const parts = await planTransaction(client, calls);
    if (watched === null) {
      if (usesSeveralKeys(parts)) this.#checkSeveralKeys();
      return await new Execution(client, parts).run();
    }
    const abort = (reason: string) => new ReplyError(`EXECABORT Transaction discarded because ${reason}`);
    if (watched.refusal !== null) throw abort(watched.refusal);
    const { key, database } = watched;
    const [step = { key, database, fragments: [] }, ...others] = parts[0]!.rounds.flat();
    if (parts.length > 1 || others.length > 0 || step.database !== database || !equalBytes(step.key, key)) {
      throw abort("after WATCH, its commands may use only the watched key");
    }
    const { version, atMs } = watched.seen!;
    if (!version.exists && client.server.environment.clock.now() - atMs > ABSENT_WATCH_MS) {
      if (calls.some(({ command, keys }) => command.isWrite && keys.length > 0)) {
        await settle(client, key, database);
      }
      return NULL_ARRAY;
    }
    return await new Execution(client, [{ calls, rounds: [[step]] }], version).run();
  }

  /** Counts a transaction over several keys for `status`. @throws {ReplyError} if it may not run without isolation */
  #checkSeveralKeys(): void {
    const { metrics: { incompatibilities }, splitsTransactions } = this.#client.server.options;
    const names = namesOf(this.#calls);
    if (!splitsTransactions && !isBatch(this.#keyUses)) {
      incompatibilities.add("several-keys", `MULTI ${names}`);
      throw new ReplyError(NOT_A_BATCH);
    }
    incompatibilities.add("not-isolated", names);
  }
}

/** A plan has several parts if a command needs several keys at once, as RENAME and DBSIZE do. */
function usesSeveralKeys(parts: readonly PlanPart[]): boolean {
  return parts.length > 1 || parts[0]!.rounds.flat().length > 1;
}

/** Builds a transaction's label for the metrics from its first few distinct command names, sorted alphabetically. */
function namesOf(calls: readonly CommandCall[]): string {
  const different = new Map(calls.values().map(({ command, words }) => [command, words[0]]));
  return different.values().take(MAX_NAMES).map(word).toArray().sort().join("+").toUpperCase();
}
