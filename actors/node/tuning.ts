/**
 * Sizes that are not settings of a node, because their defaults suit every real cluster. The simulator makes them
 * small, so that a short history reaches the cases that otherwise need much data.
 */

import type { HintStoreOptions } from "../replica_store/hint_store.ts";
import type { ReplicaStoreOptions } from "../replica_store/options.ts";

/** Each field is an option of an actor, and has its default there. */
export type Tuning =
  & Pick<ReplicaStoreOptions, "leafKeys" | "longHistory">
  & Pick<HintStoreOptions, "hintBytes">;
