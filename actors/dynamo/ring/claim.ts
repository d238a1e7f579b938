/**
 * The claim algorithm decides which members own which partitions. Every partition needs k = min(N, S) owners among S
 * members. Each rule decides only what the rules before it leave open:
 *
 * 1. The owners of a partition are distinct members.
 * 2. They are spread over the zones as evenly as the sizes of the zones allow.
 * 3. Members own partitions in proportion to their weights, as exactly as whole numbers and rules 1 and 2 allow.
 * 4. As few copies as possible move, compared with the previous owners.
 *
 * Most descendants of Dynamo give each partition to the least loaded member that fits. But at the end, the least loaded
 * members may not fit: they own the last partitions already, or their zone has enough owners of these partitions. Every
 * fix for this makes the result less even, moves more copies or takes more time.
 *
 * Here, the assignment is a minimum-cost flow (`min_cost_flow.ts`). From the source, k units flow into every partition,
 * each through a zone to a member of this zone, and on to the sink. The member then owns the partition. The rules
 * become capacities and costs:
 *
 * - At most one unit flows from a partition to a member (rule 1).
 * - Each zone takes between `min` and `max` owners of a partition (rule 2).
 * - Each member takes between `min` and `max` partitions in total (rule 3).
 * - An arc from a partition to a member costs 0 if the member owned the partition before, and 1 if it did not (rule 4).
 *
 * Before the flow is computed, a greedy algorithm decides how many partitions each member gets (rule 3), but not which.
 * It repeatedly adds one to the count c of the member with the lowest value of (2c + 1) / weight. This minimises the
 * sum of c^2 / weight (Federgruen and Groenevelt, "The Greedy Procedure for Resource Allocation Problems", 1986). If
 * several members have the same value at the end, the flow chooses among them, so that fewer copies move. This is why
 * each member has a `min` and a `max`.
 *
 * Then `owner_order.ts` orders the owners of each partition.
 */

import { FlowNetwork } from "./min_cost_flow.ts";
import { orderOwners } from "./owner_order.ts";
import type { Member } from "./ring.ts";

/** An assignment of partitions to members. */
export interface Assignment {
  /** The members, sorted by id. */
  readonly members: readonly Member[];
  /** The owners of each partition, as indexes into `members`. */
  readonly owners: readonly (readonly number[])[];
}

export interface ClaimInput {
  /** The members, sorted by id. There is at least one. */
  readonly members: readonly Member[];
  readonly partitions: number;
  /** The number of owners of each partition, if there are enough members. */
  readonly n: number;
  readonly previous?: Assignment;
}

type Bounds = { readonly min: number; readonly max: number };

/** The owners of every partition, in preference order, as indexes into `members`. Equal input gives equal output. */
export function claim(input: ClaimInput): number[][] {
  const { members } = input;
  if (members.length === 0) throw new RangeError("cannot assign partitions: there are no members");
  const copies = Math.min(input.n, members.length);
  const zones = [...Map.groupBy(members.keys(), (index) => members[index]!.zone).values()];
  const spread = spreadOver(zones.map((zone) => zone.length), copies);
  const counts = shareOut(input, copies, zones, spread);
  const owners = assign(input, copies, zones, rangesAround(input, counts, zones, spread));
  const indexes = input.previous?.members.map(({ id }) => members.findIndex((member) => member.id === id));
  const previous = input.previous?.owners.map((list) => list.map((owner) => indexes![owner]!));
  orderOwners(
    owners.map((owners, partition) => ({ owners, previous: previous?.[partition] ?? [] })),
    members,
  );
  return owners;
}

/**
 * Returns, for each zone, the minimum and maximum number of replicas of one partition that the zone may hold. Replicas
 * are dealt to the zones round-robin. A zone is skipped once each of its members has a replica.
 */
function spreadOver(sizes: readonly number[], copies: number): Bounds[] {
  let rounds = 0;
  let dealt = 0;
  while (dealt < copies) {
    rounds++;
    dealt += sizes.filter((size) => size >= rounds).length;
  }
  // If the replicas cannot be dealt evenly to the zones, a zone may hold one replica fewer than its maximum.
  const play = dealt === copies ? 0 : 1;
  return sizes.map((size) => ({ min: Math.min(size, rounds - play), max: Math.min(size, rounds) }));
}

/** The limits for an assignment: partitions per member (`members`), and replicas of a partition per zone (`spread`). */
type Shares = { readonly members: readonly Bounds[]; readonly spread: readonly Bounds[] };

/** The cost of giving one more partition to a member that has `count` partitions. The cheapest member gets it. */
function price(count: number, { weight }: Member): number {
  return (2 * count + 1) / weight;
}

