/**
 * Planted bugs that show only if a machine runs several nodes.
 *
 * @module
 */

import * as machinesModule from "../../../actors/dynamo/ring/machines.ts";
import * as movesModule from "../../../actors/dynamo/ring/moves.ts";
import { substitute } from "../../../storage/util/testing/substitute.ts";
import type { Bug } from "./bug.ts";
import { fault, onEveryKey, type WrittenPlan } from "./script.ts";
import { ONE_COPY } from "./timetable.ts";

const HOSTS = [..."abcab"];

/**
 * While a client writes, only machine `a` (nodes 0 and 3) has power. That machine is then lost for good, before the
 * other machines return.
 */
const LOST_ALONE: WrittenPlan = {
  ...{ nodes: 5, hosts: HOSTS, zones: HOSTS, sloppy: true, timeoutMs: 500 },
  clients: onEveryKey([["put", 2_000]]),
  faults: [fault("power-cut", [1, 2, 4], 500, 4_000), fault("force-remove", [0, 3], 4_000, 1)],
};

/**
 * Only node 4 is up while a client writes, so its hints are the only copies of the writes. Node 4 is paused just as its
 * machine (nodes 3 and 4) begins to leave the cluster. The only partition stays on node 0, so these hints are all that
 * the membership change has to wait for.
 */
const LAST_HINTS: WrittenPlan = {
  ...{ nodes: 5, hosts: [..."abcdd"], partitions: 1, quorum: ONE_COPY, sloppy: true },
  clients: onEveryKey([["put", 2_000]]),
  faults: [
    fault("power-cut", 0, 500, 15_000),
    fault("power-cut", [1, 2, 3], 500, 3_500),
    fault("pause", 4, 9_000, 8_000),
    fault("leave", [3, 4], 9_000, 1),
  ],
};

/** Bugs in counting the machines that hold a write, and in membership changes that involve several nodes. */
export const MACHINE_BUGS: readonly Bug[] = [
  {
    name: "a sloppy write counts one machine twice",
    breaks: "both copies of an acknowledged write are lost with that machine",
    plan: LOST_ALONE,
    plant: () =>
      substitute(machinesModule, ({ countCopies, SEPARATE_MACHINES }) => ({
        countCopies: (_, ...nodes) => countCopies(SEPARATE_MACHINES, ...nodes),
      })),
  },
  {
    name: "a change ends before the last of its leaving members is empty",
    breaks: "that member is removed with its hints, which may be the only copies of acknowledged writes",
    plan: LAST_HINTS,
    plant: () =>
      substitute(movesModule, ({ isEmptied }) => ({
        isEmptied: (ring, reports) =>
          isEmptied(ring, reports) || reports.values().some((report) => report.isEmptied),
      })),
  },
];
