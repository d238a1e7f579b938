import { type Change, type Engine, EngineError } from "../engine/engine.ts";
import type { Clock } from "../env/environment.ts";
import { sleep } from "../env/sleep.ts";

const RETRY_MS = 2;
const MAX_TRIES = 5_000;

/** Like {@link Engine.write}, but repeats a write that the throttle refuses, as a coordinator does. */
export async function writePatiently(
  engine: Engine,
  clock: Clock,
  changes: readonly Change[],
): Promise<void> {
  for (let tries = 1;; tries++) {
    try {
      return await engine.write(changes);
    } catch (error) {
      const isThrottled = error instanceof EngineError && error.code === "overloaded";
      if (!isThrottled || tries >= MAX_TRIES) throw error;
    }
    await sleep(clock, RETRY_MS);
  }
}
