/** The value under the key of a lock, as JSON: `{"token":7,"holder":"9f…","endsMs":1798315200000}`. */

import { decodeUtf8 } from "../../storage/util/bytes.ts";

export interface LockValue {
  /** The fencing token of the latest holder; 0 if the lock was never taken. */
  readonly token: number;
  /** The random id of the holder, as 32 hex digits; null if the lock is released. */
  readonly holder: string | null;
  /** The end of the lease in the cluster's time, in milliseconds since the Unix epoch. */
  readonly endsMs: number;
}

const NEVER_TAKEN: LockValue = { token: 0, holder: null, endsMs: 0 };
/** Accepts only the exact format that `encodeLock` writes, so that other values are not mistaken for a lock. */
const FORM = /^\{"token":[1-9]\d{0,14},"holder":(null|"[0-9a-f]{32}"),"endsMs":(0|[1-9]\d{0,14})\}$/;

export function encodeLock({ token, holder, endsMs }: LockValue): string {
  return JSON.stringify({ token, holder, endsMs });
}

/** Decodes a lock from the values of its key. Returns null if they are not a valid lock, which never has siblings. */
export function decodeLock(values: readonly Uint8Array[]): LockValue | null {
  if (values.length === 0) return NEVER_TAKEN;
  const text = decodeUtf8(values[0]!);
  return values.length === 1 && FORM.test(text) ? JSON.parse(text) : null;
}
