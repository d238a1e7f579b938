/**
 * The atomic changes. Each is a pure function from the present value of a key to its new value and a reply.
 * `batch.ts` applies them, and `lead.ts` makes that safe.
 */

import { decodeUtf8, encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import {
  bytes,
  flag,
  type Infer,
  integer,
  list,
  nullable,
  oneOf,
  optional,
  tagged,
  text,
} from "../../../storage/util/schema.ts";
import { isContentType } from "../object/object.ts";
import { formatDecimal, isTooLarge, parseInt64, parseUnits } from "./decimal.ts";

/** The time when a value expires, in milliseconds since the Unix epoch. Without this time, the value never expires. */
export interface Expiry {
  readonly expiresMs?: number;
}

/** A value as a change finds or leaves it. */
export interface KeyValue extends Expiry {
  readonly value: Uint8Array;
  readonly contentType?: string;
}

export function expiryOf(value: Expiry | null): Expiry {
  return value?.expiresMs === undefined ? {} : { expiresMs: value.expiresMs };
}

const value = bytes(LIMITS.valueBytes);
const expiresMs = optional(integer(0));
const ttlMs = optional(integer(1, LIMITS.ttlMs));
const contentType = optional(text(255, 1));
/**
 * A condition for changing the expiry time, as in Redis's EXPIRE. `none`: the key has no expiry time. `some`: it has
 * one. `later`, `sooner`: the new time is later or sooner than the old time.
 */
const expiryCondition = oneOf("none", "some", "later", "sooner");
export type ExpiryCondition = Infer<typeof expiryCondition>;

export const changeSchema = tagged("kind", {
  /** Change nothing, and return the values. This is the linearizable read. */
  read: {},
  /**
   * Write `value` (null deletes the key) if the key holds what the caller has seen, according to its `context`. If the
   * caller has seen no value, the key must have none. Otherwise nothing is written, and the values are returned.
   */
  compareAndSet: { value: nullable(value), context: bytes(LIMITS.frameBytes), ttlMs, expiresMs, contentType },
  /**
   * Set the value if `when` holds, and if the present value is `ifEqual`. `greater` and `less` require a new number
   * above or below the stored number.
   */
  set: {
    value,
    when: oneOf("always", "absent", "present", "greater", "less"),
    ifEqual: optional(value),
    keepsExpiry: flag,
    expiresMs,
    contentType,
  },
  /** Delete the key, if its present value is `ifEqual`. */
  delete: { ifEqual: optional(value) },
  append: { value },
  /** Overwrite the value's bytes from `offset` on. If the value is shorter than `offset`, it is padded with zeros. */
  overwrite: { offset: integer(0), value },
  /**
   * Add `amount`, such as `-1.5`, to the value (0 if missing). With `isWhole`, both must be 64-bit integers. `ttlMs`
   * applies only if the increment creates the key.
   */
  increment: { amount: text(1024), isWhole: flag, ttlMs },
  /** Change the expiry time of the value, if all conditions in `only` hold. */
  expire: { expiresMs, only: list(expiryCondition, 4) },
});
export type AtomicChange = Infer<typeof changeSchema>;

/** The key as one change of a batch finds it. */
export interface ChangeInput {
  /** The value of the winning sibling; null if the key is absent, deleted or expired. */
  readonly current: KeyValue | null;
  /** Whether the key has further values, which concurrent plain writes have left. */
  readonly hasSiblings: boolean;
  /** The cluster's time, in milliseconds since the Unix epoch. */
  readonly nowMs: number;
  /** Whether the key holds what the client with this context has seen. @throws {ImpossibleChange} `bad-context` */
  matches(context: Uint8Array): boolean;
}

export interface ChangeEffect {
  /** The new value; null deletes the key. Absent if nothing is written. */
  readonly next?: KeyValue | null;
  /** Whether `next` replaces all values of the key. Otherwise it replaces only the value that the change has seen. */
  readonly replacesAll?: boolean;
  /** The client's reply: the old value for `set`, `delete` and `expire`, the sum for `increment`, otherwise null. */
  readonly answer: Uint8Array | null;
  /** Whether the client gets all values of the key. */
  readonly showsValues?: boolean;
}

/**
 * Thrown if a change is impossible: the value is not a number or would be too large, or the context or the content type
 * is not valid.
 */
export class ImpossibleChange extends Error {
  override readonly name = "ImpossibleChange";
  constructor(readonly code: "not-a-number" | "too-large" | "bad-context" | "bad-request", message: string) {
    super(message);
  }
}

/** Whether a change writes no new value, so that a node with a full disk may still make it. */
export function needsNoSpace(change: AtomicChange): boolean {
  if (change.kind === "compareAndSet") return change.value === null;
  if (change.kind === "expire") return change.expiresMs === 0; // the Redis port sends 0 for a time that has passed
  return change.kind === "read" || change.kind === "delete";
}

/** Whether a change counts a time to live from now, and so needs the cluster's time. */
export function needsTime(change: AtomicChange): boolean {
  return "ttlMs" in change && change.ttlMs !== undefined;
}

/** Returns what a change writes and answers. @throws {ImpossibleChange} */
export function decideEffect(change: AtomicChange, input: ChangeInput): ChangeEffect {
  // No replica could decode a version with such a content type.
  if ("contentType" in change && change.contentType !== undefined && !isContentType(change.contentType)) {
    throw new ImpossibleChange("bad-request", "a content type has 1 to 255 printable characters of ASCII");
  }
  const { current, nowMs } = input;
  const answer = current?.value ?? null;
  const held = answer ?? NO_BYTES;
  const keeping = (value: Uint8Array): KeyValue => ({ value, ...expiryOf(current), ...typeOf(current) });
  switch (change.kind) {
    case "read":
      return { answer: null, showsValues: true };
    case "compareAndSet": {
      if (!input.matches(change.context)) return { answer: null, showsValues: true };
      const { value, ttlMs } = change;
      const expiry = ttlMs === undefined ? expiryOf(change) : { expiresMs: nowMs + ttlMs };
      return { next: value && { value, ...expiry, ...typeOf(change) }, replacesAll: true, answer: null };
    }
    case "set": {
      const { value, when, ifEqual, keepsExpiry } = change;
      if (!MAY_SET[when](answer, value) || !isExpected(answer, ifEqual)) return { answer };
      const expiry = expiryOf(keepsExpiry ? current : change);
      return { next: { value, ...expiry, ...typeOf(change) }, replacesAll: true, answer };
    }
    case "delete":
      if (current === null && !input.hasSiblings || !isExpected(answer, change.ifEqual)) return { answer };
      return { next: null, replacesAll: true, answer };
    case "append":
      return { next: keeping(joined(held, held.length, change.value)), answer: null };
    case "overwrite":
      if (change.value.length === 0) return { answer: null };
      return { next: keeping(joined(held, change.offset, change.value)), answer: null };
    case "increment": {
      const { amount, isWhole, ttlMs } = change;
      const sum = encodeUtf8(
        (isWhole ? addWhole : addDecimal)(answer === null ? "0" : decodeUtf8(answer), amount),
      );
      const isNew = current === null && ttlMs !== undefined;
      return { next: isNew ? { value: sum, expiresMs: nowMs + ttlMs } : keeping(sum), answer: sum };
    }
    case "expire": {
      const [present, next] = [current?.expiresMs ?? Infinity, change.expiresMs ?? Infinity];
      if (current === null || !change.only.every((condition) => HOLDS[condition](present, next))) {
        return { answer };
      }
      return { next: { value: held, ...expiryOf(change), ...typeOf(current) }, answer };
    }
  }
}

function typeOf(typed: { readonly contentType?: string } | null): { readonly contentType?: string } {
  return typed?.contentType === undefined ? {} : { contentType: typed.contentType };
}

function isExpected(present: Uint8Array | null, expected: Uint8Array | undefined): boolean {
  return expected === undefined || present !== null && equalBytes(present, expected);
}

const parseNumber = (value: Uint8Array) => Number(decodeUtf8(value));

const MAY_SET: Readonly<
  Record<(AtomicChange & { kind: "set" })["when"], (present: Uint8Array | null, next: Uint8Array) => boolean>
> = {
  always: () => true,
  absent: (present) => present === null,
  present: (present) => present !== null,
  greater: (present, next) => present === null || parseNumber(next) > parseNumber(present),
  less: (present, next) => present === null || parseNumber(next) < parseNumber(present),
};

const HOLDS: Readonly<Record<ExpiryCondition, (presentMs: number, nextMs: number) => boolean>> = {
  none: (presentMs) => presentMs === Infinity,
  some: (presentMs) => presentMs < Infinity,
  later: (presentMs, nextMs) => nextMs > presentMs,
  sooner: (presentMs, nextMs) => nextMs < presentMs,
};

/** @throws {ImpossibleChange} when the value, the amount or their sum is not a whole number of 64 bits */
function addWhole(value: string, amount: string): string {
  const [present, added] = [parseInt64(value), parseInt64(amount)];
  if (present === null || added === null) {
    throw new ImpossibleChange("not-a-number", "value is not an integer or out of range");
  }
  if (BigInt.asIntN(64, present + added) !== present + added) {
    throw new ImpossibleChange("not-a-number", "increment or decrement would overflow");
  }
  return String(present + added);
}

/** @throws {ImpossibleChange} when the value or the amount is not a decimal number, or their sum is too large */
function addDecimal(value: string, amount: string): string {
  const [present, added] = [parseUnits(value), parseUnits(amount)];
  if (present === null || added === null) {
    throw new ImpossibleChange("not-a-number", "value is not a valid float");
  }
  if (isTooLarge(present + added)) throw new ImpossibleChange("not-a-number", "the sum would be too large");
  return formatDecimal(present + added);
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
