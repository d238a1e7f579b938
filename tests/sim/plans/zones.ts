/** Plans histories that span three distant data centres (zones), each of which is partitioned from the others once. */

import type { Fault } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { ClusterOptions } from "../../../net/test_cluster/cluster.ts";
import { withAtomicCalls } from "./atomic_calls.ts";
import type { Plan } from "./plan.ts";

const ZONES = ["a", "b", "c"];
/**
 * The round-trip times to choose from, for the zone pairs a-b, a-c and b-c. In the last entry, zone c is so far away
 * that its nodes do not act as leaders for atomic calls.
 */
const ROUND_TRIPS_MS = [[2, 2, 2], [20, 30, 40], [20, 140, 150]];

/** Spreads a plan over the zones. Half of these plans have atomic calls. */
export function withZones(drawn: Plan, random: SimulatedRandom): Plan {
  const plan = random.chance(0.5) ? withAtomicCalls(drawn, random) : drawn;
  const cuts = ZONES.slice(0, plan.nodes).map((_, zone): Fault => ({
    kind: "majority-partition",
    atMs: random.integer(plan.forMs),
    lastsMs: 500 + random.integer(5_000),
    nodes: Array.from({ length: plan.nodes }, (_, index) => index).filter((index) =>
      index % ZONES.length === zone
    ),
    amount: 0,
    draw: 0,
  }));
  const faults = [...plan.faults, ...cuts].sort((a, b) => a.atMs - b.atMs);
  return { ...plan, faults, roundTripsMs: random.pick(ROUND_TRIPS_MS) };
}

/** Returns the cluster options that place a plan's nodes on their machines and in their zones. */
export function layoutOf(
  { hosts, zones, roundTripsMs }: Plan,
): Pick<ClusterOptions, "hosts" | "zones" | "roundTripMs"> {
  const machines = { ...hosts && { hosts }, ...zones && { zones } };
  if (roundTripsMs === undefined) return machines;
  const [ab = 0, ac = 0, bc = 0] = roundTripsMs;
  return { ...machines, zones: ZONES, roundTripMs: { a: { b: ab, c: ac }, b: { c: bc } } };
}

/** The zone of the client with this index; undefined if the plan has no zones. */
export function zoneOf({ roundTripsMs }: Plan, index: number): string | undefined {
  return roundTripsMs && ZONES[index % ZONES.length];
}
