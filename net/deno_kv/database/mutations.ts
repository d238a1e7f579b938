/** What a commit does to the values that it finds, as pure functions. The errors repeat those of a local Deno KV. */

import { decodeLatin1, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { ENCODING, type KeyLayout, type StampedValue } from "./layout.ts";
import { type KvCommit, MUTATION, NO_BYTES } from "./messages.ts";

/** The new value of a key; null deletes it. */
export interface NewValue {
  readonly value: StampedValue | null;
  readonly expiresAtMs: number;
}

/** The mutations that combine a stored `KvU64` with an operand. */
const FOLDS: ReadonlyMap<number, { name: string; fold: (a: bigint, b: bigint) => bigint }> = new Map([
  [MUTATION.sum, { name: "sum", fold: (a, b) => BigInt.asUintN(64, a + b) }],
  [MUTATION.max, { name: "max", fold: (a, b) => a > b ? a : b }],
  [MUTATION.min, { name: "min", fold: (a, b) => a < b ? a : b }],
]);

/** Returns the distinct keys of a commit, by their names: the bytes as Latin-1 text. */
export function keysOfCommit({ checks, mutations }: KvCommit): Map<string, Uint8Array> {
  return new Map([...checks, ...mutations].map(({ key }) => [decodeLatin1(key), key]));
}

/** @throws {Error} if the commit is impossible whatever the database holds */
export function validateCommit(commit: KvCommit, layout: KeyLayout): void {
  for (const { type, encoding } of commit.mutations) {
    const name = FOLDS.get(type)?.name;
    if (type === MUTATION.setWithStampInKey) {
      throw new Error("denamo has no keys that end in commitVersionstamp(); use a ULID or a counter instead");
    }
    if (name === undefined && type !== MUTATION.set && type !== MUTATION.delete) {
      throw new Error(`denamo does not know the mutation of type ${type}`);
    }
    if (name !== undefined && encoding !== ENCODING.u64) {
      throw new Error(`Failed to perform '${name}' mutation on a non-U64 operand`);
    }
  }
  const keys = keysOfCommit(commit);
  if (!keys.values().every((key) => layout.fits(key))) {
    throw new Error(`Key too large for write (max ${layout.maxKeyBytes} bytes in this denamo database)`);
  }
  if (keys.size > LIMITS.transactionKeys) {
    throw new Error(
      `the commit checks or writes ${keys.size} keys, denamo's limit is ${LIMITS.transactionKeys}`,
    );
  }
}

/** Returns the changes of a commit by the names of their keys, null if a check fails, or why it is impossible. */
export function applyCommit(
  { checks, mutations }: KvCommit,
  values: ReadonlyMap<string, StampedValue | null>,
  stamp: Uint8Array,
): Map<string, NewValue> | Error | null {
  for (const check of checks) {
    if (!equalBytes(check.stamp, values.get(decodeLatin1(check.key))?.stamp ?? NO_BYTES)) return null;
  }
  const changes = new Map<string, NewValue>();
  for (const { key, type, encoding, data, expiresAtMs } of mutations) {
    const name = decodeLatin1(key);
    const old = changes.has(name) ? changes.get(name)!.value : values.get(name);
    const folding = FOLDS.get(type);
    if (type === MUTATION.delete) changes.set(name, { value: null, expiresAtMs: 0 });
    else if (folding === undefined) changes.set(name, { value: { stamp, encoding, data }, expiresAtMs });
    else if (old && old.encoding !== ENCODING.u64) {
      return new Error(`Failed to perform '${folding.name}' mutation on a non-U64 value in the database`);
    } else {
      const folded = old ? encodeU64(folding.fold(decodeU64(old.data), decodeU64(data))) : data;
      changes.set(name, { value: { stamp, encoding, data: folded }, expiresAtMs: 0 });
    }
  }
  return changes;
}

function decodeU64({ buffer, byteOffset }: Uint8Array): bigint {
  return new DataView(buffer, byteOffset).getBigUint64(0, true);
}

function encodeU64(number: bigint): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigUint64(0, number, true);
  return bytes;
}
