import { PEER_TIMEOUT_MS, transferMs } from "./timeouts.ts";

/**
 * Chooses the lease for each of a sender's atomic changes: the time within which the leader must create the version. If
 * a node dies, callers must wait for their leases to expire, so leases are normally short. On a slow network, however,
 * every change would waste an attempt that arrives after its lease has expired. So after one such attempt, leases last
 * until the call's deadline, until a change succeeds quickly again.
 */
export class ChangeLeases {
  #isSlow = false;

  /**
   * The length of the next lease for a change of this size, in milliseconds. Infinity means until the call's deadline.
   */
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
