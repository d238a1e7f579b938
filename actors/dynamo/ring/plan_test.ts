import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { cancelChange, nextRing } from "./moves.ts";
import { type MembershipChange, plan } from "./plan.ts";
import { isColocated } from "./testing/rings.ts";
import { checkRing, createRing, type Member, type Ring } from "./ring.ts";
import { decodeRing, encodeRing } from "./ring_codec.ts";

const id = (i: number) => (i * 2654435761 >>> 0).toString(16).padStart(32, "0");

function member(i: number, zone = i % 3): Member {
  return { id: id(i), address: `10.0.0.${i}:3001`, zone: `z${zone}`, weight: 1 };
}

const first = createRing({ clusterId: id(0), cluster: "c", n: 3, partitions: 32, member: member(1) });

function apply(ring: Ring, change: MembershipChange) {
  const planned = plan(ring, change);
  assert(planned.ok, JSON.stringify(planned));
  return planned;
}

function grown(size: number, ring = first): Ring {
  for (let i = 2; i <= size; i++) ring = apply(ring, { kind: "join", member: member(i) }).next;
  return ring;
}

function code(ring: Ring, change: MembershipChange): string {
  const planned = plan(ring, change);
  return planned.ok ? "ok" : planned.code;
}

Deno.test("ring change: any sequence of changes gives valid rings, and every new owner has a copy or gets one", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(fc.nat(3), fc.nat(), fc.integer({ min: 2, max: 30 })), { maxLength: 25 }),
      (steps) => {
        let ring = first;
        for (const [kind, pick, i] of steps) {
          const victim = ring.members[pick % ring.members.length]!.id;
          const changes: MembershipChange[] = [
            { kind: "join", member: member(i) },
            { kind: "leave", ids: [victim] },
            { kind: "replace", id: victim, member: member(i) },
            { kind: "force-remove", ids: [victim] },
          ];
          const planned = plan(ring, changes[kind]!);
          if (!planned.ok) continue;
          const { next, transfers } = planned;
          assertEquals(checkRing(next), null);
          assertEquals(next.epoch, ring.epoch + 1);
          if (kind > 0) {
            assert(next.removed.includes(victim) && !next.members.some((m) => m.id === victim));
          }
          const holders = ring.owners.map((list) => new Set(list.map((o) => ring.members[o]!.id)));
          for (const { partition, from, to } of transfers) {
            if (from !== null) assert(holders[partition]!.delete(from));
            holders[partition]!.add(to);
          }
          next.owners.forEach((list, p) => {
            for (const o of list) assert(holders[p]!.has(next.members[o]!.id), "an owner without a copy");
          });
          ring = next;
        }
      },
    ),
  );
});

Deno.test("ring change: a replacement takes over exactly the partitions of the old member", () => {
  const ring = grown(7);
  const gone = ring.members[2]!;
  const { next, transfers } = apply(ring, {
    kind: "replace",
    id: gone.id,
    member: member(50, Number(gone.zone[1])),
  });
  const owned = ring.owners.filter((list) => list.includes(2)).length;
  assertEquals(transfers.length, owned);
  assert(transfers.every(({ from, to }) => from === gone.id && to === id(50)));
  assertEquals(next.removed, [gone.id]);
  // The new member must also get exactly the old member's partitions if some members own one more than others.
  const uneven = grown(3, createRing({ ...first, n: 1, partitions: 7, member: member(1) }));
  for (const [index, { id: victim, zone }] of uneven.members.entries()) {
    const { transfers } = apply(uneven, { kind: "replace", id: victim, member: member(50, Number(zone[1])) });
    assertEquals(transfers.length, uneven.owners.filter(([owner]) => owner === index).length);
    assert(transfers.every(({ to }) => to === id(50)));
  }
});

Deno.test("ring change: members keep their ordinals; a replacement inherits one, and a join takes the lowest free one", () => {
  const ordinals = ({ members }: Ring, ...numbers: number[]) =>
    numbers.map((i) => members.find((member) => member.id === id(i))!.ordinal ?? 0);
  const ring = grown(5);
  assertEquals(ordinals(ring, 1, 2, 3, 4, 5), [0, 1, 2, 3, 4]);
  assertEquals(ordinals(apply(ring, { kind: "replace", id: id(1), member: member(9) }).next, 9, 2), [0, 1]);
  const { begun, next } = apply(ring, { kind: "replace", id: id(2), member: member(9) });
  assertEquals([ordinals(begun, 2, 9), ordinals(next, 1, 9, 3, 4, 5)], [[1, 1], [0, 1, 2, 3, 4]]);
  assertEquals(decodeRing(encodeRing(begun)), { ok: true, ring: begun });
  const smaller = apply(ring, { kind: "leave", ids: [id(3)] }).next;
  assertEquals(ordinals(apply(smaller, { kind: "join", member: member(9) }).next, 2, 9, 4), [1, 2, 3]);
  // If the replacement is cancelled after a partition has moved, both members stay.
  const { since, moves } = begun.change!;
  const report = { epoch: begun.epoch, since, ready: new Set(moves.map(({ partition }) => partition)) };
  const cancelled = cancelChange(nextRing(begun, new Map(begun.members.map(({ id }) => [id, report])))!);
  assert(cancelled.ok);
  assertEquals(ordinals(cancelled.next, 2, 9), [1, 5]);
});

