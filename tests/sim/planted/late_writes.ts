/**
 * Planted bugs that break sentence 5: a client gives a write up and writes again, and then the first write arrives.
 *
 * @module
 */

import { PeerTable } from "../../../actors/coordinator/common/peer_table.ts";
import { Router } from "../../../net/client/router.ts";
import { substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Bug } from "./bug.ts";
import { fault, INFORMED, inRounds, type WrittenPlan } from "./script.ts";

const ABORTER = [["get", 490], ["put", 505, { abortMs: 5 }]] as const;
const UPDATER = [["put", 520, INFORMED]] as const;

/** A node hangs for less than a lease. Its client aborts a `set`, and another client updates the key elsewhere. */
const ABORTED: WrittenPlan = {
  replaces: true,
  clients: inRounds({ rounds: 9, everyMs: 1_000 }, ABORTER, ABORTER, ABORTER, UPDATER, UPDATER),
  faults: Array.from({ length: 9 }, (_, round) => fault("pause", round % 3, 500 + round * 1_000, 110)),
};

/** A node is cut off from everybody. Its Redis client gives up, sends its SET to another node, and sets a new value. */
const ISOLATED: WrittenPlan = {
  types: ["register"],
  clients: inRounds({ rounds: 1, everyMs: 0 }, [
    ["SET", 1_000],
    ["SET", 2_100, { giveUpMs: 1_000, resends: true, takesBack: true }],
  ]),
  faults: [fault("two-way-partition", 0, 2_000, 4_000, 1)],
};

/** Bugs with which a call ends while it can still undo a later one. */
export const LATE_WRITE_BUGS: readonly Bug[] = [
  {
    name: "an abort does not wait for the lease",
    breaks: "the aborted write replaces the next one",
    plan: ABORTED,
    plant: () =>
      substituteMethod(Router.prototype, "abort", (abort) =>
        function (this: Router, pending, cause) {
          pending.call.retries?.end(false);
          abort.call(this, pending, cause);
        }),
  },
  {
    name: "a node that is cut off keeps its Redis connections",
    breaks: "the end of the cut delivers an old SET, which undoes a later one",
    plan: ISOLATED,
    plant: () => substituteMethod(PeerTable.prototype, "detectCutOff", () => () => false),
  },
];
