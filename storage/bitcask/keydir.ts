/**
 * The keydir has all keys of a store, and knows where on disk the latest record of each key is.
 *
 * The {@link Arena} gives each key an entry number. Typed arrays map this number to the place of the record on disk.
 * One object per key would be simpler, but would slow down the garbage collector.
 *
 * @module
 */

import { grown, GROWTH } from "../keys/arena.ts";
import { KeyIndex } from "../keys/key_index.ts";
import { hashKey } from "../keys/key_table.ts";
import { REMOVED } from "../journal/log_records.ts";
import { changeBytes, type Placed } from "./change_codec.ts";

/** How much of a segment is still in use. */
interface Use {
  writtenBytes: number;
  /** Total size of the segment's live changes: those that hold the latest record of their key. */
  liveBytes: number;
  keys: number;
}

/** A key, and the sequence number of one of its records. */
export type KeyVersion = Pick<Placed, "partition" | "key" | "sequence">;

const NO_BYTES = new Uint8Array(0);

export class Keydir {
  /** All keys. `index.arena.segment` returns the segment that has the record of a key. */
  readonly index = new KeyIndex();
  /** Maps each entry number to the offset of the key's latest change in its segment. */
  offset = new Uint32Array(1024);
  recordBytes = new Uint32Array(1024);
  /** Maps each entry number to the sequence number of the key's latest change. */
  sequence = new Float64Array(1024);
  /**
   * The entries whose record was damaged when it was last read, or was found cut off when the store was
   * opened.
   */
  readonly unreadable = new Set<number>();
  readonly #uses = new Map<number, Use>();
  liveBytes = 0;
  liveOnDiskBytes = 0;
  /** The sequence number of the last change; 0 when there is none. */
  lastSequence = 0;

  find(partition: number, key: Uint8Array): number {
    return this.index.find(partition, hashKey(key), key);
  }

  /** Update the keydir with a change that was written to `segment`. */
  apply({ sequence, partition, key, recordBytes, offset }: Placed, segment: number): void {
    this.lastSequence = sequence;
    if (key.length === 0 && recordBytes === 0) return;
    const { arena } = this.index;
    const use = this.#useOf(segment);
    use.writtenBytes += changeBytes(key.length, recordBytes);
    if (key.length === 0) return this.index.drop(partition, (entry) => this.#count(entry, -1));
    const hash = hashKey(key);
    let entry = this.index.find(partition, hash, key);
    if (entry >= 0) this.#count(entry, -1);
    if (recordBytes === REMOVED) {
      if (entry >= 0) this.index.remove(entry);
      return;
    }
    if (entry < 0) entry = this.index.insert(partition, hash, key, NO_BYTES);
    if (entry >= this.offset.length) this.#grow();
    arena.setSegment(entry, segment);
    this.offset[entry] = offset;
    this.recordBytes[entry] = recordBytes;
    this.sequence[entry] = sequence;
    this.#count(entry, 1);
  }

  /** Whether the key's current record was written by the change with this sequence number. */
  isLive(partition: number, key: Uint8Array, sequence: number): boolean {
    const entry = this.find(partition, key);
    return entry >= 0 && this.sequence[entry] === sequence;
  }

  /** Number of keys whose latest record is in this segment. */
  keysIn(segment: number): number {
    return this.#uses.get(segment)?.keys ?? 0;
  }

  /** Returns the keys whose latest record is in this segment. This scans all keys of the store. */
  listKeysIn(segment: number): KeyVersion[] {
    const { arena } = this.index;
    const keys: KeyVersion[] = [];
    for (let entry = 0; entry < arena.end; entry++) {
      if (arena.has(entry) && arena.segment(entry) === segment) keys.push(this.versionOf(entry));
    }
    return keys;
  }

  versionOf(entry: number): KeyVersion {
    const { arena } = this.index;
    return {
      partition: arena.partition(entry),
      key: arena.key(entry).slice(),
      sequence: this.sequence[entry]!,
    };
  }

  /** The size on disk of the latest records that are in this segment. */
  liveBytesIn(segment: number): number {
    return this.#uses.get(segment)?.liveBytes ?? 0;
  }

  /** The newest segment with records that were overwritten or removed later; 0 if there is none. */
  newestDirty(): number {
    let newest = 0;
    for (const [segment, { writtenBytes, liveBytes }] of this.#uses) {
      if (writtenBytes > liveBytes && segment > newest) newest = segment;
    }
    return newest;
  }

  forgetBefore(segment: number): void {
    for (const number of [...this.#uses.keys()]) if (number < segment) this.#uses.delete(number);
  }

  /** Add the record of an entry to the totals of live records if `sign` is 1. Subtract the record if `sign` is -1. */
  #count(entry: number, sign: 1 | -1): void {
    const use = this.#useOf(this.index.arena.segment(entry));
    const keyBytes = this.index.arena.keyBytes(entry);
    const recordBytes = this.recordBytes[entry]!;
    const onDiskBytes = changeBytes(keyBytes, recordBytes);
    if (sign < 0) this.unreadable.delete(entry);
    use.keys += sign;
    use.liveBytes += sign * onDiskBytes;
    this.liveOnDiskBytes += sign * onDiskBytes;
    this.liveBytes += sign * (keyBytes + recordBytes);
  }

  #useOf(segment: number): Use {
    let use = this.#uses.get(segment);
    if (use === undefined) {
      use = { writtenBytes: 0, liveBytes: 0, keys: 0 };
      this.#uses.set(segment, use);
    }
    return use;
  }

  #grow(): void {
    const length = Math.ceil(GROWTH * this.offset.length);
    this.offset = grown(new Uint32Array(length), this.offset);
    this.recordBytes = grown(new Uint32Array(length), this.recordBytes);
    this.sequence = grown(new Float64Array(length), this.sequence);
  }
}
