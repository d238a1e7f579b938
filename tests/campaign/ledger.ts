/**
 * Remembers what was written under many keys, and checks what reads show.
 *
 * Each key has one writer at a time, and its values are numbered. The writer reads the key before each write, so a
 * new value replaces the one before. So a read that began after the acknowledgement of number n must show n or a
 * later number, and only numbers whose write has begun. Two numbers for each key are enough: a million keys take 8
 * MB.
 */

const KEY_DIGITS = 9;

/** The numbers of the writes of all keys. */
export class Ledger {
  /** Number of keys. */
  readonly keys: number;
  readonly #acknowledged: Uint32Array;
  readonly #begun: Uint32Array;
  readonly #filler: string;

  /** @param keys number of keys @param valueBytes size of each value */
  constructor(keys: number, valueBytes: number) {
    this.keys = keys;
    this.#acknowledged = new Uint32Array(keys);
    this.#begun = new Uint32Array(keys);
    this.#filler = "the quick brown fox jumps over the lazy dog ".repeat(1 + valueBytes / 44).slice(
      0,
      valueBytes,
    );
  }

  /** Number of acknowledged writes of all keys. */
  get written(): number {
    return this.#acknowledged.reduce((sum, count) => sum + count, 0);
  }

  /** The name of a key. */
  key(index: number): string {
    return `key-${String(index).padStart(KEY_DIGITS, "0")}`;
  }

  /** The number of the newest acknowledged write; 0 if there is none. */
  acknowledged(index: number): number {
    return this.#acknowledged[index]!;
  }

  /** Begin a write. Returns its number and its value. */
  begin(index: number): { readonly number: number; readonly value: string } {
    const number = ++this.#begun[index]!;
    const head = `${this.key(index)} ${number} `;
    return { number, value: head + this.#filler.slice(head.length) };
  }

  /** Note that a write was acknowledged. */
  acknowledge(index: number, number: number): void {
    this.#acknowledged[index] = Math.max(this.#acknowledged[index]!, number);
  }

  /** The mistake in the values of a read; null if there is none. `min` was acknowledged when the read began. */
  judge(index: number, min: number, texts: readonly string[]): string | null {
    const key = this.key(index);
    const numbers = texts.map((text) => {
      const [of, number] = text.split(" ", 2);
      return of === key ? Number(number) : NaN;
    });
    const strange = numbers.findIndex((number) => !(number >= 1 && number <= this.#begun[index]!));
    if (strange >= 0) return `${key}: ${JSON.stringify(texts[strange])} was never written`;
    if (Math.max(0, ...numbers) >= min) return null;
    return `${key}: number ${min} was acknowledged, and a read that began later shows ${
      numbers.join(", ") || "nothing"
    }`;
  }
}
