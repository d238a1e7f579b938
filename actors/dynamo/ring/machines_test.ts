/** Placement for several nodes on each machine, with the machine as their zone. */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { murmur3 } from "../../../storage/util/murmur3.ts";
import { countMachines, machinesOf } from "./machines.ts";
import { type MembershipChange, plan } from "./plan.ts";
import { PreferenceList } from "./preference_list.ts";
import { createRing, type Member, ownersOf, type Ring } from "./ring.ts";

/** Each letter is a node, and names its machine. */
const LAYOUTS = ["aabbcc", "aaaabc", "aaabbbcccddd", "aaaaabbcd", "aabbccddee", "aaaabbbccde"];
const PARTITIONS = 64;

/** The ids are scattered, because the ring sorts its members by id. */
function createMember(zone: string, number: number): Member {
  const id = murmur3(Uint8Array.of(number)).toString(16).padStart(32, "0");
  return { id, address: `${zone}:${3001 + number}`, zone, weight: 1 };
}

function countZones(members: readonly Member[]): number {
  return new Set(members.map(({ zone }) => zone)).size;
}

/** Makes a change, and asserts that each partition is then on three machines, or on all if there are fewer. */
function apply(ring: Ring, change: MembershipChange): Ring {
  const planned = plan(ring, change);
  assert(planned.ok);
  const { next, warnings } = planned;
  const machines = countZones(next.members);
  for (const partition of next.owners.keys()) {
    assertEquals(countZones(ownersOf(next, partition).owners), Math.min(3, machines), change.kind);
  }
  if (machines === 2) assertEquals(warnings.length, 1, "the plan warns of two machines");
  return next;
}

function joinAll([member, ...others]: readonly Member[]): Ring {
  const first = createRing({
    clusterId: "0".repeat(32),
    cluster: "c",
    n: 3,
    partitions: PARTITIONS,
    member: member!,
  });
  return others.reduce((ring, member) => apply(ring, { kind: "join", member }), first);
}

function placesOf(ring: Ring): PreferenceList[] {
  return ring.owners.map((_, partition) => new PreferenceList(ring, partition, ring.members[0]!.id));
}

/** Returns the fallbacks that a write chooses for those owners that are down. */
function chooseFallbacks(preferenceList: PreferenceList, down: readonly string[]): string[] {
  const chosen: string[] = [];
  for (const replica of preferenceList.replicas.filter((id) => down.includes(id))) {
    const fallback = preferenceList.nextFallback((id) => down.includes(id), replica, chosen);
    if (fallback !== undefined) chosen.push(fallback);
  }
  return chosen;
}

for (const layout of LAYOUTS) {
  const members = [...layout].map(createMember);

  Deno.test(`machines ${layout}: no machine has two copies of a partition, in whatever order the nodes join`, () => {
    for (const order of [members, members.toReversed(), members.toSorted((a, b) => a.id < b.id ? -1 : 1)]) {
      joinAll(order);
    }
  });

  Deno.test(`machines ${layout}: the copies stay apart if a node or a machine is removed, or a node is replaced`, () => {
    const ring = joinAll(members);
    for (const zone of new Set(layout)) {
      const own = members.filter((member) => member.zone === zone);
      own.reduce((before, { id }) => apply(before, { kind: "force-remove", ids: [id] }), ring);
      apply(ring, { kind: "leave", ids: [own[0]!.id] });
      for (const successor of [zone, "a", "new"]) {
        apply(ring, { kind: "replace", id: own[0]!.id, member: createMember(successor, 99) });
      }
    }
  });

  Deno.test(`machines ${layout}: a write chooses the fallbacks that a read asks, whichever other nodes are down`, () => {
    for (const preferenceList of placesOf(joinAll(members))) {
      const mask = murmur3(Uint8Array.of(preferenceList.partition));
      for (const others of [[], preferenceList.fallbacks.filter((_, index) => mask >> index & 1)]) {
        const down = [...preferenceList.replicas, ...others];
        const asked = preferenceList.nearestHintHolders((id) => down.includes(id));
        assertEquals(chooseFallbacks(preferenceList, down).toSorted(), asked.toSorted());
      }
    }
  });

  Deno.test(`machines ${layout}: if owners are down, fallbacks keep the copies on as many machines as they can`, () => {
    const count = (ids: readonly string[]) => countZones(members.filter(({ id }) => ids.includes(id)));
    for (const preferenceList of placesOf(joinAll(members))) {
      for (const away of [1, 2, 3]) {
        const up = preferenceList.replicas.slice(away);
        const chosen = chooseFallbacks(preferenceList, preferenceList.replicas.slice(0, away));
        assertEquals(count([...up, ...chosen]), Math.min(3, count([...up, ...preferenceList.fallbacks])));
      }
    }
  });
}

const CHANGE = { since: 2, joining: [], leaving: [], gone: [], moves: [] };

Deno.test("the nodes of a single host count separately while a second host is staged, joining or gone", () => {
  const members = [..."aaabb"].map(createMember);
  const ids = members.map(({ id }) => id);
  const count = (ring: Partial<Ring>) => countMachines(machinesOf({ members, change: null, ...ring }), ids);
  const second = ids.slice(3);
  assertEquals(count({}), 2);
  assertEquals(
    count({ members: members.map((member, at) => at < 3 ? member : { ...member, isStaged: true }) }),
    4,
  );
  assertEquals(count({ change: { ...CHANGE, joining: second } }), 4);
  assertEquals(count({ change: { ...CHANGE, gone: second } }), 4);
  assertEquals(count({ change: { ...CHANGE, leaving: second } }), 2);
  assertEquals(count({ change: { ...CHANGE, gone: [ids[3]!], joining: [ids[4]!] } }), 2, "a replacement");
});

Deno.test("a read asks the fallbacks of a write, even if all of the nearest members are leaving", () => {
  const ring = joinAll([..."aaabbbccc"].map(createMember));
  const leaving = placesOf(ring)[0]!.nearestHintHolders(() => false);
  const preferenceList = placesOf({ ...ring, change: { ...CHANGE, leaving } })[0]!;
  const chosen = chooseFallbacks(preferenceList, preferenceList.replicas);
  assertEquals(new Set(preferenceList.nearestHintHolders(() => false)), new Set([...leaving, ...chosen]));
});
