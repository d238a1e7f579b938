/**
 * The time of the cluster: the median of the machines' clocks.
 *
 * A node with a wrong clock must not delete a value with an expiry time early, or keep it for ever (`tests/FAULTS.md`,
 * item 34). So every gossip message contains the time on the sender's clock. The receiver stores the difference to its
 * own monotonic clock, which never jumps. With three or more machines, any one clock can be wrong, and the median stays
 * right. With two machines the earlier clock is used, because it is better to delete late than early.
 *
 * The nodes of one machine share its clock, so they must not confirm each other. Each machine counts once
 * (`actors/dynamo/ring/machines.ts`), using the node that was heard from most recently, because the samples of a
 * stopped node would not reflect a later clock correction.
 *
 * A node that starts waits for the clocks of a majority, but not for long, because two machines must be able to accept
 * writes on their own. Two clocks that agree are then enough: if only one clock is wrong, they are right.
 *
 * A message that travels for a long time makes the sender's clock look slow. So only the fastest of the last few
 * messages of a sender is used (Cristian 1989, "Probabilistic clock synchronization", section 4, in one direction).
 * After a pause or a partition, many old messages arrive at once. Such a backlog counts as one message, so that it does
 * not push out the fast ones.
 */

import type { NodeId } from "../object/ids.ts";
import { countMachines, type MachineMap, SEPARATE_MACHINES } from "../ring/machines.ts";

/** If two clocks differ by more than this, at least one of them is wrong. */
const APART_MS = 5_000;
/**
 * After it receives the first clock sample, a node waits this long for the clocks of a majority of the machines. It
 * then uses the clocks that it has.
 */
const MAJORITY_WAIT_MS = 2_000;
const SAMPLES = 4;
/** Messages from one member that arrive within this time count as a single clock sample. */
const SAME_SAMPLE_MS = 250;
/**
 * If a member's clock appears to run fast by more than this fraction, the cause is a draining message backlog rather
 * than drift. The new sample then replaces the previous one.
 */
const MAX_DRIFT = 0.1;
/** 1 January 2020. Earlier times are rejected: a machine without a battery for its clock starts in 1970. */
export const EARLIEST_MS = 1_577_836_800_000;

interface ClockSample {
  /** The difference between a member's clock and this node's monotonic clock. */
  offsetMs: number;
  heardAt: number;
}

export class ClusterClock {
  #members: readonly NodeId[] = [];
  #machines = SEPARATE_MACHINES;
  #machineCount = 0;
  /** The latest clock samples of each member. The member that was heard from most recently is last. */
  readonly #samples = new Map<NodeId, ClockSample[]>();
  /** The clock offsets of the other machines, in ascending order. Cached because every atomic change needs the time. */
  #offsetsMs: readonly number[] = [];
  #firstHeardAt = Infinity;

  constructor(readonly self: NodeId) {}

  setMembers(members: readonly NodeId[], machines: MachineMap = SEPARATE_MACHINES): void {
    this.#machines = machines;
    this.#members = members;
    for (const node of this.#samples.keys()) if (!members.includes(node)) this.#samples.delete(node);
    this.#sortOffsets();
  }

  /** Records that a member's wall clock showed `wallMs` when this node's monotonic clock showed `nowMs`. */
  hear(node: NodeId, wallMs: number, nowMs: number): void {
    if (node === this.self || !this.#members.includes(node)) return;
    if (this.#offsetsMs.length === 0) this.#firstHeardAt = nowMs;
    const samples = this.#samples.get(node) ?? [];
    const last = samples.at(-1);
    const next = { offsetMs: wallMs - nowMs, heardAt: nowMs };
    if (last && nowMs - last.heardAt < SAME_SAMPLE_MS) last.offsetMs = Math.max(last.offsetMs, next.offsetMs);
    else if (last && next.offsetMs - last.offsetMs > MAX_DRIFT * (nowMs - last.heardAt)) {
      Object.assign(last, next);
    } else samples.push(next);
    this.#samples.delete(node);
    this.#samples.set(node, samples.slice(-SAMPLES));
    this.#sortOffsets();
  }

  #sortOffsets(): void {
    const byMachine = new Map(
      this.#samples.entries().map(([node, samples]) => [this.#machines(node), samples]),
    );
    byMachine.delete(this.#machines(this.self));
    this.#machineCount = countMachines(this.#machines, this.#members);
    this.#offsetsMs = Array.from(byMachine.values(), (samples) => samples.reduce(maxOffset, -Infinity))
      .sort((a, b) => a - b);
  }

  /**
   * The time of the cluster, in milliseconds since the Unix epoch. Null if this node knows the clocks of too few
   * machines, or if the median is earlier than 2020. `ownMs` is this node's wall clock, `nowMs` its monotonic clock.
   */
  wallMs(ownMs: number, nowMs: number): number | null {
    const others = this.#offsetsMs;
    const own = ownMs - nowMs;
    const hasWaited = others.length > 0 && nowMs - this.#firstHeardAt >= MAJORITY_WAIT_MS;
    if (others.length + 1 <= this.#machineCount / 2 && !hasWaited) return null;
    // Only two clocks are known, and they differ. Wait for a third one, which will show which of them is right.
    if (others.length === 1 && this.#machineCount > 2 && Math.abs(others[0]! - own) > APART_MS) return null;
    // Find the median of all clocks by clamping this node's clock between the two middle clocks of the other machines.
    const middle = others.length >> 1;
    const below = middle > 0 ? others[middle - 1]! : -Infinity;
    const medianMs = Math.max(below, Math.min(own, others[middle] ?? Infinity)) + nowMs;
    return medianMs < EARLIEST_MS ? null : medianMs;
  }
}

function maxOffset(maxMs: number, { offsetMs }: ClockSample): number {
  return Math.max(maxMs, offsetMs);
}
