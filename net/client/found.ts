import { showCollection } from "../../actors/datatypes/readable.ts";
import type { GetSuccess, PutSuccess } from "../../actors/messages/coordinator_protocol.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { type Outcome, unwrap } from "./errors.ts";

/** The values of a key: none, one, or several if clients wrote at the same time. */
export class GetResult {
  /** All values of the key. */
  readonly values: readonly Uint8Array[];
  /** The CRC-32C of each value. */
  readonly checksums: readonly number[];
  /** When each value expires, in milliseconds since 1970; null: never. */
  readonly expiresMs: readonly (number | null)[];
  /** When each value was written, in milliseconds since 1970, by the clock of the node that accepted it. */
  readonly writtenMs: readonly number[];
  /** The media type of each value, as its writer gave it; null: none. */
  readonly contentTypes: readonly (string | null)[];
  /** Pass this context to `put` or `delete` to replace exactly these values. */
  readonly context: Uint8Array;
  readonly #winner: number;
  readonly #isDeleted: boolean;
  readonly #isAtomic: boolean;

  /** @ignore */
  constructor({ values, context, winner = 0, isDeleted = false }: Omit<GetSuccess, "ok">, isAtomic = false) {
    this.values = values.map(({ value }) => value);
    this.checksums = values.map(({ crc32c }) => crc32c);
    this.expiresMs = values.map(({ expiresMs }) => expiresMs ?? null);
    this.writtenMs = values.map(({ writtenMs }) => writtenMs);
    this.contentTypes = values.map(({ contentType }) => contentType ?? null);
    this.context = context;
    this.#winner = winner;
    this.#isDeleted = isDeleted;
    this.#isAtomic = isAtomic;
  }

  /** @ignore For `denamo export`: the position of `value` in `values`, and whether a delete hides it from Redis. */
  get ranking(): { readonly winner: number; readonly isDeleted: boolean } {
    return { winner: this.#winner, isDeleted: this.#isDeleted };
  }

  /** The key's value, or the winner of several: usually the youngest one. Undefined if the key is missing. */
  get value(): Uint8Array | undefined {
    // For atomic calls, a sibling that has lost never becomes the value again, not even when the winner expires.
    return this.#isAtomic && this.#isDeleted ? undefined : this.values[this.#winner];
  }

  /** {@link GetResult.value} as text. A collection of the Redis port is JSON, such as `{"set":["a","b"]}`. */
  text(): string | undefined {
    return this.value && this.#textAt(this.#winner);
  }

  /** {@link GetResult.values} as text. */
  texts(): string[] {
    return this.values.map((_, index) => this.#textAt(index));
  }

  #textAt(index: number): string {
    const value = this.values[index]!;
    const collection = showCollection(value, this.contentTypes[index]);
    return collection === null ? decodeUtf8(value) : JSON.stringify(collection);
  }
}

/** The result of a write. */
export interface Written {
  /** Pass this context to the next `put` or `delete` of the key, which then replaces this write. */
  readonly context: Uint8Array;
  /**
   * True if too few owners of the key were up, and the write went on without them. It is durable. But reads may miss it
   * until the owners are back, and a value that `set` or `delete` should have replaced may then show up as a sibling.
   * With the option `sloppy: false`, such a write fails instead.
   */
  readonly sloppy: boolean;
}

/** The result of a conditional write. */
export type CompareAndSetResult =
  | {
    /** The value was written. */
    readonly isWritten: true;
    /** Pass this context to the next `compareAndSet` of the key. */
    readonly context: Uint8Array;
  }
  | {
    /** Nothing was written. */
    readonly isWritten: false;
    /** The values of the key, as a linearizable read shows them. */
    readonly current: GetResult;
  };

export function compared(
  outcome: Outcome<{ readonly ok: true; readonly isWritten: boolean; readonly got: GetSuccess }>,
): CompareAndSetResult {
  const { isWritten, got } = unwrap(outcome);
  return isWritten ? { isWritten, context: got.context } : { isWritten, current: new GetResult(got, true) };
}

export function written(outcome: Outcome<PutSuccess>): Written {
  const { context, sloppy = false } = unwrap(outcome);
  return { context, sloppy };
}
