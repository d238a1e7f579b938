/** Types for the value of a key before or after an atomic change. */

/** The time when a value expires, in milliseconds since the Unix epoch. Without this time, the value never expires. */
export interface Expiry {
  readonly expiresMs?: number;
}

export interface KeyValue extends Expiry {
  readonly value: Uint8Array;
  readonly contentType?: string;
}

export function expiryOf(value: Expiry | null): Expiry {
  return value?.expiresMs === undefined ? {} : { expiresMs: value.expiresMs };
}
