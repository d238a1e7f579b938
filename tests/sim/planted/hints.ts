/**
 * Planted bugs in keeping hints, and in delivering them.
 *
 * @module
 */

import type { Bug } from "./bug.ts";
import { halfAway, hintsAtRisk } from "./timetable.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../engines.ts";
import * as hintStoreModule from "../../../actors/replica_store/hint_store.ts";
import * as handoffModule from "../../../actors/repair/handoff.ts";
import { substitute } from "../../../storage/util/testing/substitute.ts";

/** One acknowledgement is enough, and it may come from a stand-in. Then its hint is the only copy of the write. */
const ONE_WRITES = { n: 3, r: 3, w: 1 } as const;

/** There are more nodes than replicas, and at times half of the nodes are down. */
const PLAN: Bug["plan"] = { nodes: 6, quorum: ONE_WRITES, sloppy: true, faults: [], adjust: hintsAtRisk };

/** Bugs that lose hints, or that create wrong versions from them. */
export const HINT_BUGS: readonly Bug[] = [
  {
    name: "a hint is deleted before it is durable at its target",
    breaks: "an acknowledged write is lost if its hint was the only copy",
    plan: { ...PLAN, from: 2 },
    plant: () => substitute(handoffModule, () => ({ isDelivered: () => true })),
  },
  {
    name: "a hint is acknowledged before it is durable",
    breaks: "a power cut takes acknowledged writes whose only copy was a hint",
    plan: { ...PLAN, adjust: (plan) => hintsAtRisk(plan, 3_500), from: 4 },
    plant: () => ({
      internals: opening(
        "hints",
        (name, options) => openEngine(name, { ...options, sync: { intervalMs: 60_000 } }),
      ),
    }),
  },
  {
    name: "a hint store keeps its writer id after it has deleted hints",
    breaks: "the next version that it creates claims that the deleted one was replaced (Riak's kv679)",
    plan: { ...PLAN, adjust: halfAway, from: 4 },
    plant: () => substitute(hintStoreModule, () => ({ mustRenew: () => false })),
  },
];
