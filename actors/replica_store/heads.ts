/**
 * Scans only the heads (the first bytes) of records, and decodes them into objects without their values
 * (`ScanOptions.headsOnly`).
 */

import { type Entry, HEAD_BYTES, type ScanOptions, type ScanPage } from "../../storage/engine/engine.ts";
import type { Cut } from "../dynamo/merkle/digest.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { makeOutline } from "../dynamo/object/outline.ts";
import type { Records } from "./records.ts";

const PAGE = { limit: 256, limitBytes: 512 * 1024 };

/** An object that a scan has found. Its values may be empty (`actors/dynamo/object/outline.ts`). */
export interface Scanned {
  readonly object: StoredObject;
  readonly encoded: EncodedObject;
  /** The part of the record that was read. It is enough to compute the object hash of the whole record. */
  readonly read: Uint8Array;
}

/** Reads one page of record heads, for the keys after `after`, up to and including `upTo`. Skips damaged records. */
export function scanHeads(
  records: Records,
  partition: number,
  after: Cut,
  upTo: Cut = null,
  more: Partial<ScanOptions> = {},
): ScanPage {
  const range = { partition, ...after && { after }, ...upTo && { upTo } };
  return records.scan({ ...range, headsOnly: true, ...PAGE, onDamaged: () => {}, ...more });
}

/** Decodes a whole record. Returns null if it is damaged. */
export function readWhole(records: Records, record: EncodedObject): Scanned | null {
  const object = records.decode(record);
  return object && { object, encoded: record, read: record };
}

/** Whether {@link readHead} has to read the whole record. */
export function needsWhole({ record: head }: Entry): boolean {
  return head.length >= HEAD_BYTES && makeOutline(head) === null;
}

/**
 * Decodes the head (the first bytes) of a record into an object without values. Reads the whole record only if the head
 * lacks some of the metadata, as happens with large siblings. A record shorter than `HEAD_BYTES` keeps its
 * values. Returns null if the record is damaged or cannot be read.
 */
export function readHead(records: Records, partition: number, { key, record: head }: Entry): Scanned | null {
  if (head.length < HEAD_BYTES) return readWhole(records, head);
  let read = head;
  let encoded = makeOutline(head);
  if (encoded === null) {
    records.require(partition, [key]);
    const record = records.read(partition, key);
    if (!(record instanceof Uint8Array) || records.decode(record) === null) return null;
    read = record;
    encoded = makeOutline(record)!;
  }
  const object = records.decode(encoded);
  return object && { object, encoded, read };
}
