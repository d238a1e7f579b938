/**
 * Reads the records of an engine, and checks them before they are used. No function here throws: errors are logged, and
 * damaged records are also counted.
 */

import { type Engine, isDamage } from "../../storage/engine/engine.ts";
import type { Log, LogFields } from "../../storage/env/environment.ts";
import { type StoredObject, verifyValues } from "../dynamo/object/object.ts";
import { decodeObject } from "../dynamo/object/codec.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";

/** Why a record cannot be read. `unreadable`: the disk cannot read it now. `unavailable`: the store is closed. */
export type RecordTrouble = "unreadable" | "unavailable";

/** Sent in place of a damaged record. The coordinator fails to decode it, and then repairs this replica. */
const DAMAGED: EncodedObject = new Uint8Array(0);

export class Records {
  /** How many unexpected events, such as a damaged record, were logged since the start. */
  alarms = 0;
  /** Whether the store is closed. A closed store reads no records. */
  isClosed = false;

  constructor(readonly engine: Engine, readonly log: Log) {}

  /** Returns the record of a key, null if there is none, or why it cannot be read. */
  read(partition: number, key: Uint8Array): EncodedObject | null | RecordTrouble {
    if (this.isClosed) return "unavailable";
    try {
      return this.engine.get(partition, key);
    } catch (error) {
      this.unreadable("a record could not be read", error);
      return isDamage(error) ? DAMAGED : "unreadable";
    }
  }

  /** Decodes a record. If it is damaged, logs this and returns null: a damaged object must never be merged. */
  decode(record: EncodedObject): StoredObject | null {
    try {
      const object = decodeObject(record);
      if (verifyValues(object)) return object;
      this.alarm("a value does not match its CRC-32C");
    } catch (error) {
      this.alarm("a record could not be decoded", { error: String(error) });
    }
    return null;
  }

  /** Logs and counts an event that should never happen. */
  alarm(message: string, fields: LogFields = {}): void {
    this.alarms++;
    this.log.error(message, fields);
  }

  /** Logs a failed read. Only data corruption also increments `alarms`, because other disk errors may be temporary. */
  unreadable(message: string, error: unknown): void {
    const fields = { error: String(error) };
    if (isDamage(error)) this.alarm(message, fields);
    else this.log.warn(message, fields);
  }
}
