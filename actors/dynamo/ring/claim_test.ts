import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { type Assignment, claim, type ClaimInput } from "./claim.ts";
import { transfersBetween } from "./plan.ts";
import type { Member } from "./ring.ts";

/** All weights are 1, 2 or 3, and 6 is divisible by each of them. So sums with weights stay whole numbers. */
const SCALE = 6;

const id = (i: number) => (i * 2654435761 >>> 0).toString(16).padStart(32, "0");

function membersOf(zones: readonly (readonly [zone: number, weight: number])[], from = 0): Member[] {
  const members = zones.map(([zone, weight], i) => {
    return { id: id(from + i + 1), address: `10.0.0.${from + i}:3001`, zone: `z${zone}`, weight };
  });
  return members.sort((a, b) => a.id < b.id ? -1 : 1);
}

/** Random inputs: some members, and previous owners among these and former members. */
function inputs(maxPartitions: number, maxMembers: number, maxCopies: number): fc.Arbitrary<ClaimInput> {
  const member = fc.tuple(fc.nat(4), fc.constantFrom(1, 1, 1, 2, 3));
  return fc.record({
    kinds: fc.array(member, { minLength: 1, maxLength: maxMembers, size: "max" }),
    uniform: fc.boolean(),
    zones: fc.integer({ min: 1, max: 5 }),
    gone: fc.nat(2),
    fresh: fc.nat(3),
    partitions: fc.integer({ min: 1, max: maxPartitions }),
    n: fc.integer({ min: 1, max: maxCopies }),
    change: fc.integer({ min: -1, max: 1 }),
    noise: fc.iterator(fc.nat(), { minLength: Infinity }),
    kind: fc.constantFrom("none", "claimed", "random"),
  }).map(({ kinds, uniform, zones, gone, fresh, partitions, n, change, noise, kind }) => {
    const flat = kinds.map(([zone, weight]) => [zone % zones, uniform ? 1 : weight] as const);
    const all = membersOf(flat);
    const members = all.slice(Math.min(gone, all.length - 1));
    if (kind === "none") return { members, partitions, n };
    const before = all.slice(0, Math.max(1, all.length - fresh));
    const earlier = { members: before, partitions, n: Math.max(1, n + change) };
    const owners = kind === "claimed" ? claim(earlier) : Array.from({ length: partitions }, () => {
      const shuffled = before.map((_, i) => i).map((i) => [noise.next().value!, i] as const);
      return shuffled.sort((a, b) => a[0] - b[0]).slice(0, earlier.n).map(([, i]) => i);
    });
    return { members, partitions, n, previous: { members: before, owners } };
  });
}

/** Returns how many owners of a partition are in each zone. */
function perZone(members: readonly Member[], owners: readonly number[]): Map<string, number> {
  const counts = new Map(members.map(({ zone }) => [zone, 0]));
  for (const owner of owners) counts.set(members[owner]!.zone, counts.get(members[owner]!.zone)! + 1);
  return counts;
}

/**
 * Whether the owners of a partition are spread evenly: no zone has two owners more than another zone that has a member
 * left.
 */
function isSpread(members: readonly Member[], counts: ReadonlyMap<string, number>): boolean {
  const min = Math.min(
    ...[...counts].filter(([zone, count]) => members.filter((m) => m.zone === zone).length > count)
      .map(([, count]) => count),
  );
  return Math.max(...counts.values()) <= min + 1;
}

function countsOf({ members, owners }: Assignment): number[] {
  return members.map((_, m) => owners.filter((list) => list.includes(m)).length);
}

/** Returns how uneven an assignment is: SCALE times the sum of count^2 / weight. The lowest value is best. */
function unevenness(ownership: Assignment): number {
  return countsOf(ownership).reduce((sum, c, m) => sum + SCALE * c * c / ownership.members[m]!.weight, 0);
}

