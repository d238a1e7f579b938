/**
 * Decides how many writes of a pipelined bulk load (`../keys/bulk_load.ts`) run at once.
 *
 * More writes in flight share more syncs and socket writes, which helps a load to end before its client times out and
 * sends it again. But on a slow disk, or with large values, they would only use up their deadlines in a queue. So the
 * load widens only while its writes are answered quickly.
 */

/** The largest multiple of a connection's usual number of keys in flight that a bulk load may use. */
const MAX_FACTOR = 8;
/** A write that takes longer than this returns the load to the usual capacity. */
const QUICK_MS = 60;
/** The factor grows by one after this many quick writes. */
const WRITES_PER_GROWTH = 64;

export class BulkWidth {
  /** The number of quick writes since the last slow one. */
  #quickCount = 0;

  /** The multiple of the usual capacity that the load may use now. */
  get factor(): number {
    return Math.min(MAX_FACTOR, 1 + Math.floor(this.#quickCount / WRITES_PER_GROWTH));
  }

  onAnswer(tookMs: number): void {
    this.#quickCount = tookMs <= QUICK_MS ? this.#quickCount + 1 : 0;
  }
}
