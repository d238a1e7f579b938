/**
 * A cache of fixed size for the blocks that were read recently.
 *
 * An array for each block would be simpler. But V8 is slow to create an array (2 us), and frees old ones late. Here
 * blocks lie one after the other in slabs that stay in memory. So each block takes only as much memory as its size,
 * which differs by level.
 *
 * The clock algorithm makes room. It visits the slabs in a circle, drops the blocks that were not used since the last
 * visit, and moves the others to the front of their slab (Corbató, "A Paging Experiment with the Multics System",
 * 1968). This drops nearly the least recently used blocks, and a hit only has to set a flag.
 *
 * Random reads of a large store seldom need a block twice. Keeping each block would push out the useful ones. So a
 * block is cached only when it misses the second time in a short while (the doorkeeper of Einziger, Friedman and
 * Manes, "TinyLFU", 2017).
 *
 * @module
 */

/** A slab has room for this many blocks of the maximum size. */
const SLAB_BLOCKS = 32;
/**
 * A block occupies at least this fraction of the maximum block size. This bounds the number of entries, and thus the
 * memory for bookkeeping.
 */
const MIN_SHARE = 1 / 4;
/**
 * The cache allocates another slab only if live blocks fill this fraction of the existing slabs. Otherwise it reuses
 * the space of dropped blocks.
 */
const GROWING_SHARE = 3 / 4;
/** The table of recent misses has one slot per this many bytes of cache, but at least `MIN_MISSES` slots. */
const BYTES_PER_MISS = 32 * 1024;
const MIN_MISSES = 1024;

/** The content of a block: `bytes` from the offset `from` to the offset `to`. Valid until the next `put`. */
export interface CachedBlock {
  readonly bytes: Uint8Array;
  readonly from: number;
  readonly to: number;
}

interface CacheEntry extends CachedBlock {
  readonly table: number;
  readonly block: number;
  /** The space that the block occupies in its slab. */
  readonly sizeBytes: number;
  from: number;
  to: number;
  state: "used" | "unused" | "forgotten";
}

interface CacheSlab {
  readonly bytes: Uint8Array;
  entries: CacheEntry[];
  /** The offset at which the slab's free space begins. */
  end: number;
}

/** Caches blocks of tables. The cache key is the number of the table and the number of the block in that table. */
export class BlockCache {
  readonly #slabBytes: number;
  readonly #maxSlabs: number;
  /** The slabs, as a circular queue. New blocks go into the last one, and eviction visits the first one next. */
  readonly #slabs: CacheSlab[] = [];
  readonly #tables = new Map<number, Map<number, CacheEntry>>();
  #filledBytes = 0;
  /** A direct-mapped table of the hashes of recently missed blocks. A new hash overwrites the one in its slot. */
  readonly #missed: Int32Array;

  /** `sizeBytes` is the memory for all blocks together. A block that is longer than `maxBlockBytes` is not cached. */
  constructor(sizeBytes: number, readonly maxBlockBytes: number) {
    this.#maxSlabs = Math.max(1, Math.floor(sizeBytes / (SLAB_BLOCKS * maxBlockBytes)));
    this.#slabBytes = Math.max(maxBlockBytes, Math.floor(sizeBytes / this.#maxSlabs));
    this.#missed = new Int32Array(Math.max(MIN_MISSES, Math.floor(sizeBytes / BYTES_PER_MISS)));
  }

  find(table: number, block: number): CachedBlock | undefined {
    const entry = this.#tables.get(table)?.get(block);
    if (entry !== undefined) entry.state = "used";
    return entry;
  }

  /** Record a cache miss. Returns true if the same block also missed recently, which makes it worth caching. */
  admits(table: number, block: number): boolean {
    const hash = hashBlock(table, block);
    const at = (hash >>> 1) % this.#missed.length;
    if (this.#missed[at] === hash) return true;
    this.#missed[at] = hash;
    return false;
  }

  /** Keep a copy of a block's verified content, unless it is too long or cached already. */
  put(table: number, block: number, content: Uint8Array): void {
    if (content.length > this.maxBlockBytes || this.find(table, block)) return;
    const sizeBytes = Math.max(content.length, Math.ceil(MIN_SHARE * this.maxBlockBytes));
    let slab = this.#slabs.at(-1);
    while (slab === undefined || slab.end + sizeBytes > this.#slabBytes) {
      slab = this.#nextSlab();
      this.#slabs.push(slab);
    }
    const { bytes, end: from } = slab;
    const entry: CacheEntry = {
      table,
      block,
      sizeBytes,
      bytes,
      from,
      to: from + content.length,
      state: "unused",
    };
    bytes.set(content, from);
    slab.entries.push(entry);
    slab.end += sizeBytes;
    this.#filledBytes += sizeBytes;
    this.#tables.set(table, (this.#tables.get(table) ?? new Map()).set(block, entry));
  }

  /** Forget all blocks of a table. */
  forgetTable(table: number): void {
    for (const entry of this.#tables.get(table)?.values() ?? []) this.#forget(entry);
  }

  /** The memory that the slabs take now. */
  get sizeBytes(): number {
    return this.#slabs.length * this.#slabBytes;
  }

  #forget(entry: CacheEntry): void {
    const blocks = this.#tables.get(entry.table)!;
    blocks.delete(entry.block);
    if (blocks.size === 0) this.#tables.delete(entry.table);
    entry.state = "forgotten";
    this.#filledBytes -= entry.sizeBytes;
  }

  /** Allocates a new slab, or removes the first slab from the queue, frees space in it, and returns it. */
  #nextSlab(): CacheSlab {
    // The cache grows or evicts only once live blocks fill most of it. Until then, moving a slab's live blocks together
    // frees enough room. Each slab's last `maxBlockBytes` do not count, because the next block may not fit there.
    const isFull =
      this.#filledBytes >= GROWING_SHARE * (this.sizeBytes - this.#slabs.length * this.maxBlockBytes);
    if (isFull && this.#slabs.length < this.#maxSlabs) {
      return { bytes: new Uint8Array(this.#slabBytes), entries: [], end: 0 };
    }
    const slab = this.#slabs.shift()!;
    for (const entry of isFull ? slab.entries : []) {
      if (entry.state === "unused") this.#forget(entry);
      else if (entry.state === "used") entry.state = "unused";
    }
    slab.entries = slab.entries.filter(({ state }) => state !== "forgotten");
    slab.end = 0;
    for (const entry of slab.entries) {
      if (entry.from > slab.end) slab.bytes.copyWithin(slab.end, entry.from, entry.to);
      entry.to -= entry.from - slab.end;
      entry.from = slab.end;
      slab.end += entry.sizeBytes;
    }
    return slab;
  }
}

function hashBlock(table: number, block: number): number {
  const mixed = Math.imul(Math.imul(table, 0x9e3779b1) ^ block, 0x85ebca6b);
  return mixed ^ mixed >>> 15;
}
