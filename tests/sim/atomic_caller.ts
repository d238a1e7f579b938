/**
 * Makes the atomic calls of one client, over the Redis port or the native protocol, and records them in the history.
 */

import type { Client } from "../../net/client/client.ts";
import { DenamoError } from "../../net/client/errors.ts";
import type { GetResult } from "../../net/client/results.ts";
import {
  type AtomicVerb,
  type Call,
  type ClientOperation,
  type History,
  WRITTEN,
} from "./checkers/history.ts";
import {
  isScript,
  isStepVerb,
  onlyRead,
  READ_COMMANDS,
  STEPS,
  type StepVerb,
  textOf,
} from "./checkers/redis_model.ts";
import { typeOf, uniqueValue } from "./plans/key_types.ts";
import { REDIS_TIMEOUT_MS, type RedisStrings } from "./redis_strings.ts";

/** The state in which a client last saw a key. The client's next compare-and-set expects this state. */
export interface Seen {
  /** The id of the call that observed this state. */
  readonly id: number;
  readonly context: Uint8Array;
  /** The value that the key had; null if it had none. See {@link ClientOperation.expected}. */
  readonly expected: readonly (string | null)[];
}

/** The options of an atomic call. */
interface AtomicOptions {
  readonly ttlMs?: number;
  /** Whether a compare-and-set deletes the key. */
  readonly deletes?: boolean;
  /** The minimum size of the written value. Applies only to `anytype` keys (`plans/key_types.ts`). */
  readonly sizeBytes?: number;
  readonly isFinal?: boolean;
  /** Aborts a write of the native client. */
  readonly signal?: AbortSignal;
}

const WRITING: ReadonlySet<AtomicVerb> = new Set([
  "SET",
  "SETNX",
  "SETXX",
  "GETSET",
  "APPEND",
  "compareAndSet",
  "set",
]);
const timeoutMs = REDIS_TIMEOUT_MS;

/**
 * Padding that is appended to half of the values written to `anytype` keys. These keys are therefore sometimes small,
 * and sometimes so large that only one replica sends the value to a reader. The history records values without padding.
 */
const PADDING = ".".repeat(5_000);
const unpadded = (reply: unknown) => textOf(reply).replaceAll(PADDING, "");

function padded({ key, id, value }: ClientOperation, sizeBytes: number): string | null {
  if (typeOf(key) !== "anytype" || value === null) return value;
  if (sizeBytes > 0) return value + PADDING.repeat(Math.ceil(sizeBytes / PADDING.length));
  return id % 2 === 0 ? value + PADDING : value;
}

/** Returns the values of a read as the history records them. For an `overwritten` key, that is only the winner. */
export function textsOf(key: string, found: GetResult): string[] {
  if (typeOf(key) !== "overwritten") return found.texts();
  const { winner, isDeleted } = found.ranking;
  return isDeleted ? [] : found.texts().slice(winner, winner + 1);
}

/**
 * Returns a Lua script that runs these commands and returns their replies. The script contains no spaces, because the
 * test client splits a command into arguments at spaces.
 */
function scriptOf(lines: readonly string[]): string {
  const calls = lines.map((line) => {
    const [name, ...words] = line.split(" ").map((word) => word === "$" ? "ARGV[1]" : `'${word}'`);
    return `redis.pcall(${[name, "KEYS[1]", ...words].join(",")})`;
  });
  return `return{${calls.join(",")}}`;
}

/** Makes and records the atomic calls of one client. */
export class AtomicCaller {
  readonly #seen = new Map<string, Seen>();

  /**
   * @param name the client's name in the history
   * @param plainQuorum the lower of the cluster's R and W, which `set` and `delete` use
   */
  constructor(
    readonly name: string,
    public client: Client,
    readonly strings: RedisStrings,
    readonly history: History,
    readonly plainQuorum = 1,
  ) {}

  /** Remembers the result of the read `id`, so that the next compare-and-set of the key expects that value. */
  remember(key: string, id: number, found: GetResult): void {
    this.#seen.set(key, { id, context: found.context, expected: [textsOf(key, found)[0] ?? null] });
  }

  /** Returns the state in which this client has last seen the key; undefined if it never has. */
  lastSeen(key: string): Seen | undefined {
    return this.#seen.get(key);
  }

