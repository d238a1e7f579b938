/**
 * Small byte arrays that are cheap to create.
 *
 * V8 stores the bytes of every new array outside its heap. This takes about 600 ns for a dozen bytes, and gives the
 * garbage collector more work. A view of a larger array costs a tenth of that. So small arrays are cut from a large
 * array, the slab. When a slab is used up, a new slab is created. The drawback: a small array that is kept for long
 * keeps its whole slab in memory. Code that keeps a small array for long must copy it.
 */

/** Cuts small byte arrays from larger ones, the slabs. */
export class Slab {
  #bytes = new Uint8Array(0);
  #used = 0;

  /** @param slabBytes the size of a slab @param smallBytes the largest array that is cut from a slab */
  constructor(readonly slabBytes: number, readonly smallBytes: number) {}

  /** Return a new array of `sizeBytes` zero bytes. An array of up to `smallBytes` is cut from a slab. */
  take(sizeBytes: number): Uint8Array<ArrayBuffer> {
    if (sizeBytes > this.smallBytes) return new Uint8Array(sizeBytes);
    if (this.#used + sizeBytes > this.#bytes.length) {
      this.#bytes = new Uint8Array(this.slabBytes);
      this.#used = 0;
    }
    const start = this.#used;
    this.#used += sizeBytes;
    return this.#bytes.subarray(start, this.#used);
  }
}
