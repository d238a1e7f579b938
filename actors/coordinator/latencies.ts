/**
 * Measures how fast the other owners answer forwarded writes, so that the coordinator can choose the fastest owner.
 *
 * With a plain mean, a node that was slow once would never be chosen again, because only chosen nodes are measured. So
 * a mean decays with time: a node that is not asked seems to become faster, and is tried again.
 */

import type { NodeId } from "../dynamo/object/ids.ts";

/** A node's mean latency halves in this time if there is no new measurement, so that slow nodes are tried again. */
const HALF_LIFE_MS = 10_000;
/** The weight of a new measurement in the mean. */
const WEIGHT = 1 / 8;

/** The mean response time of each node, in milliseconds. */
export class Latencies {
  readonly measured: Map<NodeId, { meanMs: number; at: number }> = new Map();

  /** Adds a measurement. `elapsedMs` is the time until the node answered, or until this node stopped waiting for it. */
  observe(node: NodeId, elapsedMs: number, nowMs: number): void {
    const measured = this.measured.get(node);
    if (measured === undefined) return void this.measured.set(node, { meanMs: elapsedMs, at: nowMs });
    const before = measured.at === nowMs ? measured.meanMs : this.of(node, nowMs);
    measured.meanMs = before + (elapsedMs - before) * WEIGHT;
    measured.at = nowMs;
  }

  /** The expected response time of a node; 0 if it was never measured. */
  of(node: NodeId, nowMs: number): number {
    const measured = this.measured.get(node);
    return measured === undefined ? 0 : measured.meanMs * 0.5 ** ((nowMs - measured.at) / HALF_LIFE_MS);
  }

  /** Returns the fastest of these nodes; the first of them if several are equally fast. */
  fastest(nodes: readonly NodeId[], nowMs: number): NodeId | undefined {
    return [...nodes].sort((a, b) => this.of(a, nowMs) - this.of(b, nowMs))[0];
  }
}
