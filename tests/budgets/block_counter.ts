/**
 * Counts the blocks of the product's code that run, with V8's coverage. Unlike a clock, it gives the same number on a
 * busy machine, and unlike the meter of a step, it needs no help from the code.
 *
 * It does not see native code and WebAssembly. In a function that has run before the start, it sees only the calls.
 */

import { Session } from "node:inspector/promises";

const PRODUCT = ["actors/", "net/", "storage/"].map((folder) =>
  new URL(`../../${folder}`, import.meta.url).href
);

export class BlockCounter {
  readonly #session = new Session();

  static async start(): Promise<BlockCounter> {
    const counter = new BlockCounter();
    counter.#session.connect();
    await counter.#session.post("Profiler.enable");
    await counter.#session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
    return counter;
  }

  /** Returns the number of blocks since the last call. */
  async take(): Promise<number> {
    const { result } = await this.#session.post("Profiler.takePreciseCoverage");
    return result.filter(({ url }) =>
      PRODUCT.some((folder) => url.startsWith(folder)) && !url.includes("/testing/")
    )
      .flatMap(({ functions }) => functions).flatMap(({ ranges }) => ranges)
      .reduce((sum, { count }) => sum + count, 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#session.post("Profiler.stopPreciseCoverage");
    this.#session.disconnect();
  }
}