/** Decides how many partitions each member gets, in proportion to its weight. The file header has the algorithm. */
function shareOut(
  input: ClaimInput,
  copies: number,
  zones: readonly number[][],
  spread: readonly Bounds[],
): number[] {
  const { members, partitions } = input;
  const counts = new Array<number>(members.length).fill(0);
  const totals = new Array<number>(zones.length).fill(0);
  // How many replicas, over all partitions, are left to assign after each zone has received its minimum.
  let spare = partitions * (copies - spread.reduce((sum, { min }) => sum + min, 0));
  for (let left = partitions * copies; left > 0; left--) {
    let best = -1;
    let bestZone = -1;
    let bestPrice = Infinity;
    for (let z = 0; z < zones.length; z++) {
      const { min, max } = spread[z]!;
      if (totals[z]! >= partitions * (spare > 0 ? max : min)) continue;
      for (const member of zones[z]!) {
        const cost = price(counts[member]!, members[member]!);
        if (counts[member]! === partitions || cost >= bestPrice) continue;
        [best, bestZone, bestPrice] = [member, z, cost];
      }
    }
    if (totals[bestZone]! >= partitions * spread[bestZone]!.min) spare--;
    counts[best]!++;
    totals[bestZone]!++;
  }
  return counts;
}

/**
 * Turns the partition count of each member (`counts`) into a range of counts that are equally well balanced.
 *
 * `counts` comes from a greedy algorithm that gives each partition to the member with the lowest `price`. Several
 * members may be tied at the final price, `going`. A tied member could just as well have one partition more or fewer,
 * so its range includes that count.
 *
 * Zone limits are an exception. A zone at its maximum gets no more partitions, even at a price below `going`. A zone at
 * its minimum keeps its partitions, even at a price above `going`. In such a zone, ties are found with the zone's own
 * final price.
 */
function rangesAround(
  { members, partitions }: ClaimInput,
  counts: readonly number[],
  zones: readonly number[][],
  spread: readonly Bounds[],
): Shares {
  // For a member, `last` returns the `price` of its latest partition, and `next` the price of one more partition.
  const last = (member: number) =>
    counts[member] === 0 ? -Infinity : price(counts[member]! - 1, members[member]!);
  const next = (member: number) =>
    counts[member] === partitions ? Infinity : price(counts[member]!, members[member]!);
  const margins = zones.map((zone) => ({
    total: zone.reduce((sum, member) => sum + counts[member]!, 0),
    last: Math.max(...zone.map(last)),
    next: Math.min(...zone.map(next)),
  }));
  const growing = margins.filter(({ total }, z) => total < partitions * spread[z]!.max);
  const shrinking = margins.filter(({ total }, z) => total > partitions * spread[z]!.min);
  const going = growing.length > 0
    ? Math.min(...growing.map((margin) => margin.next))
    : Math.max(0, ...shrinking.map((margin) => margin.last));
  const ranges = new Array<Bounds>(members.length);
  const fixed = zones.map((zone, z) => {
    const margin = margins[z]!;
    const own = Math.min(Math.max(going, margin.last), margin.next);
    for (const member of zone) {
      const count = counts[member]!;
      ranges[member] = {
        min: last(member) === own ? count - 1 : count,
        max: next(member) === own ? count + 1 : count,
      };
    }
    const { min, max } = spread[z]!;
    if (own < going) return { min: max, max };
    if (own > going) return { min, max: min };
    return { min, max };
  });
  return { members: ranges, spread: fixed };
}

/** Assigns owners to partitions with a minimum-cost flow. The owners of a partition are in no particular order. */
function assign(input: ClaimInput, copies: number, zones: readonly number[][], shares: Shares): number[][] {
  const { members, partitions, previous } = input;
  const hadOwned = (partition: number, { id }: Member) =>
    previous?.owners[partition]?.some((owner) => previous.members[owner]!.id === id) === true;
  // The vertices of the flow graph are numbered in this order: source, sink, members, then each
  // partition followed by its zones.
  const [source, sink, firstMember, firstPartition] = [0, 1, 2, 2 + members.length];
  const stride = 1 + zones.length;
  const flow = new FlowNetwork(
    firstPartition + stride * partitions,
    2 * members.length + partitions * (1 + 2 * zones.length + members.length),
  );
  // The penalty for each replica that a member or zone gets above its minimum. The penalty exceeds the cost of moving
  // all replicas, so the min-cost flow satisfies every minimum first.
  const above = 1 + partitions * copies;
  const between = (from: number, to: number, { min, max }: Bounds) => {
    if (min > 0) flow.arc(from, to, min, 0);
    if (max > min) flow.arc(from, to, max - min, above);
  };
  shares.members.forEach((range, member) => between(firstMember + member, sink, range));
  const arcs: { partition: number; member: number; arc: number }[] = [];
  for (let partition = 0; partition < partitions; partition++) {
    const node = firstPartition + stride * partition;
    flow.arc(source, node, copies, 0);
    zones.forEach((zone, z) => {
      between(node, node + 1 + z, shares.spread[z]!);
      for (const member of zone) {
        const cost = hadOwned(partition, members[member]!) ? 0 : 1;
        arcs.push({ partition, member, arc: flow.arc(node + 1 + z, firstMember + member, 1, cost) });
      }
    });
  }
  if (flow.send(source, sink) !== partitions * copies) {
    throw new Error("cannot assign enough owners to every partition");
  }
  const owners: number[][] = Array.from({ length: partitions }, () => []);
  for (const { partition, member, arc } of arcs) if (flow.carried(arc) === 1) owners[partition]!.push(member);
  return owners;
}
