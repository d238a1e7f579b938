/** Functions that the campaigns `absence`, `grow` and `upgrade` share. They run real processes under load. */

import type { Customers } from "./customers.ts";

/** Options of these campaigns. */
export interface RealRun {
  /** Number of keys. */
  readonly keys: number;
  /** Size of each value. */
  readonly valueBytes: number;
  /** Most requests per second, of all clients together. */
  readonly perSecond: number;
  /** More flags for every node. */
  readonly flags: readonly string[];
  /** Time between two lines of output. */
  readonly everyMs: number;
  /** How long to watch the cluster before, between and after its changes. */
  readonly calmMs: number;
  /** If set, watch until this many requests were answered, and not for a fixed time. Tests use it. */
  readonly calmRequests?: number;
  /** The longest time that a step may take. After that the run fails. */
  readonly limitMs: number;
}

/** The problems that the clients have met, one line each. */
export function problemsOf({ failed, failures, missed, wrong }: Customers): string[] {
  return [
    ...wrong,
    ...missed > 0 ? [`${missed} reads missed what was acknowledged before them`] : [],
    ...failures,
    ...failed > 0 ? [`${failed} requests failed for those who made them`] : [],
  ];
}
