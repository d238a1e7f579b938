import type { MemoryGrant, MemoryReservation, MemoryWait } from "../runtime/memory_budget.ts";

/** The memory that one call reserves in advance for its outcome. It is charged to the request's reservation, `hold`. */
export class CallMemory {
  #grantedBytes = 0;
  #wait: MemoryWait | null = null;

  constructor(readonly hold: MemoryReservation) {}

  get isWaiting(): boolean {
    return this.#wait !== null;
  }

  /** Waits for `sizeBytes` of memory. First releases any earlier grant, so that the call holds none while waiting. */
  wait(sizeBytes: number, onEnd: (grant: MemoryGrant) => void): void {
    this.release();
    this.#wait = this.hold.wait(sizeBytes, (grant) => {
      this.#wait = null;
      if (grant === "granted") {
        this.#grantedBytes = sizeBytes;
        this.hold.callsInFlight++;
      }
      onEnd(grant);
    });
  }

  /** Raises the advance grant to `sizeBytes`. Returns false if that would have to wait. */
  tryGrow(sizeBytes: number): boolean {
    if (sizeBytes <= this.#grantedBytes) return true;
    if (!this.hold.tryTake(sizeBytes - this.#grantedBytes)) return false;
    if (this.#grantedBytes === 0) this.hold.callsInFlight++;
    this.#grantedBytes = sizeBytes;
    return true;
  }

  /**
   * Charges the outcome's actual size to the reservation, in place of the advance grant. Returns false if the budget
   * has no room for it, unless `mustKeep` is set.
   */
  keep(sizeBytes: number, mustKeep: boolean): boolean {
    const lackingBytes = sizeBytes - this.#grantedBytes;
    if (mustKeep) this.hold.add(lackingBytes);
    else if (!this.hold.tryTake(lackingBytes)) return false;
    if (this.#grantedBytes > 0) this.hold.callsInFlight--;
    this.#grantedBytes = 0;
    return true;
  }

  /** Cancels any wait for memory, and releases granted bytes that were not used for an outcome. */
  release(): void {
    if (this.#wait !== null) this.hold.account.budget.giveUp(this.#wait);
    this.#wait = null;
    if (this.#grantedBytes > 0) this.keep(0, true);
  }
}
