/**
 * Decides how many keys of a batch or a transaction may start.
 *
 * If each key that ends starts the next one, the keys soon travel in small groups, and each group pays for its own
 * packets and syncs. So keys start in waves, on top of those that are still in flight. But a node whose disk or CPU is
 * behind cannot serve so many in time. Waves therefore begin only after the first keys have all been fast, and stop
 * for good with the first slow one.
 */

/** The number of keys in a wave, and the number that stays in flight between waves. */
const WAVE_KEYS = 128;
const SLOW_MS = 200;

export class Waves {
  #fastKeys = 0;
  #wasSlow = false;

  /** Records how long a key has been in flight. */
  onEnd(tookMs: number): void {
    if (tookMs < SLOW_MS) this.#fastKeys++;
    else this.#wasSlow = true;
  }

  /** How many keys may be in flight after those that start now. */
  limitAt(inFlight: number): number {
    const isWaveDue = inFlight <= WAVE_KEYS && this.#fastKeys >= WAVE_KEYS && !this.#wasSlow;
    return isWaveDue ? 2 * WAVE_KEYS : WAVE_KEYS;
  }
}
