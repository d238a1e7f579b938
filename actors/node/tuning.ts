/**
 * Sizes and delays that are not settings of a node, because their defaults suit every real cluster. The simulator makes
 * them small, so that a short history reaches the cases that otherwise need much data or time.
 */

import type { HintStoreOptions } from "../replica_store/hint_store.ts";
import type { ReplicaStoreOptions } from "../replica_store/options.ts";
import type { AntiEntropyOptions } from "../repair/anti_entropy.ts";
import type { CollectorOptions } from "../repair/collector.ts";

/** Each field is an option of an actor, and has its default there. */
export type Tuning =
  & Pick<ReplicaStoreOptions, "leafKeys" | "longHistory">
  & Pick<HintStoreOptions, "hintBytes">
  & Pick<CollectorOptions, "gcEveryMs" | "gcWaitMs">
  & Pick<AntiEntropyOptions, "exchangeSizes">;
