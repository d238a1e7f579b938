/**
 * Planted bugs that break guarantee 5, which says that a write reported as in doubt never undoes a later write. In each
 * plan, a client gives up on a write, the key is written again, and only then does the first write arrive.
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

/**
 * A node is paused for less than a write's lease (the time during which the write may still be applied). A client
 * aborts the `set` that it sent to that node, and another client then updates the key through another node.
 */
const ABORTED: WrittenPlan = {
  replaces: true,
  clients: inRounds({ rounds: 9, everyMs: 1_000 }, ABORTER, ABORTER, ABORTER, UPDATER, UPDATER),
  faults: Array.from({ length: 9 }, (_, round) => fault("pause", round % 3, 500 + round * 1_000, 110)),
};

/**
 * A network partition isolates node 0 from its peers and from all clients. A Redis client gives up on node 0, resends
 * its SET to another node, and then sets a new value. When the partition heals, node 0 receives the first SET.
 */
const ISOLATED: WrittenPlan = {
  types: ["register"],
  clients: inRounds({ rounds: 1, everyMs: 0 }, [
    ["SET", 1_000],
    ["SET", 2_100, { giveUpMs: 1_000, resends: true, takesBack: true }],
  ]),
  faults: [fault("two-way-partition", 0, 2_000, 4_000, 1)],
};

/** Bugs that let an abandoned write take effect late, and so undo a later write. */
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
