/** The builder that `Client.atomic` returns. It checks and copies its arguments, and sends nothing before `commit`. */

import type { PlannedChange, PlannedCheck } from "../../actors/calls/transaction_plan.ts";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import {
  type AtomicIncrementOptions,
  type AtomicSetOptions,
  type Bytes,
  type CallOptions,
  toBytes,
} from "./client_options.ts";
import type { CommitResult } from "./commit_result.ts";
import { incrementOf } from "./increments.ts";
import { readOptions, refuse } from "./read_options.ts";
import { encodeValue, type Value } from "./values.ts";

/** A condition of a transaction. An entry of `list` is one, too. */
export interface AtomicCheck {
  /** The key that must be unchanged. */
  readonly key: Bytes;
  /** The context of an earlier read or write of the key. Null demands that the key is absent. */
  readonly context: Uint8Array | null;
}

type Commit = (
  checks: readonly PlannedCheck[],
  writes: readonly PlannedChange[],
  options: CallOptions,
) => Promise<CommitResult>;

/**
 * Collects the checks and writes of one transaction. All checks see the keys as they were before the transaction, and
 * the writes of a key run in the order of their calls.
 */
export interface AtomicOperation {
  /** Commit only if each key is unchanged since the call that returned its `context`, or is absent if that is null. */
  check(...checks: AtomicCheck[]): this;
  /** Overwrite a key, and replace its expiry. */
  set(key: Bytes, value: Value, options?: AtomicSetOptions): this;
  /** Delete a key. */
  delete(key: Bytes): this;
  /** Add a finite number to a key. A missing key counts as 0. If the key holds no number, the commit fails. */
  increment(key: Bytes, amount?: number, options?: AtomicIncrementOptions): this;
  /**
   * Make all writes if all checks pass, and otherwise none. A failed check is a result, not an error. After an error
   * that is not `definite`, all writes may have taken effect, once, or none.
   */
  commit(options?: CallOptions): Promise<CommitResult>;
}

export class AtomicBuilder implements AtomicOperation {
  readonly #checks: PlannedCheck[] = [];
  readonly #writes: PlannedChange[] = [];
  readonly #commit: Commit;

  constructor(commit: Commit) {
    this.#commit = commit;
  }

  check(...checks: AtomicCheck[]): this {
    const planned = checks.map(readCheck);
    for (const check of planned) this.#checks.push(check);
    return this;
  }

  set(key: Bytes, value: Value, options: AtomicSetOptions = {}): this {
    this.#writes.push(planSet(key, value, options));
    return this;
  }

  delete(key: Bytes): this {
    // A context that was silently ignored would delete a value that the caller has not seen.
    if (arguments[1] !== undefined) refuse("delete has no options here; pass a context to check instead");
    this.#writes.push(planDelete(key));
    return this;
  }

  increment(key: Bytes, amount: number = 1, options: AtomicIncrementOptions = {}): this {
    const { ttlMs } = readOptions("a transaction's increment", options);
    this.#writes.push({ key: storedKeyOf(toBytes(key)), change: incrementOf(amount, ttlMs) });
    return this;
  }

  commit(options: CallOptions = {}): Promise<CommitResult> {
    return this.#commit([...this.#checks], [...this.#writes], options);
  }
}

/** A write that sets or deletes a stored key. */
export interface PlannedOverwrite extends PlannedChange {
  readonly change: PlannedChange["change"] & { readonly kind: "overwrite" };
}

/** Returns the write that sets a key to a copy of `value`. */
export function planSet(key: Bytes, value: Value, options: AtomicSetOptions): PlannedOverwrite {
  const { ttlMs, expiresAtMs, contentType: givenType } = readOptions("a transaction's set", options);
  const { bytes, contentType } = encodeValue(value, givenType);
  const attributes = {
    ...(ttlMs !== undefined && { ttlMs }),
    ...(expiresAtMs !== undefined && { expiresMs: expiresAtMs }),
    ...(contentType !== undefined && { contentType }),
  };
  return { key: storedKeyOf(toBytes(key)), change: { kind: "overwrite", value: bytes, ...attributes } };
}

export function planDelete(key: Bytes): PlannedOverwrite {
  return { key: storedKeyOf(toBytes(key)), change: { kind: "overwrite", value: null } };
}

function readCheck(check: AtomicCheck): PlannedCheck {
  const usage = "check takes { key, context }, with the context of a read, or null if the key must be absent";
  if (typeof check !== "object" || check === null) refuse(usage);
  if ("versionstamp" in check) refuse(`a check has no versionstamp: ${usage}`);
  const { key, context } = check;
  if (key === undefined) refuse(`the check has no key: ${usage}`);
  if (context !== null && !(context instanceof Uint8Array)) refuse(`the check has no context: ${usage}`);
  return { key: storedKeyOf(toBytes(key)), context: new Uint8Array(context ?? []) };
}
