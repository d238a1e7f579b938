import { PEER_TIMEOUT_MS, transferMs } from "./timeouts.ts";

/**
 * Chooses the leases of one sender's atomic changes. If a node dies, callers wait for the end of their leases, so a
 * lease is short. But on a slow network each change would then spend its time on an attempt that comes too late. So
 * after one such attempt, leases end at their deadlines, until a change succeeds quickly again.
 */
export class ChangeLeases {
  #isSlow = false;

  /** The length of the next lease for a change of this size, in milliseconds. Infinity: until its deadline. */
  leaseMs(sizeBytes: number): number {
    return this.#isSlow ? Infinity : PEER_TIMEOUT_MS + transferMs(sizeBytes);
  }

  onLate(): void {
    this.#isSlow = true;
  }

  onSuccess(tookMs: number): void {
    if (tookMs < PEER_TIMEOUT_MS / 2) this.#isSlow = false;
  }
}
