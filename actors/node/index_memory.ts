/** Tracks how much memory the indexes of the node's own store need, and warns once if they do not fit. */

import type { Log } from "../../storage/env/environment.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { divideExtra, divideMemory, recommendedMemoryMiB } from "./memory.ts";

export class IndexMemory {
  /** Null until the store has been opened. */
  engine: Pick<Engine, "stats"> | null = null;
  readonly #maxBytes: number;
  #neededBytes = 0;
  #hasWarned = false;

  constructor(readonly memoryBytes: number, readonly log: Pick<Log, "warn">) {
    this.#maxBytes = divideMemory(memoryBytes).tables;
  }

  /** The `memory` setting, minus the part of its second GiB that the indexes do not need yet, or never get. */
  get usableBytes(): number {
    const unusedBytes = Math.max(0, this.#maxBytes - this.#neededBytes);
    const extra = divideExtra(this.memoryBytes);
    return this.memoryBytes - extra.missedKeys - Math.min(unusedBytes, extra.tables);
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