  /**
   * Makes and records one atomic call. Each write uses a unique value, and a compare-and-set expects the value that
   * this client last saw.
   */
  async call(verb: AtomicVerb, key: string, options: AtomicOptions = {}): Promise<ClientOperation> {
    const { history } = this;
    const { ttlMs, deletes = false, isFinal = false } = options;
    const seen = this.#seen.get(key);
    const isShared = typeOf(key) === "shared";
    const hasValue = isStepVerb(verb) ? `${STEPS[verb]}`.includes("$") : WRITING.has(verb) && !deletes;
    const value = hasValue ? uniqueValue(key, history.operations.length) : null;
    const operation = history.begin({
      ...{ client: this.name, kind: "atomic", verb, key, value, timeoutMs, isFinal, quorum: 1 },
      ...(ttlMs !== undefined && { ttlMs }),
      ...(verb === "compareAndSet" && { context: seen?.id ?? null, expected: seen?.expected ?? [null] }),
      ...((verb === "set" || verb === "delete") && { quorum: this.plainQuorum }),
      ...(isShared && asPlainCall(verb, value)),
    });
    try {
      const reply = await this.#send(operation, options);
      if (isShared && verb === "compareAndSet" && reply[0] !== WRITTEN) {
        history.fail(operation, { definite: true, message: "the key has changed" });
      } else history.succeed(operation, isShared && verb !== "get" ? [] : reply);
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
      history.fail(operation, error);
    }
    return operation;
  }

  async #send(
    operation: ClientOperation,
    { ttlMs, sizeBytes = 0, signal }: AtomicOptions,
  ): Promise<readonly string[]> {
    const { id, verb, key } = operation;
    const value = padded(operation, sizeBytes);
    if (isStepVerb(verb)) return await this.#sendStep(operation, verb, value ?? "");
    const options = { timeoutMs, ...(ttlMs !== undefined && { ttlMs }), ...(signal && { signal }) };
    const isShared = typeOf(key) === "shared";
    if (verb === "increment") return [`${await this.client.increment(key, 1, options)}`];
    if (verb === "get") {
      const found = await this.client.get(key, { timeoutMs, linearizable: true });
      this.remember(key, id, found);
      const texts = textsOf(key, found);
      if (texts.length < found.values.length) {
        operation.losers = found.texts().filter((_, at) => texts.length === 0 || at !== found.ranking.winner);
      }
      return texts;
    }
    if (verb === "set" || verb === "delete") {
      const written = value === null
        ? await this.client.delete(key, options)
        : await this.client.set(key, value, { ...options, contentType: null });
      operation.saidSloppy = written.sloppy;
      return [];
    }
    // On these keys, every other `SET` is sent as its native equivalent.
    if (verb === "SET" && typeOf(key) === "overwritten" && id % 2 === 0) {
      await this.client.set(key, value!, { ...options, contentType: null, linearizable: true });
      return ["OK"];
    }
    if (verb === "compareAndSet") {
      const context = this.#seen.get(key)?.context;
      const asked = { ...options, contentType: null, ...(context && { context }) };
      const result = await this.client.compareAndSet(key, value, asked);
      if (!result.isWritten) return textsOf(key, result.current);
      if (!isShared) this.#seen.set(key, { id, context: result.context, expected: [value] });
      return [WRITTEN];
    }
    const expiry = ttlMs === undefined ? [] : verb === "PEXPIRE" ? [ttlMs] : ["PX", ttlMs];
    const words = verb === "SETNX" || verb === "SETXX"
      ? ["SET", key, value, verb.slice("SET".length)]
      : [verb, key, ...value === null ? [] : [value]];
    const reply = await this.strings.ask([...words, ...expiry].join(" "));
    return reply === null ? [] : [unpadded(reply)];
  }

  async #sendStep(operation: ClientOperation, verb: StepVerb, value: string): Promise<readonly string[]> {
    const { strings } = this;
    if (isScript(verb)) {
      const command = onlyRead(STEPS[verb]) ? "EVAL_RO" : "EVAL";
      const replies = await strings.ask(`${command} ${scriptOf(STEPS[verb])} 1 ${operation.key} ${value}`);
      return [replies].flat().map(unpadded);
    }
    const spell = (line: string) => line.replace(/^\w+/, `$& ${operation.key}`).replace("$", value);
    const lines = STEPS[verb].map(spell);
    if (lines.length === 1) return [unpadded(await strings.ask(lines[0]!))];
    if (verb === "WATCH") {
      const seen = await strings.pipeline(["WATCH", ...READ_COMMANDS].map(spell)).catch(
        ({ message }: Error) => {
          strings.close(); // closing the connection cancels the WATCH
          throw new DenamoError({ ok: false, code: "closed", message, definite: true });
        },
      );
      operation.expected = seen.slice(1).map(unpadded);
    }
    const replies = (await strings.pipeline(["MULTI", ...lines, "EXEC"])).at(-1);
    if (verb === "WATCH") return replies === null ? [] : [WRITTEN];
    return [replies].flat().map(unpadded);
  }
}

/**
 * Returns the kind of plain (non-atomic) call that has the same effect as `verb`. On keys that get both atomic and
 * plain writes, the checkers treat an atomic call as this plain call.
 */
export function asPlainCall(verb: AtomicVerb, value: string | null): Pick<Call, "kind" | "adds"> {
  if (verb === "APPEND") return { kind: "put", adds: true };
  if (verb === "compareAndSet") return { kind: value === null ? "del" : "put" };
  return { kind: verb === "get" ? "get" : "expire" };
}
