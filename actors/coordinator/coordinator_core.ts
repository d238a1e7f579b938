/** The pure functions that make the decisions of the coordinator. Tests replace one of them to simulate a bug. */

import { isStale } from "../dynamo/recovery/gc_rounds.ts";
import { ownersOf, partitionOf, preferenceList } from "../dynamo/ring/ring.ts";
import { nextCoordinator } from "./creation.ts";
import { ReadQuorum } from "../dynamo/quorum/read_quorum.ts";
import { expiry, WriteQuorum } from "../dynamo/quorum/write_quorum.ts";

export const COORDINATOR_CORE = {
  partitionOf,
  preferenceList,
  /** While a partition moves, returns those of its owners (old or new) that get writes but do not serve reads. */
  othersOf: (...of: Parameters<typeof ownersOf>): ReturnType<typeof ownersOf>["others"] =>
    ownersOf(...of).others,
  nextCoordinator,
  expiry,
  isStale,
  readQuorum: (options: ConstructorParameters<typeof ReadQuorum>[0]): ReadQuorum => new ReadQuorum(options),
  writeQuorum: (options: ConstructorParameters<typeof WriteQuorum>[0]): WriteQuorum =>
    new WriteQuorum(options),
};

export type CoordinatorCore = typeof COORDINATOR_CORE;
