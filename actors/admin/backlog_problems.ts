/** Finds out whether expiry and tombstone collection keep up with the load, and whether transactions end. */

import type { Finding, Help } from "../admin_rules/health_report.ts";
import { ORPHAN_MS } from "../dynamo/object/intent.ts";
import { counted, resume, run } from "./advice.ts";
import { degraded, type HealthInputs, judgeReachability } from "./health_inputs.ts";

/** A tombstone backlog is not reported while there are fewer tombstones than this. */
const FEW_TOMBSTONES = 1_000;
/**
 * Expiry is reported as behind if an expired value has waited this long to be deleted. This is also the grace period
 * before the report, so that a node that was down can catch up.
 */
export const EXPIRY_LAG_MS = 180_000;

export function collectionBehind(inputs: HealthInputs): Finding | null {
  const { collection, ring, address } = inputs;
  if (collection === undefined || collection.backlog === "ok" || collection.tombstones < FEW_TOMBSTONES) {
    return null;
  }
  const { backlog, tombstones, activity, waitedFor } = collection;
  if (backlog === "growing") {
    const message =
      `the backlog of ${tombstones} tombstones is growing: keys are deleted faster than they are collected`;
    return degraded("collection-behind", message, [
      speedUp(inputs, "raise the memory setting, or add nodes"),
    ]);
  }
  const blockers = ring.members
    .filter(({ id }) => waitedFor.includes(id) || judgeReachability(inputs, id) !== "alive")
    .map((member) => member.address);
  let why = "each attempt to purge them is interrupted";
  if (backlog === "unconfirmed") {
    why = "an owner cannot read or write them, or its copies have not been repaired yet";
  } else if (blockers.length > 0) {
    why = `${waitedFor.length > 0 ? activity : "waiting for members that are down"} (${blockers.join(", ")})`;
  }
  return degraded("collection-behind", `the collection of ${tombstones} tombstones has stalled: ${why}`, [
    run("cluster-state", address, "check the state of each member"),
  ]);
}

export function expiryBehind(inputs: HealthInputs): Finding | null {
  const { expiryLagMs = 0 } = inputs;
  if (expiryLagMs < EXPIRY_LAG_MS) return null;
  const message = `expiry has a backlog of up to ${Math.floor(expiryLagMs / 60_000)} min: ` +
    "clients do not see the expired values, but these still take disk space";
  return { ...degraded("expiry-behind", message, [speedUp(inputs, "add nodes")]), graceMs: EXPIRY_LAG_MS };
}

export function keysHeld({ overdueKeys = 0, address }: HealthInputs): Finding | null {
  if (overdueKeys === 0) return null;
  const message =
    `transactions have been holding ${counted(overdueKeys, "key")} for over ${ORPHAN_MS / 1_000} s: ` +
    "atomic calls on a held key fail until a majority of the owners of the transaction's ledger responds";
  return degraded("keys-held", message, [
    run("cluster-state", address, "find the members that are down, and start them"),
  ]);
}

function speedUp({ isPaused, address }: HealthInputs, otherwise: string): Help {
  return isPaused
    ? resume(address)
    : run("background", address, `check the limit of background work; if none is set, ${otherwise}`);
}
