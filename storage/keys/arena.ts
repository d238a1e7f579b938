/**
 * Stores the keys of an engine in memory, and for some engines also the records.
 *
 * A Map with one object per key would be simpler. But with a million keys, the garbage collector would have to visit
 * several million objects again and again, and requests would wait for it. Here each key has an entry number, and typed
 * arrays map this number to the fields of the entry. The key and its record are stored in a slab, an array of 256 KiB.
 *
 * Bytes in a slab are never overwritten, because callers may still use views of them, for example in a reply that is
 * not sent yet. A new record is written to the end of the current slab, together with its key. When less than half of a
 * slab is live, its live entries are copied to the current slab, and the slab is dropped (compare Rumble et al.,
 * "Log-structured Memory for DRAM-based Storage", FAST 2014, section 2). Records of 32 KiB or more are not in slabs.
 *
 * @module
 */

const SLAB_BYTES = 256 * 1024;
/** Size of the first slab (a buffer for keys and records). Each later one is 4 times larger, up to `SLAB_BYTES`. */
const FIRST_SLAB_BYTES = 4 * 1024;
/** The factor by which a full array grows. A factor of 2 would waste more memory. */
export const GROWTH = 1.5;
/** A record of at least this size is not copied to a slab: the arena keeps the caller's array instead. */
export const LARGE_BYTES = 32 * 1024;

interface ArenaSlab {
  readonly bytes: Uint8Array;
  usedBytes: number;
  liveBytes: number;
  /** All entries that were ever written to this slab. */
  readonly entries: number[];
}

export function grown<T extends Int32Array | Uint32Array | Float64Array>(larger: T, old: T): T {
  larger.set(old);
  return larger;
}

// The positions of an entry's fields in `#fields`. The fields are adjacent, so that a look-up reads one cache line.
/** The index of the slab in `#slabs`, or -1 if the entry number is not in use. */
const SLAB = 0;
const OFFSET = 1;
const RECORD_BYTES = 2;
/** The partition in the upper 16 bits, and the size of the key in the lower 16 bits. */
const KEY = 3;
const SEGMENT = 4;
const FIELDS = 5;

export class Arena {
  #fields = new Int32Array(FIELDS * 512);
  /** Maps entry numbers to records of at least {@link LARGE_BYTES}. All other records are in slabs. */
  readonly #large = new Map<number, Uint8Array>();

  readonly #slabs: (ArenaSlab | null)[] = [];
  readonly #freeSlabs: number[] = [];
  #current = -1;
  liveBytes = 0;
  /** The lowest entry number that was never used. Each lower number is either in use or in `#free`. */
  end = 0;
  readonly #free: number[] = [];

  get slabBytes(): number {
    return this.#slabs.reduce((sum, slab) => sum + (slab?.bytes.length ?? 0), 0);
  }

  has(entry: number): boolean {
    return this.#fields[FIELDS * entry + SLAB]! >= 0;
  }

  /** Add a key. Returns its entry number. A large record is not copied, so do not change its array afterwards. */
  add(partition: number, key: Uint8Array, record: Uint8Array): number {
    const entry = this.#free.length > 0 ? this.#free.pop()! : this.end++;
    if (FIELDS * entry >= this.#fields.length) {
      const entries = Math.ceil(GROWTH * entry);
      this.#fields = grown(new Int32Array(FIELDS * entries), this.#fields);
    }
    this.#fields[FIELDS * entry + KEY] = partition << 16 | key.length;
    this.#store(entry, key, 0, record);
    return entry;
  }

  replace(entry: number, record: Uint8Array): void {
    const bytes = this.bytes(entry);
    const keyAt = this.keyAt(entry);
    this.#forget(entry);
    this.#store(entry, bytes, keyAt, record);
  }

  /** Remove an entry. A key that is added later may get the same entry number. */
  remove(entry: number): void {
    this.#forget(entry);
    this.#free.push(entry);
  }

  partition(entry: number): number {
    return this.#fields[FIELDS * entry + KEY]! >>> 16;
  }

  /** Returns the number stored with `setSegment`. It is usually the log segment that has the key's latest change. */
  segment(entry: number): number {
    return this.#fields[FIELDS * entry + SEGMENT]!;
  }

  setSegment(entry: number, segment: number): void {
    this.#fields[FIELDS * entry + SEGMENT] = segment;
  }

  key(entry: number): Uint8Array {
    const offset = this.keyAt(entry);
    return this.bytes(entry).subarray(offset, offset + this.keyBytes(entry));
  }

  record(entry: number): Uint8Array {
    const sizeBytes = this.recordBytes(entry);
    if (sizeBytes >= LARGE_BYTES) return this.#large.get(entry)!;
    const offset = this.keyAt(entry) + this.keyBytes(entry);
    return this.bytes(entry).subarray(offset, offset + sizeBytes);
  }

  /** Returns the buffer that contains an entry's key. A small record is stored in the same buffer, after the key. */
  bytes(entry: number): Uint8Array {
    return this.#slabs[this.#fields[FIELDS * entry + SLAB]!]!.bytes;
  }

  /** The offset of an entry's key in the array that {@link Arena.bytes} returns. */
  keyAt(entry: number): number {
    return this.#fields[FIELDS * entry + OFFSET]!;
  }

  keyBytes(entry: number): number {
    return this.#fields[FIELDS * entry + KEY]! & 0xffff;
  }

