/**
 * Compaction works in cycles: level 0 fills up, is merged into level 1, and the surplus moves down through all levels.
 * A cycle takes some 80,000 writes, so a measurement of a fixed length may see all of this work or none.
 */

import { DEFAULTS } from "../../../storage/lsm/options.ts";
import { jsonText, VALUE_BYTES } from "./documents.ts";
import type { LargeStage } from "./stage.ts";

/** Level 0 is filled quickly with further keys, whose values have this size. */
const BALLAST_BYTES = 32_000;
const BALLAST_AT_ONCE = 32;

/** Follows the cycles of the first node. The others get the same writes. Each wait also ends with the scene. */
export class CompactionCycles {
  /** The compaction debt at the last sample. */
  debtBytes = 0;
  /** Level 0 enters the debt all at once. A rise by this much shows that. */
  readonly #riseBytes: number;

  constructor(readonly stage: LargeStage) {
    const { subject, parts: { data } } = stage;
    this.#riseBytes = Math.min(DEFAULTS.levelBytes / subject.shape.shrink, data.keys * VALUE_BYTES) / 3;
  }

  /** Lets the running cycle end, and fills level 0 until the next one begins. */
  async begin(): Promise<void> {
    await this.awaitIdle();
    const client = await this.stage.connect();
    const value = jsonText().slice(0, BALLAST_BYTES);
    const write = () => client.set(`ballast-${crypto.randomUUID()}`, value, { timeoutMs: 60_000 });
    await this.awaitNext(() => Promise.all(Array.from({ length: BALLAST_AT_ONCE }, write)));
  }

  /** Repeats `step` until level 0 has become due for compaction. */
  async awaitNext(step: () => Promise<unknown> = () => this.stage.wait(0.25)): Promise<void> {
    while (!this.stage.isCutOff) {
      const beforeBytes = this.debtBytes;
      await step();
      if (await this.#readDebt() >= beforeBytes + this.#riseBytes) return;
    }
  }

  /** Waits until no node has a compaction debt. */
  async awaitIdle(): Promise<void> {
    await this.stage.countDown(
      "bytes to compact",
      async () =>
        this.debtBytes = Math.max(
          ...(await this.stage.statuses()).map(({ store }) => store.engine.compactionDebtBytes),
        ),
    );
  }

  async #readDebt(): Promise<number> {
    const status = await this.stage.subject.fleet.status(0);
    return this.debtBytes = status?.store.engine.compactionDebtBytes ?? this.debtBytes;
  }
}
