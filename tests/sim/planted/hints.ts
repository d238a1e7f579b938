/**
 * Planted bugs in hinted handoff: in storing writes (hints) for an owner that is down, and in delivering them later.
 *
 * @module
 */

import type { Bug } from "./bug.ts";
import { fault, onEveryKey, type WrittenPlan } from "./script.ts";
import { ONE_COPY } from "./timetable.ts";
import type { Fault } from "../../../storage/env/simulated/faults.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import * as hintStoreModule from "../../../actors/replica_store/hint_store.ts";
import * as handoffModule from "../../../actors/repair/handoff.ts";
import { Replication } from "../../../actors/coordinator/common/replication.ts";
import { substitute, substituteMethod } from "../../../storage/util/testing/substitute.ts";

/** Plans writes while nodes 1 and 2 are down, so that other nodes store hints for them. `more` adds further faults. */
function withHints(...more: readonly Fault[]): WrittenPlan {
  const faults = [fault("kill", 1, 500, 3_000), fault("kill", 2, 500, 3_000), ...more];
  return { quorum: ONE_COPY, sloppy: true, clients: onEveryKey([["put", 2_000]]), faults };
}

/**
 * Plants a bug: a coordinator counts an owner that is down as having acknowledged a write, merely because the
 * coordinator is about to note the key for that owner.
 */
function countMissedKeys(): void {
  substituteMethod(Replication.prototype, "conclude", (original) =>
    function (this: Replication) {
      for (const replica of this.quorum.skipped(this.messenger.peers.missesWrites, () => false)) {
        this.quorum.forget(replica);
        this.quorum.add(replica, { ok: true });
      }
      return original.call(this);
    });
}

/** Bugs that lose hints, or that give a hinted write a wrong version. */
export const HINT_BUGS: readonly Bug[] = [
  {
    name: "a hint is deleted before it is durable at its target",
    breaks: "an acknowledged write is lost if its hint was the only copy",
    plan: withHints(fault("no-space", 1, 3_400, 4_000), fault("no-space", 2, 3_400, 4_000)),
    plant: () => substitute(handoffModule, () => ({ isDelivered: () => true })),
  },
  {
    name: "a hint is acknowledged before it is durable",
    breaks: "a power cut takes acknowledged writes whose only copy was a hint",
    plan: {
      ...withHints(
        fault("power-cut", 0, 3_000, 200),
        fault("power-cut", 3, 3_000, 200),
        fault("power-cut", 4, 3_000, 200),
      ),
      nodes: 5,
    },
    plant: () => ({
      internals: opening(
        "hints",
        (name, options) => openEngine(name, { ...options, sync: { intervalMs: 60_000 } }),
      ),
    }),
  },
  {
    name: "a key in the list of missed keys counts in place of the absent owner",
    breaks: "a write is acknowledged with a single disk, and is lost with it",
    plan: {
      sloppy: true,
      clients: onEveryKey([["put", 2_000]]),
      faults: [fault("kill", 2, 500, 6_000), fault("no-space", 1, 500, 6_000), fault("wipe", 0, 5_000, 50)],
    },
    plant: () => countMissedKeys(),
  },
  {
    name: "a hint store keeps its writer id after it has deleted hints",
    breaks: "the next version that it creates claims that the deleted one was replaced (Riak's kv679)",
    plan: {
      ...withHints(fault("kill", 1, 8_000, 3_000), fault("kill", 2, 8_000, 3_000)),
      clients: onEveryKey([["put", 2_000], ["put", 9_500]]),
    },
    plant: () => substitute(hintStoreModule, () => ({ mustRenew: () => false })),
  },
];
