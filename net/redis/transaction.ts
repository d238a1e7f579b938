/**
 * Collects the commands between MULTI and EXEC, and checks them. `transaction_execution.ts` runs them.
 *
 * All commands of one key are one atomic step (`transaction_plan.ts`), so a transaction on one key is atomic. A command
 * without keys, such as PUBLISH, runs after the steps, and only if they have run.
 *
 * Other clients may see a part of the steps. If a step fails as a whole, no further step begins.
 */

import { type Arguments, word } from "./datatypes/arguments.ts";
import { NULL_ARRAY, type RedisReply, ReplyError } from "./datatypes/reply.ts";
import { decodeLatin1, equalBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { Slab } from "../../storage/util/slab.ts";
import { SMALL_ARGUMENT_BYTES } from "./command_reader.ts";
import { checkCall } from "./data_commands.ts";
import { MAX_KEYS } from "./gather.ts";
import { hashTagOf } from "../../actors/dynamo/ring/slots.ts";
import type { ControlClient } from "./control_client.ts";
import { settle } from "./store.ts";
import { Execution } from "./transaction_execution.ts";
import { planTransaction, type TransactionPart } from "./transaction_plan.ts";
import type { CommandCall } from "./resp_command.ts";
import type { WatchedKey } from "./watched_key.ts";

/**
 * How long the WATCH of an absent key lasts. If the key is written and deleted meanwhile, only its tombstone shows
 * that, and a tombstone stays longer than this (`actors/repair/tombstone_collector.ts`). A later EXEC answers as if the
 * key had changed.
 */
export const ABSENT_WATCH_MS = LIMITS.deadlineMs;

/** How many commands the name of a transaction has in the metrics. */
const MAX_NAMES = 6;

const SAME_TAG =
  "ERR a transaction that writes several keys of one {tag} is not supported: a step is atomic for one " +
  "key. If their order is enough, use a pipeline without MULTI";

export class Transaction {
  readonly #client: ControlClient;
  readonly #watched: WatchedKey | null;
  readonly #calls: CommandCall[] = [];
  readonly #slab = new Slab(LIMITS.idleBufferBytes, SMALL_ARGUMENT_BYTES);
  /** For each tag, the key that the commands write. */
  readonly #written = new Map<string, Uint8Array>();
  /** The size of the queued commands. */
  sizeBytes = 0;
  wordCount = 0;
  /** Whether a command of the transaction was refused. EXEC then runs none of its commands. */
  isBroken = false;
  /** The MOVED of the first command with keys, or null if it is served here. Undefined before that command. */
  #moved: ReplyError | null | undefined;

  constructor(client: ControlClient) {
    this.#client = client;
    this.#watched = client.watched;
  }

  get calls(): readonly CommandCall[] {
    return this.#calls;
  }

  /** Copies the words of a command for the queue. In the reader's slabs, they would keep other commands in memory. */
  copyOf(words: Arguments): Arguments {
    return words.map((bytes) => {
      if (bytes.length > SMALL_ARGUMENT_BYTES) return bytes;
      const copy = this.#slab.take(bytes.length);
      copy.set(bytes);
      return copy;
    });
  }

  /** Takes the MOVED that a command alone would get, and returns that of the transaction, which moves as a whole. */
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
      // Keys get one tag so that Redis Cluster isolates their transaction. This port cannot do that.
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
    return "QUEUED";
  }

  /** The keys for which EXEC queues. Null if EXEC must run alone, because a command has no keys or runs alone. */
  keys(): readonly Uint8Array[] | null {
    if (this.#calls.some(({ command, keys }) => keys.length === 0 || command.runsAlone)) return null;
    const keys = new Map<string, Uint8Array>();
    for (const key of this.#calls.values().flatMap(({ keys }) => keys)) {
      keys.set(decodeLatin1(key), key);
      if (keys.size === MAX_KEYS) break; // so many fill the pipeline
    }
    if (this.#watched !== null) keys.set(decodeLatin1(this.#watched.key), this.#watched.key);
    return [...keys.values()];
  }

  /** Runs the commands after the earlier commands of their keys, and returns the reply to EXEC. */
  execute(): Promise<RedisReply> {
    if (this.isBroken) throw new ReplyError("EXECABORT Transaction discarded because of previous errors.");
    return Promise.resolve(this.#client.runner.inKeyOrder(this.keys() ?? [], () => this.#run()));
  }

  async #run(): Promise<RedisReply> {
    const [client, calls, watched] = [this.#client, this.#calls, this.#watched];
    const parts = await planTransaction(client, calls);
    if (watched === null) {
      if (usesSeveralKeys(calls, parts)) {
        client.server.options.metrics.incompatibilities.add("not-isolated", namesOf(calls));
      }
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
}

function usesSeveralKeys(calls: readonly CommandCall[], parts: readonly TransactionPart[]): boolean {
  // Two steps may have the same key in different databases, and a command such as RENAME is in no step.
  if (parts.some(({ rounds }) => rounds.length > 1)) return true;
  let first: Uint8Array | undefined;
  for (const { keys } of calls) {
    for (const key of keys) {
      first ??= key;
      if (!equalBytes(key, first)) return true;
    }
  }
  return false;
}

/** Names a transaction by its first different commands, in alphabetical order. */
function namesOf(calls: readonly CommandCall[]): string {
  const different = new Map(calls.values().map(({ command, words }) => [command, words[0]]));
  return different.values().take(MAX_NAMES).map(word).toArray().sort().join("+").toUpperCase();
}
