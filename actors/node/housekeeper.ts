/**
 * The housekeeper runs the timed work that belongs to no other actor: it fills the disk reserve, probes the disk,
 * checks the node's own address, and exports traces. If a chore throws, the actor restarts and begins all chores again.
 * A chore without work sets no timer.
 */

import type { Clock } from "../../storage/env/environment.ts";
import type { HousekeeperProtocol, NodeActor } from "../messages/directory.ts";

export interface Chore {
  /** Begins the work. The tasks of `timers` run in the housekeeper. A task may return a promise. */
  keep(timers: Pick<Clock, "after">): void;
  /** Called when the housekeeper has stopped or crashed. Its timers are cancelled then. */
  stop(): void;
}

export function housekeeper(chores: readonly Chore[]): NodeActor<HousekeeperProtocol> {
  return {
    name: "housekeeper",
    // A chore that waits for the network must not delay the others.
    reentrant: true,
    start(context) {
      for (const chore of chores) {
        context.onStop(() => chore.stop());
        chore.keep({ after: (delayMs, task) => context.after(delayMs, "due", { task }) });
      }
      return { due: ({ task }) => task() };
    },
  };
}
