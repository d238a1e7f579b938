/**
 * One freeze of this node's replica store: the store pins a copy, and then handles no message until it is thawed or the
 * lease ends. `backup_meeting.ts` explains why.
 */

import { EngineError, type EngineStats } from "../../storage/engine/engine.ts";
import type { Clock, Timer } from "../../storage/env/environment.ts";
import type { FreezeControl } from "../messages/store_protocol.ts";

/** A pin that has not been kept for this long after its thaw is dropped, because it delays flushes and cleaning. */
const PIN_MS = 5_000;

/** Copies the store. Resolves to the statistics that the store had when the copy was pinned. */
export type CopyStore = (freeze?: FreezeControl) => Promise<EngineStats>;

export class StoreFreeze {
  #phase: "pinning" | "frozen" | "thawed" | "over" = "pinning";
  #timer: Timer;
  readonly #isPinned = Promise.withResolvers<boolean>();
  readonly #thawed = Promise.withResolvers<void>();
  readonly #start = Promise.withResolvers<void>();
  readonly #copied: Promise<EngineStats>;

  constructor(readonly id: string, leaseMs: number, readonly clock: Clock, copy: CopyStore) {
    this.#timer = clock.after(leaseMs, () => this.drop());
    this.#start.promise.catch(() => {}); // the store may not have received it yet when it is rejected
    this.#copied = copy({ onPinned: () => this.#onPinned(), start: this.#start.promise });
    this.#copied.catch(() => this.drop());
  }

  /** Resolves to true when the store is frozen, or to false if the freeze ends before that. */
  get isPinned(): Promise<boolean> {
    return this.#isPinned.promise;
  }

  #onPinned(): Promise<void> {
    if (this.#phase === "pinning") this.#phase = "frozen";
    this.#isPinned.resolve(true);
    return this.#thawed.promise;
  }

  /** Lets the store continue. Returns whether it has been frozen from its pin until the first such call. */
  thaw(): boolean {
    if (this.#phase === "pinning") this.drop();
    if (this.#phase === "frozen") {
      this.#phase = "thawed";
      this.#thawed.resolve();
      this.#timer.cancel();
      this.#timer = this.clock.after(PIN_MS, () => this.drop());
    }
    return this.#phase === "thawed";
  }

  /** Starts to write the pinned copy. Returns null if the store was not thawed in time, or the pin is gone. */
  keep(): Promise<EngineStats> | null {
    if (this.#phase !== "thawed") return null;
    this.#start.resolve();
    this.drop();
    return this.#copied;
  }

  /** Lets the store continue, and gives up the copy unless it has been started. */
  drop(): void {
    this.#phase = "over";
    this.#timer.cancel();
    this.#isPinned.resolve(false);
    this.#thawed.resolve();
    this.#start.reject(new EngineError("closed", "the pinned copy is not needed"));
  }
}
