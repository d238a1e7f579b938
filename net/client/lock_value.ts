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
/** Only the exact form counts, so that a lock never overwrites the data of an application. */
const FORM = /^\{"token":[1-9]\d{0,14},"holder":(null|"[0-9a-f]{32}"),"endsMs":(0|[1-9]\d{0,14})\}$/;

export function encodeLock({ token, holder, endsMs }: LockValue): string {
  return JSON.stringify({ token, holder, endsMs });
}

/**
 * Returns the lock that the values of a key stand for; null if one of them is no lock. An import may have added an old
 * value of the lock as a sibling. Then the highest token counts, and its latest lease.
 */
export function decodeLock(values: readonly Uint8Array[]): LockValue | null {
  const texts = values.map(decodeUtf8);
  if (!texts.every((text) => FORM.test(text))) return null;
  const locks = texts.map((text): LockValue => JSON.parse(text));
  return locks.sort((a, b) => b.token - a.token || b.endsMs - a.endsMs)[0] ?? NEVER_TAKEN;
}
