/**
 * The plans that several lists of planted bugs share. Each forces a situation, and does so on several keys or nodes. So
 * it depends neither on the placement of a key nor on the exact time of a message.
 *
 * @module
 */

import { fault, INFORMED, inRounds, inTurn, onEveryKey, traffic, type WrittenPlan } from "./script.ts";

/** All replicas must acknowledge a write, and a read asks only one. So a false acknowledgement soon shows. */
export const ALL_WRITE = { n: 3, r: 1, w: 3 } as const;

/** Each key has one owner. While the owner is down, the hint of a fallback is the only copy of a write. */
export const ONE_COPY = { n: 1, r: 1, w: 1 } as const;

/** No hint fits, so a node that was down has really missed its writes, as after a long outage. */
export const NO_HINTS = { hintBytes: 1 } as const;

/** For bugs that show without faults, or at the end of a history, when one node is down. */
export const CALM: WrittenPlan = { clients: traffic(2_000, 100) };

/** Each node is cut off from the others for a while, but not from the clients. So the replicas hold different data. */
export const APART: WrittenPlan = {
  clients: traffic(9_000),
  faults: inTurn("two-way-partition", 2_000),
  timeoutMs: 500,
};

/** Each node in turn receives writes, but nobody hears it. So clients send their writes again through other nodes. */
export const TORN: WrittenPlan = {
  clients: inRounds({ rounds: 6, everyMs: 1_000 }, [["put", 100]], [["put", 200]], [["put", 300]]),
  faults: inTurn("one-way-partition", 1_500, 1),
};

/** Node 2 is down while keys are overwritten. Nobody reads them afterwards, so only anti-entropy can repair them. */
export const MISSED: WrittenPlan = {
  ...NO_HINTS,
  clients: onEveryKey([["put", 0], ["get", 1_500], ["put", 1_500, INFORMED]]),
  faults: [fault("kill", 2, 1_000, 2_000)],
};

/** Keys are written in the first half second. From `fromMs` on, three clients read them. */
export function readLater(fromMs: number): WrittenPlan["clients"] {
  return onEveryKey([["put", 0], ["get", fromMs]], [["get", fromMs + 500]], [["get", fromMs + 1_000]]);
}

/** Node 0 loses its store while the other two nodes are down. It is restarted again before they return. */
export const WIPED_ALONE: WrittenPlan = {
  quorum: ALL_WRITE,
  clients: readLater(8_000),
  faults: [
    fault("kill", 1, 1_900, 4_000),
    fault("kill", 2, 1_900, 4_000),
    fault("wipe", 0, 2_000, 50),
    fault("kill", 0, 3_000, 50),
  ],
};

/** Node 0 loses its store, and must fetch partitions of several pages. Then it is the only node that answers reads. */
export const WIPED_PAGES: WrittenPlan = {
  ...{ quorum: ALL_WRITE, partitions: 2, pageKeys: 2, clients: readLater(5_500) },
  faults: [fault("wipe", 0, 1_000, 50), fault("kill", 1, 5_000, 2_000), fault("kill", 2, 5_000, 2_000)],
};
