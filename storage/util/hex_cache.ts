/**
 * Converts ids that occur again and again to hex, such as those of nodes and writers. A conversion takes about 100 ns.
 * And equal ids become the same string, which is compared and looked up faster than a copy.
 */

import { toHex, u16At } from "./bytes.ts";

export class HexCache {
  /** The bytes of the id in each slot, and its text. Different ids can share a slot, so a lookup compares all bytes. */
  readonly #ids: Uint8Array;
  readonly #texts: string[];

  /** @param sizeBytes at least 8 @param slots a power of two, up to 65,536 */
  constructor(readonly sizeBytes: number, readonly slots: number = 256) {
    this.#ids = new Uint8Array(slots * sizeBytes);
    this.#texts = new Array(slots).fill("00".repeat(sizeBytes));
  }

  /** Returns the id at position `at` as lower-case hex. */
  read(bytes: Uint8Array, at: number): string {
    const { sizeBytes } = this, ids = this.#ids;
    // A term begins with a number of eight bytes, and every id ends with a random byte.
    const slot = (u16At(bytes, at + 6) + 31 * bytes[at + sizeBytes - 1]!) & (this.slots - 1);
    const idAt = slot * sizeBytes;
    for (let i = 0; i < sizeBytes; i++) {
      if (bytes[at + i] === ids[idAt + i]) continue;
      const id = bytes.subarray(at, at + sizeBytes);
      ids.set(id, idAt);
      this.#texts[slot] = toHex(id);
      break;
    }
    return this.#texts[slot]!;
  }
}
