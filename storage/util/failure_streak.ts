/** Distinguishes a background job that fails persistently from one that has had a transient failure. */

/** A job counts as failing persistently after this many consecutive failed attempts. */
const ATTEMPTS = 3;

/** The failures of one job since its last success. */
export class FailureStreak {
  /** The job and the cause of its last failure, as a text for operators. Null after a success. */
  last: string | null = null;
  #count = 0;

  constructor(readonly job: string) {}

  /** Like `last`, but null unless the job keeps failing. */
  get lasting(): string | null {
    return this.#count >= ATTEMPTS ? this.last : null;
  }

  /** `cause` is an error or a text. */
  add(cause: unknown): void {
    this.#count++;
    this.last = `${this.job} fails: ${cause instanceof Error ? cause.message : cause}`;
  }

  clear(): void {
    this.#count = 0;
    this.last = null;
  }
}
