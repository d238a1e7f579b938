/**
 * The housekeeper runs the timed work that belongs to no other actor: it fills the disk reserve, probes the disk,
 * checks the node's own address, and exports traces. If a periodic task throws, the actor restarts and begins all
 * periodic tasks again. A periodic task without work sets no timer.
 */

import type { Clock } from "../../storage/env/environment.ts";
import type { HousekeeperProtocol, NodeActor } from "../messages/directory.ts";

export interface PeriodicTask {
  /**
   * Starts the periodic work. Callbacks scheduled on `timers` run in the housekeeper actor, and may return a promise.
   */
  keep(timers: Pick<Clock, "after">): void;
  /** Called when the housekeeper has stopped or crashed, which also cancels the task's timers. */
  stop(): void;
}

export function housekeeper(periodicTasks: readonly PeriodicTask[]): NodeActor<HousekeeperProtocol> {
  return {
    name: "housekeeper",
    // A periodic task that waits for the network must not delay the others.
    reentrant: true,
    start(context) {
      for (const periodicTask of periodicTasks) {
        context.onStop(() => periodicTask.stop());
        periodicTask.keep({ after: (delayMs, task) => context.after(delayMs, "due", { task }) });
      }
      return { due: ({ task }) => task() };
    },
  };
}
