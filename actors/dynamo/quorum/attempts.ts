/**
 * The rules for sending a write again. A client follows them, and so does a node that forwards a write.
 *
 * The problem: a node does not answer a write, so the sender asks another node. But the first node may still create
 * its version, at any time. For a `put` that does no harm: the retry marker drops the first attempt
 * (`../object/object.ts`). A `set`, however, replaces whatever it finds.
 *
 * The naive attempt: rely on the marker alone. The second attempt of `set` A is acknowledged. Then `set` B replaces A,
 * and is acknowledged. Now the first attempt of A wakes up, reads B, and replaces it. The marker drops that attempt,
 * and neither A nor B is left.
 *
 * The idea: each attempt has a lease (Gray and Cheriton 1989, "Leases: An Efficient Fault-Tolerant Mechanism for
 * Distributed File Cache Consistency"). A store creates no version for the attempt after the time `createBy`. The
 * sender begins the next attempt, or reports a failure, only after an answer or after this time. And it accepts only
 * the answer to its newest attempt, so the call cannot return while an attempt may still replace something. Then every
 * version replaces only versions that were created before it, and writes cannot remove each other in a cycle.
 *
 * Two limitations remain. A write that was re-sent may take effect more than once, each time before its call
 * returns. And the lease assumes that monotonic clocks run at about the same speed, even while a process is
 * paused.
 */

/**
 * A client increases the attempt number by this much for a retry. The numbers in between are reserved for retries by a
 * node that forwards the write.
 */
export const CLIENT_STRIDE = 256;
/** A node that forwards a write increases the attempt number by this much for a retry. */
export const NODE_STRIDE = 2;

/**
 * The attempts of one sender for one write. All times are milliseconds on the sender's monotonic clock.
 *
 * @example
 * ```ts
 * import { Attempts, CLIENT_STRIDE } from "./attempts.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const attempts = new Attempts(0, CLIENT_STRIDE);
 * assertEquals(attempts.begin(160), 0);
 * attempts.end(true); // the node has refused the write, so it left no trace
 * assertEquals(attempts.begin(480), 0);
 * assertEquals([attempts.isLeased(479), attempts.isLeased(480)], [true, false]); // this node does not answer
 * assertEquals(attempts.begin(1120), 256);
 * ```
 */
export class Attempts {
  /** The number of the newest attempt. */
  #number: number;
  /** The end of the newest attempt's lease; null if that attempt was answered, or none has begun. */
  #createBy: number | null = null;
  /** Whether an attempt that has already ended may have created a version. */
  #wasInDoubt = false;

  /** @param first the number of the first attempt @param stride {@link CLIENT_STRIDE} or {@link NODE_STRIDE} */
  constructor(first: number, readonly stride: number) {
    this.#number = first;
  }

  /** Whether an attempt may have created a version, or may still create one. */
  get isInDoubt(): boolean {
    return this.#wasInDoubt || this.#createBy !== null;
  }

  /** The number for the next attempt. It increases only if an earlier attempt may have created a version. */
  get next(): number {
    return this.isInDoubt ? this.#number + this.stride : this.#number;
  }

  /**
   * Whether the newest attempt may still create a version. While it may, the sender must neither retry nor report a
   * failure.
   */
  isLeased(nowMs: number): boolean {
    return this.#createBy !== null && nowMs < this.#createBy;
  }

  /**
   * Begins an attempt whose lease expires at `createBy`, and returns its number. From now on, responses to earlier
   * attempts must be ignored.
   */
  begin(createBy: number): number {
    this.#number = this.next;
    this.#wasInDoubt = this.isInDoubt;
    this.#createBy = createBy;
    return this.#number;
  }

  /**
   * Ends the newest attempt when its response arrives. `isRefused` means that the attempt definitely created no
   * version.
   */
  end(isRefused: boolean): void {
    this.#createBy = null;
    if (!isRefused) this.#wasInDoubt = true;
  }
}
