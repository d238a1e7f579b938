/**
 * Plans of calls and faults that several files of planted bugs share. Each plan forces one situation, and repeats it on
 * several keys or nodes, so that it depends neither on which nodes own a key nor on the exact timing of a message.
 *
 * @module
 */

import { fault, INFORMED, inRounds, inTurn, onEveryKey, traffic, type WrittenPlan } from "./script.ts";

/** A write needs all three replicas, and a read only one. So a read soon exposes a replica that lacks a write. */
export const ALL_WRITE = { n: 3, r: 1, w: 3 } as const;

/** Each key has one owner. While that owner is down, the hint on a fallback node is the only copy of a write. */
export const ONE_COPY = { n: 1, r: 1, w: 1 } as const;

/**
 * Leaves no room for hints or missed keys, so anti-entropy must find a node's missed writes, as after a long outage.
 */
export const NO_HINTS = { hintBytes: 1, missedKeysBytes: 0 } as const;

/**
 * Ordinary traffic without faults. It exposes the bugs that need no fault, and those that show in the final check of
 * a history, during which one node is down.
 */
export const CALM: WrittenPlan = { clients: traffic(2_000, 100) };

/** A network partition isolates each node in turn from its peers, but not from clients, so the replicas diverge. */
export const APART: WrittenPlan = {
  clients: traffic(9_000),
  faults: inTurn("two-way-partition", 2_000),
  timeoutMs: 500,
};

/**
 * Each node in turn still receives writes, but everything that it sends is lost. The clients get no response, and
 * therefore retry their writes through other nodes.
 */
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

/** Plans three clients. The first writes twelve keys in the first half second, and from `fromMs` on all read them. */
export function readLater(fromMs: number): WrittenPlan["clients"] {
  return onEveryKey([["put", 0], ["get", fromMs]], [["get", fromMs + 500]], [["get", fromMs + 1_000]]);
}

/** Node 0 loses its data while both other nodes are down, and restarts once more before it can fetch it from them. */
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

/**
 * Node 0 loses its data, and must fetch partitions that are too large for one page of keys. Then nodes 1 and 2 go down,
 * so that node 0 alone answers the reads.
 */
export const WIPED_PAGES: WrittenPlan = {
  ...{ quorum: ALL_WRITE, partitions: 2, pageKeys: 2, clients: readLater(5_500) },
  faults: [fault("wipe", 0, 1_000, 50), fault("kill", 1, 5_000, 2_000), fault("kill", 2, 5_000, 2_000)],
};