/** Checks the rules that apply to each partition alone. Returns the broken rule, or null. */
function unsound(
  { members, partitions, n }: ClaimInput,
  owners: readonly (readonly number[])[],
): string | null {
  if (owners.length !== partitions) return "partitions";
  for (const list of owners) {
    if (list.length !== Math.min(n, members.length)) return "number of owners";
    if (new Set(list).size !== list.length) return "owners not distinct";
    if (!isSpread(members, perZone(members, list))) return `zones of ${list}`;
  }
  return null;
}

/** The previous assignment. Without one, nobody owned any partition. */
function previousOf({ previous, partitions }: ClaimInput): Assignment {
  return previous ?? { members: [], owners: Array.from({ length: partitions }, () => []) };
}

/** Tries all assignments. Returns the lowest unevenness, and the fewest moves with which it is possible. */
function exhaustive(input: ClaimInput): { unevenness: number; transfers: number } {
  const { members, partitions, n } = input;
  const sets: number[][] = [];
  for (let bits = 0; bits < 1 << members.length; bits++) {
    const list = members.map((_, m) => m).filter((m) => bits >> m & 1);
    if (list.length === Math.min(n, members.length) && isSpread(members, perZone(members, list))) {
      sets.push(list);
    }
  }
  let best = { unevenness: Infinity, transfers: Infinity };
  const before = previousOf(input);
  const walk = (owners: number[][]) => {
    if (owners.length < partitions) return sets.forEach((set) => walk([...owners, set]));
    const ownership = { members, owners };
    const found = {
      unevenness: unevenness(ownership),
      transfers: transfersBetween(before, ownership).length,
    };
    if (found.unevenness < best.unevenness - 1e-9) best = found;
    else if (found.unevenness < best.unevenness + 1e-9 && found.transfers < best.transfers) best = found;
  };
  walk([]);
  return best;
}

/**
 * Returns whether a claim of any size can be improved.
 *
 * A solution of a minimum-cost flow is optimal exactly if no cycle of changes has a negative total cost (Klein
 * 1967). This function looks for such a cycle by the method of Bellman and Ford. The nodes are the members, the
 * pairs of a partition and a zone, and a hub. An arc between a member and the hub changes how many partitions the
 * member has in total.
 */
function canImprove(input: ClaimInput, owners: readonly (readonly number[])[]): boolean {
  const { members, previous } = input;
  const zones = [...new Set(members.map(({ zone }) => zone))];
  const counts = countsOf({ members, owners });
  const evenness = 1 + members.length * owners.length;
  const hub = members.length;
  const edges: [from: number, to: number, cost: number][] = [];
  members.forEach(({ weight }, m) => {
    if (counts[m]! < owners.length) edges.push([m, hub, evenness * SCALE * (2 * counts[m]! + 1) / weight]);
    if (counts[m]! > 0) edges.push([hub, m, -evenness * SCALE * (2 * counts[m]! - 1) / weight]);
  });
  owners.forEach((list, p) => {
    const node = (z: number) => hub + 1 + p * zones.length + z;
    const kept = new Set(previous?.owners[p]?.map((owner) => previous.members[owner]!.id));
    members.forEach(({ id, zone }, m) => {
      const cost = kept.has(id) ? 0 : 1;
      const at = node(zones.indexOf(zone));
      edges.push(list.includes(m) ? [m, at, -cost] : [at, m, cost]);
    });
    const spread = perZone(members, list);
    zones.forEach((from, z) =>
      zones.forEach((to, y) => {
        const other = new Map(spread).set(from, spread.get(from)! - 1).set(to, spread.get(to)! + 1);
        const fits = other.get(to)! <= members.filter(({ zone }) => zone === to).length;
        if (z !== y && other.get(from)! >= 0 && fits && isSpread(members, other)) {
          edges.push([node(z), node(y), 0]);
        }
      })
    );
  });
  const distance = new Float64Array(hub + 1 + owners.length * zones.length);
  for (let round = 0; round <= distance.length; round++) {
    let changed = false;
    for (const [from, to, cost] of edges) {
      if (distance[from]! + cost >= distance[to]! - 1e-6) continue;
      distance[to] = distance[from]! + cost;
      changed = true;
    }
    if (!changed) return false;
  }
  return true;
}

