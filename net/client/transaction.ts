/** What one run of the function of `Client.transact` has read and written. `transaction_loop.ts` commits it. */

import type { PlannedChange, PlannedCheck } from "../../actors/calls/transaction_plan.ts";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import type { GetSuccess } from "../../actors/messages/coordinator_protocol.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { planDelete, type PlannedOverwrite, planSet } from "./atomic_operation.ts";
import { type AtomicSetOptions, type Bytes, toBytes } from "./client_options.ts";
import { type Outcome, unwrap } from "./errors.ts";
import { readKeys } from "./many.ts";
import { refuse } from "./read_options.ts";
import { GetResult } from "./results.ts";
import type { Value } from "./values.ts";

/**
 * The argument of the function that `Client.transact` runs. Its writes are sent only after the function has returned.
 * If one of its calls is still unfinished then, nothing is written. It must not be used after that.
 */
export interface TransactionScope {
  /**
   * Read a key. The transaction commits only if the key is still unchanged then. A second read returns the same value,
   * or the transaction's own write, which has no context yet, and whose times are estimates.
   */
  get<T = unknown>(key: Bytes): Promise<GetResult<T>>;
  /** {@link TransactionScope.get} for each key. */
  getMany<T = unknown>(keys: Iterable<Bytes>): Promise<GetResult<T>[]>;
  /** Overwrite a key, and replace its expiry. */
  set(key: Bytes, value: Value, options?: AtomicSetOptions): void;
  /** Delete a key. */
  delete(key: Bytes): void;
}

type Read = (key: Uint8Array) => Promise<Outcome<GetSuccess>>;

export class TransactionRun implements TransactionScope {
  /** The reads that are in flight or have succeeded. */
  readonly #reads = new Map<string, Promise<Outcome<GetSuccess>>>();
  readonly #checks: PlannedCheck[] = [];
  readonly #writes = new Map<string, PlannedOverwrite>();
  readonly #read: Read;
  readonly #clock: Clock;
  #unfinishedReads = 0;
  #callCount = 0;
  #hasEnded = false;

  constructor(read: Read, clock: Clock) {
    this.#read = read;
    this.#clock = clock;
  }

  async get<T = unknown>(key: Bytes): Promise<GetResult<T>> {
    refuseOptions("get", arguments[1]);
    return await this.#get(storedKeyOf(toBytes(key)));
  }

  async getMany<T = unknown>(keys: Iterable<Bytes>): Promise<GetResult<T>[]> {
    refuseOptions("getMany", arguments[1]);
    return await Promise.all(readKeys("getMany", keys).map((key) => this.#get<T>(key)));
  }

  set(key: Bytes, value: Value, options: AtomicSetOptions = {}): void {
    this.#write(planSet(key, value, options));
  }

  delete(key: Bytes): void {
    refuseOptions("delete", arguments[1]);
    this.#write(planDelete(key));
  }

  /** Whether work that the function has not awaited still uses the run. Call this as soon as the function returns. */
  async isStillUsed(): Promise<boolean> {
    if (this.#unfinishedReads > 0) return true;
    const callCount = this.#callCount;
    // A read may just have finished, while the code that awaits it has not continued yet.
    await sleep(this.#clock, 0);
    return this.#callCount > callCount;
  }

  /** Ends the run. Returns a check for each key whose value the function has seen, and the last write of each key. */
  end(): { readonly checks: readonly PlannedCheck[]; readonly writes: readonly PlannedChange[] } {
    this.#hasEnded = true;
    return { checks: [...this.#checks], writes: [...this.#writes.values()] };
  }

  async #get<T>(key: Uint8Array): Promise<GetResult<T>> {
    this.#beginCall();
    const name = decodeLatin1(key);
    const own = this.#writes.get(name);
    if (own !== undefined) return new GetResult(showOwnWrite(own, this.#clock.wall()), true);
    const read = this.#reads.get(name) ?? this.#readFromCluster(key, name);
    this.#reads.set(name, read);
    this.#unfinishedReads++;
    const outcome = await read;
    this.#unfinishedReads--;
    return new GetResult(unwrap(outcome), true);
  }

  async #readFromCluster(key: Uint8Array, name: string): Promise<Outcome<GetSuccess>> {
    const outcome = await this.#read(key);
    if (outcome.ok) this.#checks.push({ key, context: outcome.context });
    else this.#reads.delete(name);
    return outcome;
  }

  #write(write: PlannedOverwrite): void {
    this.#beginCall();
    this.#writes.set(decodeLatin1(write.key), write);
  }

  #beginCall(): void {
    if (this.#hasEnded) refuse("the transaction has ended; its function must await all work that uses it");
    this.#callCount++;
  }
}

function refuseOptions(verb: string, options: unknown): void {
  if (options !== undefined) refuse(`a transaction's ${verb} has no options`);
}

/** Returns what a read would find after a write at the time `wallMs`. */
function showOwnWrite({ change }: PlannedOverwrite, wallMs: number): Omit<GetSuccess, "ok"> {
  const { value, ttlMs, contentType } = change;
  const writtenMs = Math.trunc(wallMs);
  const expiresMs = ttlMs === undefined ? change.expiresMs : writtenMs + ttlMs;
  const context = new Uint8Array(0);
  if (value === null || (expiresMs ?? Infinity) <= writtenMs) return { values: [], context };
  const attributes = {
    ...(expiresMs !== undefined && { expiresMs }),
    ...(contentType !== undefined && { contentType }),
  };
  return { values: [{ value, crc32c: crc32c(value), writtenMs, ...attributes }], context };
}
