/** Pure functions for changes that depend on the present value, such as "append" or "set if the key is absent". */

import { parseInt64, parseUnits } from "../dynamo/object/decimal.ts";
import type { SiblingValue } from "../dynamo/object/object.ts";
import type { PutRequestOptions } from "./coordinator_protocol.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  bytes,
  flag,
  type Infer,
  integer,
  list,
  oneOf,
  optional,
  tagged,
  text,
} from "../../storage/util/schema.ts";

export type Current = Omit<SiblingValue, "crc32c">;

/** The time when a value expires, in milliseconds since the Unix epoch. Without this time, the value never expires. */
export interface Expiry {
  readonly expiresMs?: number;
}

export function expiryOf(value: Expiry | null): Expiry {
  return value?.expiresMs === undefined ? {} : { expiresMs: value.expiresMs };
}

const value = bytes(LIMITS.valueBytes);
const expiresMs = optional(integer(0));
/**
 * A condition for changing the expiry time, as in Redis's EXPIRE. `none`: the key has no expiry time. `some`: it has
 * one. `later`, `sooner`: the new time is later or sooner than the old time.
 */
const expiryCondition = oneOf("none", "some", "later", "sooner");
export type ExpiryCondition = Infer<typeof expiryCondition>;

export const changeSchema = tagged("kind", {
  /** Set the value if `when` holds. `greater` and `less` require a new number above or below the stored number. */
  set: {
    value,
    when: oneOf("always", "absent", "present", "greater", "less"),
    keepsExpiry: flag,
    expiresMs,
    contentType: optional(text(255, 1)),
  },
  delete: {},
  append: { value },
  /** Overwrite the value's bytes from `offset` on. If the value is shorter than `offset`, it is padded with zeros. */
  overwrite: { offset: integer(0), value },
  /** Add `amount`, such as `-1.5`, to the value (0 if missing). With `isWhole`, both must be 64-bit integers. */
  increment: { amount: text(1024), isWhole: flag },
  /** Change the expiry time of the value, if all conditions in `only` hold. */
  expire: { expiresMs, only: list(expiryCondition, 4) },
});
export type AtomicChange = Infer<typeof changeSchema>;

export interface ChangeEffect {
  /** The new value (null deletes the key) and the options of the write. Absent if nothing is written. */
  readonly write?: (PutRequestOptions & { readonly value: Uint8Array | null }) | undefined;
  /** The client's reply: the old value for `set`, `delete` and `expire`, the sum for `increment`, otherwise null. */
  readonly answer: Uint8Array | null;
  /** The size of the value after the change; 0 if the key does not exist. */
  readonly sizeBytes: number;
}

/** Thrown if a change is impossible: the value is not a number, or would be too large. */
export class ImpossibleChange extends Error {
  override readonly name = "ImpossibleChange";
  constructor(readonly code: "not-a-number" | "too-large", message: string) {
    super(message);
  }
}

/** Returns what a change writes and answers. `current` is null for a missing key. @throws {ImpossibleChange} */
export function decideEffect(change: AtomicChange, current: Current | null): ChangeEffect {
  const answer = current?.value ?? null;
  const held = answer ?? NO_BYTES;
  const kept = expiryOf(current);
  const replaced = (value: Uint8Array): ChangeEffect => (
    { write: { value, ...kept, ...typeOf(current) }, answer: null, sizeBytes: value.length }
  );
  switch (change.kind) {
    case "set": {
      const { value, when, keepsExpiry } = change;
      if (!MAY_SET[when](answer, value)) return { answer, sizeBytes: held.length };
      const expiry = keepsExpiry ? kept : expiryOf(change);
      return { write: { value, ...expiry, ...typeOf(change) }, answer, sizeBytes: value.length };
    }
    case "delete":
      return { write: current === null ? undefined : { value: null }, answer, sizeBytes: 0 };
    case "append":
      return replaced(joined(held, held.length, change.value));
    case "overwrite":
      return change.value.length === 0
        ? { answer: null, sizeBytes: held.length }
        : replaced(joined(held, change.offset, change.value));
    case "increment": {
      const { amount, isWhole } = change;
      const present = answer === null ? "0" : decodeUtf8(answer);
      if (isWhole) checkWhole(present, amount);
      else if (parseUnits(present) === null || parseUnits(amount) === null) {
        throw new ImpossibleChange("not-a-number", "value is not a valid float");
      }
      // The replica adds the amount to the value that it holds, so the sum is not computed here.
      return { write: { value: encodeUtf8(amount), adds: true }, answer: null, sizeBytes: held.length };
    }
    case "expire": {
      const result = { answer, sizeBytes: held.length };
      const [present, next] = [current?.expiresMs ?? Infinity, change.expiresMs ?? Infinity];
      if (current === null || !change.only.every((condition) => HOLDS[condition](present, next))) {
        return result;
      }
      const { value, writtenMs: writtenAtMs } = current;
      return { write: { value, writtenAtMs, ...expiryOf(change), ...typeOf(current) }, ...result };
    }
  }
}

function typeOf(typed: { readonly contentType?: string } | null): { readonly contentType?: string } {
  return typed?.contentType === undefined ? {} : { contentType: typed.contentType };
}

const numberIn = (value: Uint8Array) => Number(decodeUtf8(value));

const MAY_SET: Readonly<
  Record<(AtomicChange & { kind: "set" })["when"], (present: Uint8Array | null, next: Uint8Array) => boolean>
> = {
  always: () => true,
  absent: (present) => present === null,
  present: (present) => present !== null,
  greater: (present, next) => present === null || numberIn(next) > numberIn(present),
  less: (present, next) => present === null || numberIn(next) < numberIn(present),
};

const HOLDS: Readonly<Record<ExpiryCondition, (presentMs: number, nextMs: number) => boolean>> = {
  none: (presentMs) => presentMs === Infinity,
  some: (presentMs) => presentMs < Infinity,
  later: (presentMs, nextMs) => nextMs > presentMs,
  sooner: (presentMs, nextMs) => nextMs < presentMs,
};

/** @throws {ImpossibleChange} when the value, the amount or their sum is not a whole number of 64 bits */
function checkWhole(value: string, amount: string): void {
  const [present, added] = [parseInt64(value), parseInt64(amount)];
  if (present === null || added === null) {
    throw new ImpossibleChange("not-a-number", "value is not an integer or out of range");
  }
  if (BigInt.asIntN(64, present + added) !== present + added) {
    throw new ImpossibleChange("not-a-number", "increment or decrement would overflow");
  }
}

const NO_BYTES = new Uint8Array(0);

/** Returns a copy of `held`, overwritten with `bytes` from `offset` on. The copy is longer if necessary. */
function joined(held: Uint8Array, offset: number, bytes: Uint8Array): Uint8Array {
  const sizeBytes = Math.max(held.length, offset + bytes.length);
  if (sizeBytes > LIMITS.valueBytes) {
    const message = `the value would have ${sizeBytes} bytes, the limit is ${LIMITS.valueBytes}`;
    throw new ImpossibleChange("too-large", message);
  }
  const whole = new Uint8Array(sizeBytes);
  whole.set(held);
  whole.set(bytes, offset);
  return whole;
}