Deno.test("ring change: when a change begins, the ring records which members are joining, leaving or lost", () => {
  const ring = grown(4);
  const [old, fresh] = [id(2), id(9)];
  const changes: [MembershipChange, joining: string | null, leaving: string | null, gone: string[]][] = [
    [{ kind: "join", member: member(9) }, fresh, null, []],
    [{ kind: "leave", ids: [old] }, null, old, []],
    [{ kind: "force-remove", ids: [old] }, null, old, [old]],
    [{ kind: "replace", id: old, member: member(9) }, fresh, old, []],
    [{ kind: "replace", id: old, member: member(9), isGone: true }, fresh, old, [old]],
  ];
  for (const [change, joining, leaving, gone] of changes) {
    const begun = apply(ring, change).begun.change!;
    assertEquals(
      [begun.joining, begun.leaving, begun.gone],
      [joining ? [joining] : [], leaving ? [leaving] : [], gone],
      change.kind,
    );
  }
});

Deno.test("ring change: a join moves only the partitions that the new member gets", () => {
  const { transfers, next } = apply(grown(6), { kind: "join", member: member(7) });
  const index = next.members.findIndex((m) => m.id === id(7));
  assertEquals(transfers.length, next.owners.filter((list) => list.includes(index)).length);
  assert(transfers.every(({ to, from }) => to === id(7) && from !== null));
});

Deno.test("ring change: invalid changes are refused with a reason", () => {
  const ring = apply(grown(4), { kind: "leave", ids: [id(4)] }).next;
  assertEquals(code(ring, { kind: "join", member: member(2) }), "already-member");
  assertEquals(code(ring, { kind: "replace", id: id(1), member: member(2) }), "already-member");
  assertEquals(
    code(ring, { kind: "join", member: { ...member(9), address: member(2).address } }),
    "address-taken",
  );
  assertEquals(
    code(ring, {
      kind: "replace",
      id: id(2),
      isGone: true,
      member: { ...member(9), address: member(2).address },
    }),
    "ok",
  );
  assertEquals(
    code(ring, { kind: "replace", id: id(2), member: { ...member(9), address: member(2).address } }),
    "alive",
  );
  const taken = { ...member(9), address: member(3).address };
  assertEquals(code(ring, { kind: "replace", id: id(2), isGone: true, member: taken }), "address-taken");
  const begun = apply(ring, { kind: "join", member: member(9) }).begun;
  assertEquals(code(begun, { kind: "leave", ids: [id(2)] }), "change-under-way");
  assertEquals(code(ring, { kind: "leave", ids: [id(9)] }), "not-a-member");
  assertEquals(code(ring, { kind: "force-remove", ids: [id(9)] }), "not-a-member");
  assertEquals(code(ring, { kind: "join", member: { ...member(9), weight: 0 } }), "bad-member");
  assertEquals(code(first, { kind: "leave", ids: [id(1)] }), "last-member");
  const wide = createRing({ ...first, partitions: 16384, member: member(1) });
  const members = Array.from({ length: 256 }, (_, i) => member(i + 1)).sort((a, b) => a.id < b.id ? -1 : 1);
  assertEquals(code({ ...wide, members }, { kind: "join", member: member(999) }), "cluster-limit");
});

Deno.test("ring change: no node can join a ring with 1,024 members or 65,536 removed members", () => {
  const join = { kind: "join", member: member(9999) } as const;
  const members = Array.from({ length: 1024 }, (_, i) => member(i + 1));
  assertEquals(code({ ...first, members }, join), "cluster-limit");
  assertEquals(code({ ...first, removed: Array<string>(65_536).fill(id(1)) }, join), "cluster-limit");
});

Deno.test("FAULTS 57: a removed node cannot join again", () => {
  for (const kind of ["leave", "force-remove"] as const) {
    const ring = apply(grown(4), { kind, ids: [id(4)] }).next;
    assertEquals(code(ring, { kind: "join", member: member(4) }), "was-removed");
    assertEquals(code(ring, { kind: "replace", id: id(2), member: member(4) }), "was-removed");
  }
});

Deno.test("ring change: it reports if the next ring has fewer than N members or fewer than N zones", () => {
  assertEquals(apply(first, { kind: "join", member: member(2) }).warnings, [
    { code: "under-replicated", members: 2, n: 3 },
  ]);
  assertEquals(apply(grown(2), { kind: "join", member: member(3) }).warnings, []);
  assertEquals(apply(grown(2), { kind: "join", member: member(3, 1) }).warnings, [
    { code: "too-few-zones", zones: 2, n: 3 },
  ]);
  const oneZone = apply(first, { kind: "join", member: member(2, 1) }).next;
  assertEquals(apply(oneZone, { kind: "join", member: member(3, 1) }).warnings, []);
});

Deno.test("ring change: `isColocated` detects replicas that share a zone although there are enough zones", () => {
  const members = [1, 2, 3].map((i) => member(i));
  assert(!isColocated({ members, owners: [[0, 1, 2], [2, 1]] }));
  assert(isColocated({ members: [...members, member(4)], owners: [[0, 1, 2], [0, 3, 1]] }));
  assert(!isColocated({ members: members.map((member) => ({ ...member, zone: "z" })), owners: [[0, 1, 2]] }));
});