/** Checks a claim. Returns what is wrong with it, or null. */
function fault(input: ClaimInput, owners: readonly (readonly number[])[]): string | null {
  return unsound(input, owners) ?? (canImprove(input, owners) ? "can be improved" : null);
}

Deno.test("placement: it spreads partitions as evenly as an exhaustive search, and moves as few copies", async () => {
  await fc.assert(
    fc.property(inputs(4, 4, 4), (input) => {
      const owners = claim(input);
      assertEquals(unsound(input, owners), null);
      const best = exhaustive(input);
      const ownership = { members: input.members, owners };
      assert(Math.abs(unevenness(ownership) - best.unevenness) < 1e-6, "evenness");
      assertEquals(transfersBetween(previousOf(input), ownership).length, best.transfers, "moves");
    }),
    { numRuns: 500 },
  );
});

Deno.test("placement: the result is optimal for up to 256 partitions, 20 members, 5 replicas and 5 zones", async () => {
  await fc.assert(fc.property(inputs(40, 12, 5), (input) => assertEquals(fault(input, claim(input)), null)), {
    numRuns: 150,
  });
  await fc.assert(
    fc.property(inputs(256, 20, 5), (input) => assertEquals(fault(input, claim(input)), null)),
    {
      numRuns: 25,
    },
  );
});

Deno.test("placement: after a join, a departure or a new weight, no other assignment is more even or moves fewer partitions", () => {
  for (const zones of [1, 3, 5, 20]) {
    const all = membersOf(Array.from({ length: 21 }, (_, i) => [i % zones, 1] as const));
    const before = all.slice(1);
    const owners = claim({ members: before, partitions: 256, n: 5 });
    const heavy = all.map((member, i) => ({ ...member, weight: 1 + i % 3 }));
    for (const members of [all, before.slice(2), heavy]) {
      const input = { members, partitions: 256, n: 5, previous: { members: before, owners } };
      assertEquals(fault(input, claim(input)), null);
    }
  }
});

Deno.test("placement: with equal weights, members differ by at most one partition if the zones allow it", async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 256 }),
      fc.integer({ min: 1, max: 20 }),
      fc.integer({ min: 1, max: 5 }),
      fc.boolean(),
      (partitions, size, n, ownZones) => {
        const members = membersOf(Array.from({ length: size }, (_, i) => [ownZones ? i : 0, 1] as const));
        const counts = countsOf({ members, owners: claim({ members, partitions, n }) });
        assert(Math.max(...counts) - Math.min(...counts) <= 1);
      },
    ),
  );
});

Deno.test("placement: the same input gives the same owners, whatever the order of the previous owners", async () => {
  await fc.assert(fc.property(inputs(64, 12, 5), (input) => {
    const owners = claim(input);
    assertEquals(claim(input), owners);
    const { previous } = input;
    if (previous === undefined) return;
    const reversed = previous.owners.map((list) => list.toReversed());
    const again = claim({ ...input, previous: { ...previous, owners: reversed } });
    assertEquals(again.map((list) => list.toSorted()), owners.map((list) => list.toSorted()));
  }));
});

Deno.test("placement: if nothing changes, no partition moves", async () => {
  await fc.assert(fc.property(inputs(64, 12, 5), (input) => {
    const owners = claim(input);
    const again = claim({ ...input, previous: { members: input.members, owners } });
    assertEquals(again, owners);
  }));
});

Deno.test("placement: with k owners, each member is the first owner of a k-th of its partitions, rounded", async () => {
  await fc.assert(fc.property(inputs(64, 12, 5), (input) => {
    const owners = claim(input);
    for (const member of input.members.keys()) {
      const own = owners.filter((list) => list.includes(member));
      const firsts = own.filter(([first]) => first === member);
      assert(Math.abs(firsts.length - own.length / owners[0]!.length) < 1);
    }
  }));
});

