import { type Connection, NetworkError } from "../../storage/env/environment.ts";

/** The most input that is read ahead. The end of the input stays hidden behind more than this. */
const MAX_BYTES = 16 * 1024;

/** Reads the input of a session that has stopped reading, because only a read shows that the client has hung up. */
export class ReadAhead {
  /** Whether the input has ended, or the connection has broken. */
  hasEnded = false;
  readonly #buffer = new Uint8Array(MAX_BYTES);
  #at = 0;
  #end = 0;
  #isWanted = false;
  #pending: Promise<void> | null = null;

  constructor(readonly connection: Pick<Connection, "read">) {}

  /** Whether the next input comes straight from the connection. */
  get isEmpty(): boolean {
    return this.#at === this.#end && this.#pending === null && !this.hasEnded;
  }

  /** Reads ahead until the next call of {@link ReadAhead.read}. No other read may be under way. */
  start(): void {
    this.#isWanted = true;
    if (this.isEmpty) {
      this.#at = 0;
      this.#end = 0;
    }
    if (this.#pending !== null || this.hasEnded || this.#end === MAX_BYTES) return;
    this.#pending = this.connection.read(this.#buffer.subarray(this.#end)).then((count) => {
      this.#pending = null;
      this.hasEnded = count === null;
      this.#end += count ?? 0;
      if (this.#isWanted) this.start();
    });
    // The next `read` throws the error.
    this.#pending.catch((error) => this.hasEnded = error instanceof NetworkError);
  }

  /** Like the connection's `read`, but returns the input that was read ahead first. */
  async read(into: Uint8Array<ArrayBuffer>): Promise<number | null> {
    this.#isWanted = false;
    if (this.#at === this.#end) await this.#pending;
    if (this.#at === this.#end) return this.hasEnded ? null : await this.connection.read(into);
    const count = Math.min(into.length, this.#end - this.#at);
    into.set(this.#buffer.subarray(this.#at, this.#at + count));
    this.#at += count;
    return count;
  }
}
