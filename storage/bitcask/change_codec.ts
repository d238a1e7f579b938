/**
 * Encodes and decodes the changes in a bitcask log. `storage/FORMAT.md` describes their bytes, and explains why each
 * change has a checksum and a sequence number of its own.
 *
 * @module
 */

import { crc32 } from "node:zlib";
import { putU32, putU64, u16At, u32At, u64At } from "../util/bytes.ts";
import type { Change } from "../engine/engine.ts";
import { BY_REFERENCE_BYTES } from "../journal/batch.ts";
import { RECORD_HEADER_BYTES } from "../journal/format.ts";
import type { FoundRecord } from "../journal/reader.ts";
import {
  changeAt,
  CHANGES_RECORD,
  putChangeHeader,
  REMOVED,
  STORE_ID_BYTES,
  STORE_ID_RECORD,
} from "../journal/log_records.ts";

const CRC_BYTES = 4;
/** Size of the checksum and the sequence number at the beginning of each encoded change. */
const PREFIX_BYTES = 12;
export const CHANGE_HEADER_BYTES = 20;

const SCRATCH_BYTES = BY_REFERENCE_BYTES - 1;
/** Buffer for encoded changes. Later calls reuse it, because `Journal.append` copies the bytes. */
let scratch = new Uint8Array(SCRATCH_BYTES);

/** The metadata of a change in a log segment: its key, position and size, but not the stored value. */
export interface Placed {
  /** The sequence number of the change. It is greater than that of every earlier change. */
  readonly sequence: number;
  readonly partition: number;
  /** The key. It is empty if the change drops a whole partition, or if the change is {@link NOTHING}. */
  readonly key: Uint8Array;
  /** Size of the record. {@link REMOVED} if the change removes a key or drops a partition. */
  readonly recordBytes: number;
  readonly offset: number;
}

export interface PlacedChange extends Placed {
  readonly record: Uint8Array | null;
}

/** A decoded journal record: either the store's id or a list of key changes. Its arrays point into the payload. */
export interface DecodedRecord {
  readonly storeId: Uint8Array | null;
  readonly changes: readonly PlacedChange[];
}

/** A change that affects no key. Writing it only records the next sequence number in the log. */
export const NOTHING: Change = { partition: 0, key: new Uint8Array(0), record: new Uint8Array(0) };

/** A change that removes every key of a partition. */
export function createDrop(partition: number): Change {
  return { partition, key: new Uint8Array(0), record: null };
}

/** Size of an encoded change. If `recordBytes` is {@link REMOVED}, the change has no record. */
export function changeBytes(keyBytes: number, recordBytes: number): number {
  return CHANGE_HEADER_BYTES + keyBytes + (recordBytes === REMOVED ? 0 : recordBytes);
}

/** Encode changes for the journal, numbering them from `sequence`. The next call overwrites the returned buffers. */
export function encodeChanges(changes: readonly Change[], sequence: number): Uint8Array[] {
  const parts: Uint8Array[] = [];
  let from = 0;
  let at = 0;
  for (const change of changes) {
    const { key, record } = change;
    const isLong = record !== null && record.length >= BY_REFERENCE_BYTES / 2;
    const copiedBytes = changeBytes(key.length, isLong ? 0 : record?.length ?? 0);
    if (at + copiedBytes > scratch.length) {
      parts.push(scratch.subarray(from, at));
      scratch = new Uint8Array(SCRATCH_BYTES); // `parts` still refers to the old array
      from = 0;
      at = 0;
    }
    const start = at;
    putU64(scratch, start + CRC_BYTES, sequence++);
    putChangeHeader(scratch, start + PREFIX_BYTES, change);
    scratch.set(key, start + CHANGE_HEADER_BYTES);
    if (record !== null && !isLong) scratch.set(record, start + CHANGE_HEADER_BYTES + key.length);
    at += copiedBytes;
    const crc = crc32(scratch.subarray(start + CRC_BYTES, at));
    putU32(scratch, start, isLong ? crc32(record, crc) : crc);
    if (!isLong) continue;
    parts.push(scratch.subarray(from, at), record);
    from = at;
  }
  parts.push(scratch.subarray(from, at));
  return parts;
}

/** Decode a journal record. Returns null if the record is invalid, or if the checksum of a change is wrong. */
export function decodeRecord(
  { type, payload, offset }: Pick<FoundRecord, "type" | "payload" | "offset">,
): DecodedRecord | null {
  if (type === STORE_ID_RECORD) {
    return payload.length === STORE_ID_BYTES ? { storeId: payload.slice(), changes: [] } : null;
  }
  const changes = type === CHANGES_RECORD ? decodeChanges(payload, offset + RECORD_HEADER_BYTES) : null;
  return changes && { storeId: null, changes };
}

/** Decode the changes in a payload that begins at `payloadOffset` in its segment. Null if a change is damaged. */
export function decodeChanges(payload: Uint8Array, payloadOffset = 0): PlacedChange[] | null {
  const changes: PlacedChange[] = [];
  for (let at = 0; at < payload.length;) {
    const change = changeAt(payload, at + PREFIX_BYTES);
    if (change === null) return null;
    if (change.key.length === 0 && change.record?.length) return null;
    const { partition, key, record, end } = change;
    if (crc32(payload.subarray(at + CRC_BYTES, end)) !== u32At(payload, at)) return null;
    const sequence = u64At(payload, at + CRC_BYTES);
    const recordBytes = record?.length ?? REMOVED;
    changes.push({ sequence, partition, key, recordBytes, offset: payloadOffset + at, record });
    at = end;
  }
  return changes;
}

/** Whether `bytes` are an intact change that has this sequence number and sets the record of this key. */
export function isChange(bytes: Uint8Array, sequence: number, partition: number, key: Uint8Array): boolean {
  const keyBytes = key.length;
  if (u64At(bytes, 4) !== sequence) return false;
  if (u16At(bytes, 12) !== partition || u16At(bytes, 14) !== keyBytes) return false;
  if (u32At(bytes, 16) !== bytes.length - CHANGE_HEADER_BYTES - keyBytes) return false;
  for (let i = 0; i < keyBytes; i++) if (bytes[CHANGE_HEADER_BYTES + i] !== key[i]) return false;
  return crc32(bytes.subarray(CRC_BYTES)) === u32At(bytes, 0);
}
