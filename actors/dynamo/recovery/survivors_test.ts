import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { mayDrop } from "../ring/ownership.ts";
import { checkRing, createRing, ownersOf, type Ring } from "../ring/ring.ts";
import { decodeRing, encodeRing } from "../ring/ring_codec.ts";
import { begun, following, id, member, ringOf } from "../ring/testing/rings.ts";
import { NO_ROUNDS } from "./gc_rounds.ts";
import { planRecovery, type SurvivorReport } from "./survivors.ts";

function reportOf(i: number, ring: Ring, more: Partial<SurvivorReport> = {}): SurvivorReport {
  return { node: id(i), ring, rounds: NO_ROUNDS, addresses: [], isIntact: true, stored: [], ...more };
}

Deno.test("each set of survivors of a join gets a valid ring with an id of its own, in which no holder drops a copy", () => {
  const all = [1, 2, 3, 4, 5, 6];
  for (const n of [1, 2, 3]) {
    let ring = createRing({ clusterId: id(0), cluster: "c", n, partitions: 16, member: member(1) });
    for (const i of [2, 3, 4, 5]) ring = following(ring, { kind: "join", member: member(i) });
    ring = begun(ring, { kind: "join", member: { ...member(6), weight: 3 } });
    const ids = new Set([ring.clusterId]);
    for (let mask = 1; mask < 63; mask++) {
      const survivors = all.filter((i) => mask >> (i - 1) & 1);
      const lost = all.filter((i) => !survivors.includes(i));
      const reports = survivors.map((i) => reportOf(i, ring));
      const plan = planRecovery(reports, lost.map(id));
      assert(plan.ok);
      assertEquals(checkRing(plan.ring), null);
      assertEquals(planRecovery(reports.toReversed(), lost.map((i) => member(i).address).reverse()), plan);
      ids.add(plan.ring.clusterId);
      for (const { node } of reports) {
        for (const partition of ring.owners.keys()) {
          assert(mayDrop(ring, partition, node) || !mayDrop(plan.ring, partition, node));
        }
      }
    }
    assertEquals(ids.size, 63);
  }
});

Deno.test("the plan takes the latest GC rounds and addresses that any survivor knows", () => {
  const addresses = [{ node: id(3), startNumber: 2, address: "moved:1" }];
  const ring = ringOf(3), rounds = { announced: 7, closed: 7, sealed: 6 };
  const plan = planRecovery([reportOf(1, ring), reportOf(2, ring, { rounds, addresses })], ["moved:1"]);
  assertEquals(plan.ok && plan.rounds, { announced: 8, closed: 6, sealed: 6 });
});

Deno.test("reports from different clusters, or from a removed member, make no plan", () => {
  const ring = ringOf(3);
  for (
    const other of [{ ...ring, clusterId: id(9), epoch: 5 }, following(ring, { kind: "leave", ids: [id(1)] })]
  ) {
    const plan = planRecovery([reportOf(1, ring), reportOf(2, other)], [id(3)]);
    assertEquals(plan.ok || plan.code, "mismatch");
  }
});

function memberOn(machine: string, i: number) {
  return { ...member(i), address: `${machine}:${3000 + i}`, zone: machine };
}

/** Creates a ring with N = 3. Each letter of `layout` is the machine of one member. */
function ringOn(layout: string): Ring {
  const [first, ...rest] = [...layout].map((machine, at) => memberOn(machine, at + 1));
  const seed = createRing({ clusterId: id(0), cluster: "c", n: 3, partitions: 32, member: first! });
  return rest.reduce((ring, member) => following(ring, { kind: "join", member }), seed);
}

function recovered(ring: Ring, ...survivors: number[]): Ring {
  const lost = ring.members.map(({ id }) => id).filter((node) => !survivors.map(id).includes(node));
  const plan = planRecovery(survivors.map((i) => reportOf(i, ring)), lost);
  assert(plan.ok);
  assertEquals(checkRing(plan.ring), null);
  return plan.ring;
}

/** For each partition, the machines of its owners, such as `abc`. */
function placesOf(ring: Ring): string[] {
  return ring.owners.map((list) => list.map((owner) => ring.members[owner]!.zone).sort().join(""));
}

Deno.test("recover gives no machine a further copy, and an empty partition a single owner", () => {
  const old = ringOn("aabbccddeeff"), after = placesOf(recovered(old, 1, 2, 3, 4, 5, 6));
  for (const [partition, before] of placesOf(old).entries()) {
    const left = before.replace(/[def]/g, "");
    if (left === "") assertEquals(after[partition]!.length, 1);
    else assertEquals(after[partition], left);
  }
});

Deno.test("recover restores N copies in a cluster that ran on one machine", () => {
  assertEquals(new Set(placesOf(recovered(ringOn("aaaaaa"), 1, 2, 3))), new Set(["aaa"]));
});

Deno.test("recover merges two copies on one machine into the old owner's", () => {
  const old = begun(ringOn("abc"), { kind: "join", member: memberOn("a", 4) }), ring = recovered(old, 1, 4);
  for (const { partition } of old.change!.moves) {
    assertEquals(ownersOf(ring, partition).owners.map(({ id }) => id), [id(1)]);
    assert(!mayDrop(ring, partition, id(4)));
  }
});

Deno.test("after recover, no join, removal, replacement or second recover adds a copy to the last machine", () => {
  const old = ringOn("aaabbbccc"), ring = recovered(old, 1, 2, 3), two = recovered(old, 1, 2, 3, 4, 5, 6);
  const results = [
    following(ring, { kind: "join", member: memberOn("d", 10) }),
    following(ring, { kind: "leave", ids: [id(1)] }),
    following(ring, { kind: "force-remove", ids: [id(1)] }),
    following(ring, { kind: "replace", id: id(1), member: { ...memberOn("a", 10), weight: 2 } }),
    following(two, { kind: "force-remove", ids: [4, 5, 6].map(id) }),
    recovered(ring, 1, 2),
    recovered(two, 1, 2, 3),
  ];
  assertEquals(results.map((next) => [...new Set(placesOf(next))]), results.map(() => ["a"]));
});

Deno.test("after recover, a machine that leaves hands each copy to a machine that has none", () => {
  const ring = recovered(ringOn("abcdef"), 1, 2, 3), next = following(ring, { kind: "leave", ids: [id(3)] });
  assertEquals(checkRing(next), null);
  assertEquals(next.owners.map(({ length }) => length), ring.owners.map(({ length }) => Math.min(2, length)));
});

Deno.test("a ring remembers a recovery, also in its bytes, until a rebalance has restored N copies", () => {
  let ring = recovered(ringOn("abc"), 1);
  for (const added of [memberOn("d", 4), memberOn("e", 5)]) {
    assert(ring.isRecovering);
    for (const saved of [ring, { ...ring, cancelEpoch: 1 }]) {
      assertEquals(decodeRing(encodeRing(saved)), { ok: true, ring: saved });
    }
    ring = following(following(ring, { kind: "join", member: added }), { kind: "rebalance", updates: [] });
  }
  assertEquals(ring.isRecovering, undefined);
  assertEquals(recovered(ringOn("aaa"), 1).isRecovering, undefined);
  assert(recovered(recovered(ringOn("aabc"), 1, 2), 1).isRecovering);
});
