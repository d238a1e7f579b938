/**
 * Makes the transactions and pipelines of one client over the Redis port. Like those of `transaction_caller.ts`, a
 * transaction is recorded as one atomic call for each of its keys. A checked part is a `GET`, or a `GETSET` if it also
 * sets the key. After WATCH, it is recorded like the check of a native transaction instead.
 */

import { DenamoError } from "../../net/client/errors.ts";
import type { Answer } from "../../net/redis/testing/redis_client.ts";
import type { AtomicCaller } from "./atomic_caller.ts";
import {
  type AtomicVerb,
  type ClientOperation,
  describe,
  type RedisForm,
  WRITTEN,
} from "./checkers/history.ts";
import { errorIn, REDIS_TIMEOUT_MS } from "./redis_strings.ts";
import { type NamedPart, usablePart, valueOf } from "./transaction_caller.ts";

/** A transaction, and the way in which it is sent. */
export interface RedisTransaction {
  readonly parts: readonly NamedPart[];
  readonly via: RedisForm;
}

/** A transaction whose calls have begun. The reply to the last of its commands tells its outcome. */
interface Request {
  readonly calls: readonly ClientOperation[];
  readonly commands: readonly (readonly string[])[];
  /** Divides the reply into one for each call. */
  split(reply: Answer): readonly (Answer | undefined)[];
}

/** The read of each watched key. */
type Watched = ReadonlyMap<string, ClientOperation>;

export class RedisTransactionCaller {
  constructor(readonly atomic: AtomicCaller) {}

  /** Sends the transactions as one pipeline. One with WATCH must be alone. Returns the call of the first part. */
  async call(transactions: readonly RedisTransaction[]): Promise<ClientOperation> {
    const [first] = transactions as [RedisTransaction];
    if (first.via === "WATCH") return await this.#watch(first.parts);
    const pipeline = transactions.length > 1 ? this.atomic.history.operations.length : undefined;
    const requests = transactions.map(({ parts, via }) => spell(this.#begin(parts, via, pipeline), via));
    await this.#send(requests);
    return requests[0]!.calls[0]!;
  }

  /** Watches and reads the checked keys. If that succeeds, sends the writes in a MULTI. */
  async #watch(parts: readonly NamedPart[]): Promise<ClientOperation> {
    const checked = parts.filter(({ isChecked }) => isChecked).map(({ key }) => ({ key }));
    const reads = this.#begin(checked, "WATCH");
    const { commands, split } = spell(reads, "command");
    const watch = ["WATCH", ...checked.map(({ key }) => key)];
    const wasAccepted = await this.#send([{ calls: reads, commands: [watch, ...commands], split }]);
    if (!wasAccepted || reads[0]!.outcome !== "ok") {
      this.atomic.strings.close(); // closing the connection cancels the WATCH
      return reads[0]!;
    }
    const calls = this.#begin(parts, "WATCH", undefined, new Map(reads.map((read) => [read.key, read])));
    await this.#send([spell(calls, "MULTI")]);
    return calls[0]!;
  }

  #begin(
    parts: readonly NamedPart[],
    via: RedisForm,
    pipeline?: number,
    watched?: Watched,
  ): ClientOperation[] {
    const { name: client, history } = this.atomic;
    const transaction = history.operations.length;
    const isBulkDelete = via === "command" && parts.length > 1 &&
      parts.every(({ write }) => write === "delete");
    return parts.map((planned) => {
      const part = usablePart(planned, history);
      const { key, write, ttlMs } = part;
      const seen = watched?.get(key);
      const verb = seen ? write ? "compareAndSet" : "get" : isBulkDelete ? "delete" : verbOf(part);
      return history.begin({
        ...{ client, kind: "atomic", verb, key, value: valueOf(part, history), quorum: 1, transaction, via },
        timeoutMs: REDIS_TIMEOUT_MS,
        ...(pipeline !== undefined && { pipeline }),
        ...(ttlMs !== undefined && { ttlMs }),
        ...(seen && { context: seen.id, expected: [seen.values[0] ?? null] }),
      });
    });
  }

