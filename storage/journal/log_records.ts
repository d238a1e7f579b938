/**
 * The records that engines write to their logs. `storage/FORMAT.md` has their grammar.
 *
 * @module
 */

import { putU16, putU32, u16At, u32At } from "../util/bytes.ts";
import type { Change } from "../engine/engine.ts";
import type { Journal } from "./journal.ts";
import type { JournalOptions, JournalRecord, LossRecord } from "./options.ts";
import { LARGE_BYTES } from "../keys/arena.ts";
import type { KeyIndex } from "../keys/key_index.ts";

/** Type of a record with changes that belong together. After a crash, either all of them are replayed or none. */
export const CHANGES_RECORD = 1;
export const DROP_RECORD = 2;
export const STORE_ID_RECORD = 3;

export const STORE_ID_BYTES = 16;
export const CHANGE_HEADER_BYTES = 8;
/** The value of the length field in the header of a change that removes its key. */
export const REMOVED = 0xffffffff;

/** Buffers for the headers of changes. Later calls reuse them, because `Journal.append` copies the bytes. */
const HEADERS: Uint8Array[] = [];

const NOTHING = new Uint8Array(0);

/** Encode changes as the payload of a {@link CHANGES_RECORD}. The next call overwrites the returned buffers. */
export function encodeChanges(changes: readonly Change[]): Uint8Array[] {
  const parts = new Array<Uint8Array>(3 * changes.length);
  for (let i = 0; i < changes.length; i++) {
    const change = changes[i]!;
    const header = HEADERS[i] ??= new Uint8Array(CHANGE_HEADER_BYTES);
    putChangeHeader(header, 0, change);
    parts[3 * i] = header;
    parts[3 * i + 1] = change.key;
    parts[3 * i + 2] = change.record ?? NOTHING;
  }
  return parts;
}

export function putChangeHeader(bytes: Uint8Array, at: number, { partition, key, record }: Change): void {
  const recordBytes = record === null ? REMOVED : record.length;
  putU32(bytes, putU16(bytes, putU16(bytes, at, partition), key.length), recordBytes);
}

/** Decode the change at `payload[at]` without copying its key and record. Returns null if the change is incomplete. */
export function changeAt(payload: Uint8Array, at: number): Change & { readonly end: number } | null {
  const keyAt = at + CHANGE_HEADER_BYTES;
  if (keyAt > payload.length) return null;
  const recordAt = keyAt + u16At(payload, at + 2);
  const recordBytes = u32At(payload, at + 4);
  const end = recordBytes === REMOVED ? recordAt : recordAt + recordBytes;
  if (end > payload.length) return null;
  const record = recordBytes === REMOVED ? null : payload.subarray(recordAt, end);
  return { partition: u16At(payload, at), key: payload.subarray(keyAt, recordAt), record, end };
}

export function encodeDrop(partition: number): Uint8Array {
  return Uint8Array.of(partition >>> 8, partition);
}

type ReplayedKeys = Pick<KeyIndex, "apply" | "drop">;

/** Apply the changes of a record to `keys`. Returns false, and changes nothing, if the record is invalid. */
export function replayRecord({ type, payload, segment }: JournalRecord, keys: ReplayedKeys): boolean {
  if (type === DROP_RECORD && payload.length === 2) {
    keys.drop(u16At(payload, 0));
    return true;
  }
  if (type !== CHANGES_RECORD) return false;
  const changes: Change[] = [];
  for (let at = 0; at < payload.length;) {
    const change = changeAt(payload, at);
    if (change === null || change.key.length === 0) return false;
    changes.push(change);
    at = change.end;
  }
  for (const { partition, key, record } of changes) {
    // Copy large records here: `keys.apply` copies only small ones, and the caller will overwrite `payload`.
    const isLarge = record !== null && record.length >= LARGE_BYTES;
    keys.apply({ partition, key, record: isLarge ? record.slice() : record }, segment);
  }
  return true;
}

/** The random id of a store (`Engine.storeId`), and the place in the log where it is recorded. */
export interface StoreId {
  readonly bytes: Uint8Array;
  /** The newest log segment in which the id is recorded. */
  readonly segment: number;
}

/** Returns a journal record that gives the store a new random id. */
export function newStoreId({ random }: Pick<JournalOptions, "random">): LossRecord {
  return { type: STORE_ID_RECORD, payload: random.bytes(STORE_ID_BYTES) };
}

export function appendStoreId(journal: Journal, bytes: Uint8Array): StoreId {
  journal.append(STORE_ID_RECORD, [bytes]);
  return { bytes, segment: journal.segment };
}
