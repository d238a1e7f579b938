import type { PlannedChange, WriteReport } from "../../actors/calls/transaction_plan.ts";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { decodeLatin1, decodeUtf8 } from "../../storage/util/bytes.ts";
import { type Bytes, toBytes, toKeyText } from "./client_options.ts";
import { COMMIT_ADVICE, refuseDenoKvFields } from "./deno_kv_fields.ts";
import { parseSum } from "./increments.ts";

/** The result of a transaction's `commit`. */
export interface CommitResult {
  /** True if all checks have passed and all writes were made. If false, nothing was written. */
  readonly isCommitted: boolean;
  /** The positions of the checks that have failed, counted from 0 in the order in which they were added. */
  readonly failedChecks: readonly number[];
  /**
   * The context of a key that the transaction has written, for the next `check` or `compareAndSet` of that key.
   *
   * @throws {TypeError} if the transaction has not written the key
   */
  contextOf(key: Bytes): Uint8Array;
  /**
   * The new value of a key whose last write in the transaction was an increment.
   *
   * @throws {TypeError} for any other key
   * @throws {DenamoError} `inexact-sum` if a JavaScript number cannot hold the sum exactly
   */
  sumOf(key: Bytes): number;
}

export class CommitReport implements CommitResult {
  readonly isCommitted: boolean;
  readonly failedChecks: readonly number[];
  /** The last write of each key. */
  readonly #written = new Map<string, { readonly context: Uint8Array; readonly sum: string | null }>();

  /** `reports` has one entry for each write, or none if a check has failed. */
  constructor(
    failedChecks: readonly number[],
    writes: readonly PlannedChange[],
    reports: readonly WriteReport[],
  ) {
    this.isCommitted = failedChecks.length === 0;
    this.failedChecks = failedChecks;
    for (const [at, { context, answer }] of reports.entries()) {
      const written = { context: new Uint8Array(context), sum: answer && decodeUtf8(answer) };
      this.#written.set(decodeLatin1(writes[at]!.key), written);
    }
  }

  contextOf(key: Bytes): Uint8Array {
    return this.#find(key).context;
  }

  sumOf(key: Bytes): number {
    const { sum } = this.#find(key);
    if (sum === null) throw new TypeError(`the transaction's last write of ${quote(key)} was no increment`);
    return parseSum(sum);
  }

  #find(key: Bytes): { readonly context: Uint8Array; readonly sum: string | null } {
    const found = this.#written.get(decodeLatin1(storedKeyOf(toBytes(key))));
    if (found !== undefined) return found;
    const reason = this.isCommitted ? "" : ", because a check has failed; test isCommitted first";
    throw new TypeError(`the transaction has not written ${quote(key)}${reason}`);
  }
}

refuseDenoKvFields(CommitReport.prototype, COMMIT_ADVICE);

function quote(key: Bytes): string {
  return JSON.stringify(toKeyText(toBytes(key)));
}
