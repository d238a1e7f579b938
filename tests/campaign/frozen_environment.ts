/** An environment for looking at files. Its clock stands still, and its random numbers are the same every time. */

import type { Clock, Disk, Log } from "../../storage/env/environment.ts";
import { macrotask } from "../../storage/env/real/clock.ts";
import { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import type { EngineLocation } from "../../storage/testing/subject.ts";

/** Tasks without a delay run at once, as microtasks. All others run in the next turn of the event loop. */
const clock: Clock = {
  now: () => 0,
  wall: () => 0,
  after(delayMs, task) {
    let isWanted = true;
    const run = () => isWanted && task();
    if (delayMs <= 0) queueMicrotask(run);
    else macrotask().then(run);
    return { cancel: () => void (isWanted = false) };
  },
};

/** The environment of a directory on a disk. `onWarning` is called for every warning and error that is logged. */
export function frozenEnvironment(
  disk: Disk,
  directory: string,
  onWarning: () => void = () => {},
): EngineLocation {
  const log: Log = { debug() {}, info() {}, warn: onWarning, error: onWarning, with: () => log };
  // The network is left out, because no engine uses it.
  return { clock, log, disk, directory, random: new SimulatedRandom("timeless") } as Omit<
    EngineLocation,
    "network" | "fetch"
  > as EngineLocation;
}
