/** Tracks how much memory the indexes of the node's own store need, and warns once if they do not fit. */

import type { Log } from "../../storage/env/environment.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { divideMemory, indexExtraBytes, recommendedMemoryMiB } from "./memory.ts";

export class IndexMemory {
  /** Null until the store has been opened. */
  engine: Pick<Engine, "stats"> | null = null;
  readonly #maxBytes: number;
  #neededBytes = 0;
  #hasWarned = false;

  constructor(readonly memoryBytes: number, readonly log: Pick<Log, "warn">) {
    this.#maxBytes = divideMemory(memoryBytes).tables;
  }

  /** The `memory` setting, minus the part that is set aside for the indexes alone and that they do not need yet. */
  get usableBytes(): number {
    const unusedBytes = Math.max(0, this.#maxBytes - this.#neededBytes);
    return this.memoryBytes - Math.min(unusedBytes, indexExtraBytes(this.memoryBytes));
  }

  readonly onIndexLoaded = (neededBytes: number): void => {
    this.#neededBytes = neededBytes;
    if (neededBytes <= this.#maxBytes || this.#hasWarned || this.engine === null) return;
    this.#hasWarned = true;
    const enoughMiB = recommendedMemoryMiB(this.engine.stats().indexes!.totalBytes);
    this.log.warn("the indexes do not fit in memory, so reads are slower; raise the memory setting", {
      enoughMiB,
    });
  };
}
