/**
 * The time of the cluster: the median of the members' clocks.
 *
 * A node with a wrong clock must not delete a value with an expiry time early, or keep it for ever (FAULTS 34). So
 * every gossip message contains the time on the sender's clock. The receiver stores the difference to its own monotonic
 * clock, which never jumps. With three or more members, any one clock can be wrong, and the median stays right. With
 * two members the earlier clock is used, because it is better to delete late than early.
 *
 * A message that travels for a long time makes the sender's clock look slow. So only the fastest of the last few
 * messages of a sender is used (Cristian 1989, "Probabilistic clock synchronization", section 4, in one direction).
 */

import type { NodeId } from "../object/ids.ts";

/** If two clocks differ by more than this, at least one of them is wrong. */
const APART_MS = 5_000;
const SAMPLES = 4;
/** 1 January 2020. Earlier times are rejected: a machine without a battery for its clock starts in 1970. */
const EARLIEST_MS = 1_577_836_800_000;

export class ClusterClock {
  #members: readonly NodeId[] = [];
  /** Maps each member to the latest differences between its clock and this node's monotonic clock. */
  readonly #offsets = new Map<NodeId, number[]>();

  constructor(readonly self: NodeId) {}

  setMembers(members: readonly NodeId[]): void {
    this.#members = members;
    for (const node of this.#offsets.keys()) if (!members.includes(node)) this.#offsets.delete(node);
  }

  /** Records that a member's wall clock showed `wallMs` when this node's monotonic clock showed `nowMs`. */
  hear(node: NodeId, wallMs: number, nowMs: number): void {
    if (node === this.self || !this.#members.includes(node)) return;
    const offsets = [...this.#offsets.get(node) ?? [], wallMs - nowMs];
    this.#offsets.set(node, offsets.slice(-SAMPLES));
  }

  /**
   * The time of the cluster, in milliseconds since the Unix epoch. Null if this node knows the clocks of too few
   * members, or if the median is earlier than 2020. `ownMs` is this node's wall clock, `nowMs` its monotonic clock.
   */
  wallMs(ownMs: number, nowMs: number): number | null {
    const known = [...this.#offsets.values()].map((offsets) => Math.max(...offsets));
    known.push(ownMs - nowMs);
    if (known.length <= this.#members.length / 2) return null;
    known.sort((a, b) => a - b);
    // Only two clocks are known, and they differ. Wait for a third one, which will show which of them is right.
    if (known.length === 2 && this.#members.length > 2 && known[1]! - known[0]! > APART_MS) return null;
    const medianMs = known[(known.length - 1) >> 1]! + nowMs;
    return medianMs < EARLIEST_MS ? null : medianMs;
  }
}