/** The assignments of 256 partitions while a cluster grows node by node. */
function growth(maxSize: number, zones: number): Assignment[] {
  const steps: Assignment[] = [{ members: [], owners: [] }];
  for (let size = 1; size <= maxSize; size++) {
    const members = membersOf(Array.from({ length: size }, (_, index) => [index % zones, 1] as const));
    steps.push({ members, owners: claim({ members, partitions: 256, n: 3, previous: steps.at(-1)! }) });
  }
  return steps;
}

Deno.test("placement: leaders stay evenly spread if one of three members, or one of three zones, cannot lead", () => {
  for (const { members, owners } of [growth(3, 1)[3]!, growth(12, 3)[12]!]) {
    for (const away of members) {
      const eligible = members.filter((member) =>
        members.length === 3 ? member !== away : member.zone !== away.zone
      );
      const led = Map.groupBy(owners, (list) => list.find((owner) => eligible.includes(members[owner]!)));
      const balance = 256 / eligible.length / Math.max(...led.values().map(({ length }) => length));
      assert(balance >= 0.9, `${balance}`);
    }
  }
});

Deno.test("placement: a join changes the first owner of few more partitions than the new member gets", () => {
  const [before, after] = growth(16, 1).slice(-2)
    .map(({ members, owners }) => owners.map(([first]) => members[first!]!.id));
  const changed = after!.filter((id, partition) => id !== before![partition]).length;
  assert(changed <= 2 * 256 / 16, `${changed}`);
});

Deno.test("placement: the checks in this file find all planted bugs", () => {
  const members = membersOf([0, 0, 1, 1, 2, 2, 2].map((zone) => [zone, 1] as const));
  const before = members.slice(0, -1);
  const earlier = claim({ members: before, partitions: 32, n: 3 });
  const previous = { members: before, owners: [...earlier.slice(5), ...earlier.slice(0, 5)] };
  const input: ClaimInput = { members, partitions: 32, n: 3, previous };
  const bugs: Record<string, (input: ClaimInput) => number[][]> = {
    "ignores zones": (input) =>
      claim({ ...input, members: input.members.map((member) => ({ ...member, zone: "" })) }),
    "ignores weights": (input) =>
      claim({ ...input, members: input.members.map((member) => ({ ...member, weight: 1 })) }),
    "ignores the previous owners": ({ members, partitions, n }) => claim({ members, partitions, n }),
    "gives the new member nothing": ({ previous }) =>
      previous!.owners.map((list) => list.map((o) => members.findIndex((m) => m.id === before[o]!.id))),
    "swaps two needlessly": (input) => {
      // The swap is in the first zone, which the join leaves alone.
      const byZone = (a: number, b: number) => members[a]!.zone.localeCompare(members[b]!.zone);
      const owners = claim(input).map((list) => list.sort(byZone));
      const clean = owners.findIndex((list) => list.every((o) => o !== owners[0]![0]));
      const far = owners[clean]!.findIndex((o) => members[o]!.zone === members[owners[0]![0]!]!.zone);
      if (owners[0]!.includes(owners[clean]![far]!)) return owners.reverse();
      [owners[0]![0], owners[clean]![far]] = [owners[clean]![far]!, owners[0]![0]!];
      return owners;
    },
    "an owner twice": (input) => claim(input).map((list) => [list[0]!, list[0]!, list[2]!]),
  };
  const weighted = { ...input, members: members.map((member, i) => ({ ...member, weight: 1 + i % 3 })) };
  assertEquals([fault(input, claim(input)), fault(weighted, claim(weighted))], [null, null]);
  for (const [name, bug] of Object.entries(bugs)) {
    const judged = name === "ignores weights" ? weighted : input;
    assert(fault(judged, bug(judged)) !== null, name);
  }
});