  /**
   * Sends requests at once, and records the outcome of each when its reply arrives. Returns whether all the commands
   * that prepare a request, such as WATCH and MULTI, were accepted.
   */
  async #send(requests: readonly Request[]): Promise<boolean> {
    const { strings, history } = this.atomic;
    let [answeredCount, replyCount, wereAccepted] = [0, 0, true];
    try {
      await strings.exchange(requests.flatMap(({ commands }) => commands), (reply) => {
        const request = requests[answeredCount]!;
        if (++replyCount < request.commands.length) return void (wereAccepted &&= errorIn(reply) === null);
        this.#record(request, reply);
        answeredCount++;
        replyCount = 0;
      });
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
      for (const [position, { calls }] of requests.entries().drop(answeredCount)) {
        for (const call of calls) {
          history.fail(call, error);
          // Each earlier request may have a turn before this one, and so may a group that fails.
          if (call.unanswered && requests.length > 1) {
            call.unanswered = { ...call.unanswered, turns: position + 2 };
          }
        }
      }
    }
    return wereAccepted;
  }

  #record({ calls, split }: Request, reply: Answer): void {
    const { history } = this.atomic;
    const error = errorIn(reply);
    const watched = calls.filter(({ expected }) => expected !== undefined);
    if (error !== null) return calls.forEach((call) => history.fail(call, error));
    if (reply === null && watched.length > 0) {
      for (const call of watched) call.hasBrokenWatch = true;
      return calls.forEach((call) =>
        history.fail(call, { definite: true, message: "a watched key has changed" })
      );
    }
    const replies = split(reply);
    for (const [at, call] of calls.entries()) {
      const own = replies[at];
      if (own === undefined || Array.isArray(own) || errorIn(own) !== null) {
        throw new TypeError(`a transaction got the reply ${Deno.inspect(reply)}: ${describe(call)}`);
      }
      history.succeed(call, valuesOf(call, own));
    }
  }
}

function verbOf({ isChecked, write }: NamedPart): AtomicVerb {
  if (write === undefined) return "GET";
  if (write === "increment") return write;
  return write === "delete" ? "DEL" : isChecked ? "GETSET" : "SET";
}

function valuesOf({ verb, expected = [] }: ClientOperation, reply: Answer): string[] {
  if (verb === "get") return expected.filter((value) => value !== null);
  if (verb === "compareAndSet") return [WRITTEN];
  return reply === null || verb === "delete" ? [] : [`${reply}`];
}

/** Returns the command that does a call's part on its own. */
function commandOf({ verb, key, value, ttlMs }: ClientOperation): string[] {
  if (verb === "GET") return ["GET", key];
  if (verb === "increment") return ["INCRBY", key, value!];
  if (value === null) return ["DEL", key];
  return [
    "SET",
    key,
    value,
    ...verb === "GETSET" ? ["GET"] : [],
    ...ttlMs === undefined ? [] : ["PX", `${ttlMs}`],
  ];
}

/** Returns the commands for a transaction. Where no single command does all its parts, `command` is a MULTI. */
function spell(calls: readonly ClientOperation[], via: RedisForm): Request {
  const keys = calls.map(({ key }) => key);
  const areAll = (wanted: AtomicVerb) =>
    calls.every(({ verb, ttlMs }) => verb === wanted && ttlMs === undefined);
  const forEach = (reply: Answer) => calls.map(() => reply);
  const asList = (reply: Answer) => Array.isArray(reply) ? reply : [];
  if (via === "command") {
    if (calls.length === 1) return { calls, commands: [commandOf(calls[0]!)], split: forEach };
    if (areAll("GET")) return { calls, commands: [["MGET", ...keys]], split: asList };
    if (areAll("delete")) return { calls, commands: [["DEL", ...keys]], split: forEach };
    if (areAll("SET")) {
      return {
        calls,
        commands: [["MSET", ...calls.flatMap(({ key, value }) => [key, value!])]],
        split: forEach,
      };
    }
  }
  if (via === "script" || via === "undeclared") {
    return { calls, commands: [scriptOf(calls, via === "script")], split: asList };
  }
  // A key that is only watched has no command.
  const queued = calls.filter(({ verb }) => verb !== "get");
  const split = (reply: Answer) =>
    calls.map((call) => queued.includes(call) ? asList(reply)[queued.indexOf(call)] : null);
  return { calls, commands: [["MULTI"], ...queued.map(commandOf), ["EXEC"]], split };
}

/** Unless a script declares all its keys, it declares the first one or none, and gets the others as arguments. */
function scriptOf(calls: readonly ClientOperation[], declaresAll: boolean): string[] {
  const { id } = calls[0]!;
  const declaredCount = declaresAll ? calls.length : calls.length > 1 ? id % 2 : 0;
  const lines = calls.map((call, at) => {
    const [name, _key, ...rest] = commandOf(call).map((word) => `'${word}'`);
    const key = at < declaredCount ? `KEYS[${at + 1}]` : `ARGV[${at + 1 - declaredCount}]`;
    return `redis.call(${[name, key, ...rest].join(", ")})`;
  });
  const isReadOnly = id % 4 < 2 && calls.every(({ verb }) => verb === "GET");
  const keys = calls.map(({ key }) => key);
  return [isReadOnly ? "EVAL_RO" : "EVAL", `return {${lines.join(", ")}}`, `${declaredCount}`, ...keys];
}