  /** Four bytes of an entry's key, from byte `from` on, as a number. Bytes after the end of the key are zeros. */
  keyWord(entry: number, from: number): number {
    const bytes = this.bytes(entry);
    const at = this.keyAt(entry) + from;
    const left = this.keyBytes(entry) - from;
    if (left >= 4) {
      return (bytes[at]! << 24 | bytes[at + 1]! << 16 | bytes[at + 2]! << 8 | bytes[at + 3]!) >>> 0;
    }
    let word = 0;
    for (let i = 0; i < 4; i++) word = word << 8 | (i < left ? bytes[at + i]! : 0);
    return word >>> 0;
  }

  recordBytes(entry: number): number {
    return this.#fields[FIELDS * entry + RECORD_BYTES]!;
  }

  sizeBytes(entry: number): number {
    return this.keyBytes(entry) + this.recordBytes(entry);
  }

  hasKey(entry: number, key: Uint8Array): boolean {
    return this.compareWith(entry, key) === 0;
  }

  /** Compare the keys of two entries, like `compareBytes`. */
  compare(a: number, b: number): number {
    return this.compareWith(a, this.bytes(b), this.keyAt(b), this.keyBytes(b));
  }

  /** Compare the key of an entry with the `sizeBytes` bytes that begin at `other[at]`. */
  compareWith(entry: number, other: Uint8Array, at = 0, sizeBytes: number = other.length): number {
    const bytes = this.bytes(entry);
    const keyAt = this.keyAt(entry);
    const keyBytes = this.keyBytes(entry);
    const shorter = keyBytes < sizeBytes ? keyBytes : sizeBytes;
    for (let i = 0; i < shorter; i++) {
      const difference = bytes[keyAt + i]! - other[at + i]!;
      if (difference !== 0) return difference;
    }
    return keyBytes - sizeBytes;
  }

  #sizeInSlab(entry: number): number {
    const recordBytes = this.recordBytes(entry);
    return this.keyBytes(entry) + (recordBytes < LARGE_BYTES ? recordBytes : 0);
  }

  /** Store an entry's key and record. The key is copied from the array `from`, starting at the index `keyAt`. */
  #store(entry: number, from: Uint8Array, keyAt: number, record: Uint8Array): void {
    const keyBytes = this.keyBytes(entry);
    this.#fields[FIELDS * entry + RECORD_BYTES] = record.length;
    this.liveBytes += keyBytes + record.length;
    const isLarge = record.length >= LARGE_BYTES;
    // Copy a large record if it is a view into a much larger buffer, so that the buffer can be garbage-collected.
    if (isLarge) {
      const wastes = record.buffer.byteLength > record.length + LARGE_BYTES;
      this.#large.set(entry, wastes ? record.slice() : record);
    }
    const { bytes } = this.#claim(entry, keyBytes + (isLarge ? 0 : record.length));
    const offset = this.keyAt(entry);
    for (let i = 0; i < keyBytes; i++) bytes[offset + i] = from[keyAt + i]!;
    if (!isLarge) bytes.set(record, offset + keyBytes);
  }

  /** Reserve space for an entry in the current slab, or in a new one. */
  #claim(entry: number, sizeBytes: number): ArenaSlab {
    let slab = this.#slabs[this.#current];
    if (!slab || slab.usedBytes + sizeBytes > slab.bytes.length) {
      const full = this.#current;
      const usualBytes = Math.min(SLAB_BYTES, slab ? 4 * slab.bytes.length : FIRST_SLAB_BYTES);
      const bytes = new Uint8Array(Math.max(sizeBytes, usualBytes));
      slab = { bytes, usedBytes: 0, liveBytes: 0, entries: [] };
      this.#current = this.#freeSlabs.pop() ?? this.#slabs.length;
      this.#slabs[this.#current] = slab;
      if (full >= 0) this.#collectIfSparse(full);
      // Moving live entries out of the old slab may have filled the new one, so check its space again.
      return this.#claim(entry, sizeBytes);
    }
    this.#fields[FIELDS * entry + SLAB] = this.#current;
    this.#fields[FIELDS * entry + OFFSET] = slab.usedBytes;
    slab.entries.push(entry);
    slab.usedBytes += sizeBytes;
    slab.liveBytes += sizeBytes;
    return slab;
  }

  #forget(entry: number): void {
    this.liveBytes -= this.sizeBytes(entry);
    const index = this.#fields[FIELDS * entry + SLAB]!;
    this.#slabs[index]!.liveBytes -= this.#sizeInSlab(entry);
    this.#fields[FIELDS * entry + SLAB] = -1;
    if (this.#large.size > 0) this.#large.delete(entry);
    if (index !== this.#current) this.#collectIfSparse(index);
  }

  /** If less than half of a slab is live, move its live entries to the current slab and drop it. */
  #collectIfSparse(index: number): void {
    const slab = this.#slabs[index];
    if (!slab || slab.liveBytes * 2 >= slab.usedBytes) return;
    for (const entry of slab.entries) {
      if (this.#fields[FIELDS * entry + SLAB] !== index) continue;
      const offset = this.keyAt(entry);
      const sizeBytes = this.#sizeInSlab(entry);
      const target = this.#claim(entry, sizeBytes);
      target.bytes.set(slab.bytes.subarray(offset, offset + sizeBytes), this.keyAt(entry));
    }
    this.#slabs[index] = null;
    this.#freeSlabs.push(index);
  }
}
