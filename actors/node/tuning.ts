/**
 * Sizes and delays that are not settings of a node, because their defaults suit every real cluster. The simulator makes
 * them small, so that a short history reaches the cases that otherwise need much data or time.
 */

import type { CoordinatorOptions } from "../coordinator/common/options.ts";
import type { HintStoreOptions } from "../replica_store/hint_store.ts";
import type { ReplicaStoreOptions } from "../replica_store/options.ts";
import type { AntiEntropyOptions } from "../repair/anti_entropy.ts";
import type { CollectorOptions } from "../repair/tombstone_collector.ts";
import type { ScrubberOptions } from "./scrubber.ts";

/** Overrides for these sizes and delays. An absent field keeps its production default. */
export type Tuning =
  & Pick<ReplicaStoreOptions, "leafKeys" | "longHistory">
  & Pick<HintStoreOptions, "hintBytes">
  & Partial<Pick<CollectorOptions, "gcEveryMs" | "gcWaitMs" | "gcListBytes">>
  & Pick<AntiEntropyOptions, "exchangeSizes">
  & Pick<CoordinatorOptions, "largeWriteBytes" | "largeReadBytes" | "shortStepWork">
  & Pick<ScrubberOptions, "scrubEveryMs">
  & {
    /** Caps how many calls admission control lets run at once. Without it, only the adaptive limit applies. */
    readonly admittedCalls?: number;
    /** The memory for the list of missed keys. With 0, anti-entropy must search for every missed write. */
    readonly missedKeysBytes?: number;
    /** The size of the memory budget for the requests of clients. */
    readonly requestsBytes?: number;
    /**
     * The longest time that users wait while the node syncs its user table with a majority of the members
     * (`actors/admin/login_gate.ts`).
     */
    readonly majorityWaitMs?: number;
  };
