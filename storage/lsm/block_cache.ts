/**
 * A cache of fixed size for the blocks that were read lately.
 *
 * A Map from blocks to arrays would be simpler. But V8 takes longer to create an array (2 us) than the system takes to
 * read 4 KiB into it. Here blocks are read into slots of slabs that stay in memory. A hash table in typed arrays finds
 * the slot of a block.
 *
 * The clock algorithm chooses the slot for a new block. It checks the slots in a circle, and takes the first slot that
 * was not used since the last check (Corbató, "A Paging Experiment with the Multics System", 1968). This is nearly the
 * least recently used slot, and a hit only has to set one byte.
 *
 * Random reads of a large store seldom need a block twice. Keeping each block would push out the useful ones, and a
 * read into memory that the processor has not used lately costs a fifth more. So a block gets a slot only when it
 * misses the second time in a short while (the doorkeeper of Einziger, Friedman and Manes, "TinyLFU", 2017).
 *
 * A slot is used for other blocks later. So callers must copy the bytes that they want to keep. A block that is longer
 * than a slot is not cached.
 *
 * @module
 */

const SLAB_SLOTS = 256;
/** The cache remembers one recent miss for this many slots, but at least `MIN_MISSES`. */
const SLOTS_PER_MISS = 8;
const MIN_MISSES = 1024;

/** Caches blocks of tables. The cache key is the number of the table and the number of the block in that table. */
export class BlockCache {
  readonly slotBytes: number;
  readonly #slots: number;
  /** The buffer of each cache slot. Buffers are allocated lazily, for many slots at a time. */
  readonly #bytes: Uint8Array[] = [];
  /** The offsets at which the block in each slot begins and ends. The caller sets them after writing the block. */
  readonly from: Uint32Array;
  readonly to: Uint32Array;
  /** The block in each slot: its table (0 if there is none), its number, and whether it was used lately. */
  readonly #table: Uint32Array;
  readonly #block: Uint32Array;
  readonly #used: Uint8Array;
  /** A chained hash table. `#heads` has each bucket's first slot, and `#next` links the slots (slot + 1; 0 is none). */
  readonly #heads: Uint32Array;
  readonly #next: Uint32Array;
  readonly #mask: number;
  /** The hashes of blocks that have missed lately. A new hash replaces the one at its position. */
  readonly #missed: Int32Array;
  #hand = 0;
  /** Slots whose blocks were forgotten. They are used first, so the cache grows only if its blocks are still needed. */
  readonly #free: number[] = [];

  /** `sizeBytes` is the memory for all slots together. `slotBytes` is the maximum size of a cached block. */
  constructor(sizeBytes: number, slotBytes: number) {
    this.slotBytes = slotBytes;
    this.#slots = Math.max(1, Math.floor(sizeBytes / slotBytes));
    this.#table = new Uint32Array(this.#slots);
    this.#block = new Uint32Array(this.#slots);
    this.from = new Uint32Array(this.#slots);
    this.to = new Uint32Array(this.#slots);
    this.#used = new Uint8Array(this.#slots);
    this.#mask = 2 ** Math.ceil(Math.log2(this.#slots + 1)) - 1;
    this.#heads = new Uint32Array(this.#mask + 1);
    this.#next = new Uint32Array(this.#slots);
    this.#missed = new Int32Array(Math.max(MIN_MISSES, Math.floor(this.#slots / SLOTS_PER_MISS)));
  }

  /** The slot of a block, or -1. Valid until the next {@link BlockCache.claim}. */
  find(table: number, block: number): number {
    let slot = this.#heads[this.#hash(table, block)]! - 1;
    while (slot >= 0 && (this.#table[slot] !== table || this.#block[slot] !== block)) {
      slot = this.#next[slot]! - 1;
    }
    if (slot >= 0) this.#used[slot] = 1;
    return slot;
  }

  /** Note that a block was not found. Returns whether it is worth a slot, because it has missed lately, too. */
  admits(table: number, block: number): boolean {
    const hash = hashBlock(table, block);
    const at = (hash >>> 1) % this.#missed.length;
    if (this.#missed[at] === hash) return true;
    this.#missed[at] = hash;
    return false;
  }

  /** Reserve a slot for a block that is not cached. The caller must write the block to the slot at once. */
  claim(table: number, block: number): number {
    const slot = this.#free.pop() ?? this.#evict();
    if (this.#bytes[slot] === undefined) this.#makeSlab(slot);
    this.#table[slot] = table;
    this.#block[slot] = block;
    this.#used[slot] = 0; // a block that is read only once is replaced first
    const hash = this.#hash(table, block);
    this.#next[slot] = this.#heads[hash]!;
    this.#heads[hash] = slot + 1;
    return slot;
  }

  bytes(slot: number): Uint8Array {
    return this.#bytes[slot]!;
  }

  forget(slot: number): void {
    this.#unlink(slot);
    this.#free.push(slot);
  }

  /** Forget all blocks of a table. */
  forgetTable(table: number): void {
    const tables = this.#table.subarray(0, this.#bytes.length);
    for (let slot = tables.indexOf(table); slot >= 0; slot = tables.indexOf(table, slot + 1)) {
      this.forget(slot);
    }
  }

  /** The memory that the slots take now. */
  get sizeBytes(): number {
    return this.#bytes.length * this.slotBytes;
  }

  #unlink(slot: number): void {
    const hash = this.#hash(this.#table[slot]!, this.#block[slot]!);
    if (this.#heads[hash] === slot + 1) this.#heads[hash] = this.#next[slot]!;
    else {
      let before = this.#heads[hash]! - 1;
      while (this.#next[before] !== slot + 1) before = this.#next[before]! - 1;
      this.#next[before] = this.#next[slot]!;
    }
    this.#table[slot] = 0;
  }

  #hash(table: number, block: number): number {
    return hashBlock(table, block) & this.#mask;
  }

  /** Find a slot for a new block, and forget its old block. */
  #evict(): number {
    for (;;) {
      const slot = this.#hand;
      this.#hand = slot + 1 === this.#slots ? 0 : slot + 1;
      if (this.#table[slot] === 0) return slot;
      if (this.#used[slot] === 0) {
        this.#unlink(slot);
        return slot;
      }
      this.#used[slot] = 0;
    }
  }

  #makeSlab(slot: number): void {
    const first = slot - slot % SLAB_SLOTS;
    const count = Math.min(SLAB_SLOTS, this.#slots - first);
    const slab = new Uint8Array(count * this.slotBytes);
    for (let i = 0; i < count; i++) {
      this.#bytes[first + i] = slab.subarray(i * this.slotBytes, (i + 1) * this.slotBytes);
    }
  }
}

function hashBlock(table: number, block: number): number {
  const mixed = Math.imul(Math.imul(table, 0x9e3779b1) ^ block, 0x85ebca6b);
  return mixed ^ mixed >>> 15;
}
