import * as fc from "fast-check";
import { equalBytes } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { slotOf, slotsOf } from "./slots.ts";
import { storedKeyOf } from "../object/stored_key.ts";
import {
  assert,
  assertEquals,
  assertMatch,
  assertStrictEquals,
  assertThrows,
} from "../../../storage/util/testing/assert.ts";
import {
  checkRing,
  createRing,
  effectiveQuorum,
  type Member,
  ownersOf,
  type PartitionMove,
  partitionOf,
  preferenceList,
  type Ring,
  type RingChange,
  underReplicated,
  withOrdinal,
} from "./ring.ts";
import { decodeRing, encodeRing, ringDigest, sameRing } from "./ring_codec.ts";

const id = (i: number) => i.toString(16).padStart(32, "0");

function member(i: number): Member {
  return { id: id(i), address: `127.0.0.1:${3000 + i}`, zone: `z${i % 3}`, weight: 1 };
}

/** Random valid rings without a membership change. The owners rotate from partition to partition. */
const rings: fc.Arbitrary<Ring> = fc.record({
  size: fc.integer({ min: 1, max: 20 }),
  n: fc.integer({ min: 1, max: 5 }),
  partitions: fc.integer({ min: 1, max: 64 }),
  epoch: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
  cluster: fc.string({ minLength: 1, maxLength: 30, unit: "grapheme" }),
  removed: fc.uniqueArray(fc.integer({ min: 100, max: 200 }), { maxLength: 5 }),
}).map(({ size, n, partitions, epoch, cluster, removed }) => ({
  clusterId: "ab".repeat(16),
  cluster,
  epoch,
  n,
  partitions,
  members: Array.from({ length: size }, (_, i) => withOrdinal(member(i), i)),
  owners: Array.from(
    { length: partitions },
    (_, p) => Array.from({ length: Math.min(n, size) }, (_, i) => (p + i) % size),
  ),
  removed: removed.map(id).sort(),
  change: null,
}));

Deno.test("ring: partitions are ranges of slots, and each key belongs to one of them", async () => {
  await fc.assert(
    fc.property(fc.uint8Array(), fc.integer({ min: 1, max: 16384 }), (key, partitions) => {
      const partition = partitionOf(storedKeyOf(key), partitions);
      const { first, last } = slotsOf(partition, partitions);
      assert(first <= slotOf(key) && slotOf(key) <= last);
      assert(partition >= 0 && partition < partitions);
    }),
  );
});

Deno.test("ring: the preference list contains the owners, and is the same array every time", async () => {
  await fc.assert(fc.property(rings, fc.nat(), (ring, pick) => {
    const partition = pick % ring.partitions;
    const list = preferenceList(ring, partition);
    assertEquals(list, ring.owners[partition]!.map((index) => ring.members[index]!));
    assertStrictEquals(preferenceList(ring, partition), list);
    assertThrows(() => preferenceList(ring, ring.partitions), RangeError);
  }));
});

Deno.test("ring: N, R and W are limited to the number of members", () => {
  const ring = createRing({ clusterId: id(9), cluster: "c", n: 3, partitions: 4, member: member(1) });
  assertEquals(effectiveQuorum(ring, 3, 2, 2), { n: 1, r: 1, w: 1 });
  assert(underReplicated(ring));
  const three = { ...ring, members: [1, 2, 3].map(member), owners: ring.owners.map(() => [0, 1, 2]) };
  assertEquals(effectiveQuorum(three, 3, 2, 2), { n: 3, r: 2, w: 2 });
  assert(!underReplicated(three));
  assert(underReplicated({ ...three, owners: three.owners.with(1, [0, 2]) }));
});

Deno.test("ring: `checkRing` names the fault of an invalid ring", () => {
  const sound = createRing({ clusterId: id(9), cluster: "c", n: 2, partitions: 2, member: member(1) });
  const two: Ring = { ...sound, members: [member(1), member(2)], owners: [[0, 1], [1, 0]] };
  assertEquals([checkRing(sound), checkRing(two)], [null, null]);
  const former = Array.from({ length: LIMITS.removedMembers }, (_, i) => id(100 + i));
  const extremes = [
    { ...member(1), address: "a".repeat(256), weight: 0.001 },
    { ...member(2), weight: 1000 },
  ];
  assertEquals(checkRing({ ...two, members: extremes, removed: former }), null);
  const wrong: [Partial<Ring>, string][] = [
    [{ clusterId: "x" }, "cluster id"],
    [{ cluster: "" }, "cluster name"],
    [{ cluster: "\ud800" }, "cluster name"],
    [{ cluster: "é".repeat(129) }, "cluster name"],
    [{ epoch: 0 }, "epoch"],
    [{ epoch: 2 ** 53 }, "epoch"],
    [{ n: 0 }, "replication factor 0"],
    [{ n: 17 }, "replication factor 17"],
    [{ partitions: 16385 }, "not from 1 to 16384"],
    [{ partitions: 3 }, "listed for 2 of 3"],
    [{ members: [] }, "member count 0"],
    [{ members: [member(2), member(1)] }, "sorted"],
    [{ members: [member(1), member(1)] }, "sorted"],
    [{ members: [member(1), { ...member(2), address: "" }] }, "address"],
    [{ members: [{ ...member(1), address: "" }, member(2)] }, "address"],
    [{ members: [member(1), { ...member(2), id: "0A".repeat(16) }] }, "hex"],
    [{ members: [member(1), { ...member(2), weight: NaN }] }, "weight"],
    [{ members: [member(1), { ...member(2), weight: 0 }] }, "weight"],
    [{ members: [member(1), { ...member(2), weight: 1001 }] }, "weight"],
    [{ members: [member(1), { ...member(2), zone: "z".repeat(257) }] }, "zone"],
    [{ owners: [[0, 1], []] }, "partition 1 has 0 owners instead of 1 to"],
    [{ owners: [[0, 1], [0, 2]] }, "an owner, 2, that is not a member"],
    [{ owners: [[0, 1], [0, 0.5]] }, "not a member"],
    [{ owners: [[0, 0], [0, 1]] }, "twice"],
    [{ removed: [id(5), id(4)] }, "removed ids are not sorted"],
    [{ removed: [id(2)] }, "listed as removed"],
    [{ removed: ["x"] }, "a removed id is not 32 hex digits"],
    [{ removed: [...former, id(99_999_999)] }, "more than 65536 removed"],
  ];
  for (const [change, words] of wrong) {
    const fault = checkRing({ ...two, ...change });
    assert(fault !== null && fault.includes(words), `${JSON.stringify(change)}: ${fault}`);
  }
  assertThrows(() => createRing({ ...sound, n: 99, member: member(1) }), RangeError, "replication factor 99");
});

Deno.test("ring codec: decoding restores an encoded ring, and different rings have different digests", async () => {
  await fc.assert(fc.property(rings, (ring) => {
    const bytes = encodeRing(ring);
    const decoded = decodeRing(bytes);
    assert(decoded.ok);
    assertEquals(decoded.ring, ring);
    assert(equalBytes(encodeRing(decoded.ring), bytes));
    assert(sameRing(ring, decoded.ring));
    assertEquals(ringDigest(ring), ringDigest(decoded.ring));
    assertStrictEquals(ringDigest(ring), ringDigest(ring), "found once");
    const other: Ring = { ...ring, members: ring.members.map((m, i) => i === 0 ? { ...m, zone: "new" } : m) };
    assert(!sameRing(ring, other));
  }));
});

Deno.test("FAULTS 41, 56: a damaged encoded ring is refused; if its checksum was recomputed, it is refused or decodes to a valid ring", async () => {
  await fc.assert(fc.property(rings, fc.nat(), fc.integer({ min: 1, max: 255 }), (ring, where, mask) => {
    const bytes = encodeRing(ring);
    const at = where % bytes.length;
    const flipped = bytes.slice();
    flipped[at]! ^= mask;
    assertEquals(decodeRing(flipped).ok, false);
    assertEquals(decodeRing(bytes.subarray(0, at)).ok, false);
    // A forged ring has the correct checksum. It must be valid or refused, and must not cause an exception.
    new DataView(flipped.buffer).setUint32(bytes.length - 4, crc32c(flipped.subarray(0, -4)));
    const forged = decodeRing(flipped);
    if (forged.ok) assert(equalBytes(encodeRing(forged.ring), flipped), "canonical");
  }));
});

/** Appends the correct checksum to these bytes. */
function sealed(...body: number[]): Uint8Array {
  const bytes = Uint8Array.from([...body, 0, 0, 0, 0]);
  new DataView(bytes.buffer).setUint32(body.length, crc32c(bytes.subarray(0, -4)));
  return bytes;
}

Deno.test("FAULTS 47: a ring in a newer format is refused with the error `newer-format`", () => {
  const ring = createRing({ clusterId: id(9), cluster: "c", n: 3, partitions: 4, member: member(1) });
  const [, ...rest] = encodeRing(ring).subarray(0, -4);
  for (const bytes of [sealed(5, ...rest), sealed(5)]) {
    const decoded = decodeRing(bytes);
    assert(!decoded.ok && decoded.code === "newer-format");
  }
});

Deno.test("ring codec: bytes that break a rule of the format are refused with a reason", () => {
  const ring = createRing({ clusterId: id(9), cluster: "c", n: 3, partitions: 4, member: member(1) });
  const body = [...encodeRing(ring).subarray(0, -4)];
  assertEquals(decodeRing(sealed(...body)), { ok: true, ring });
  const wrong: [at: number, bytes: number[], words: string][] = [
    [0, [2], "unknown format"],
    [28, [0], "N is 0"],
    [29, [0xff, 0xff, 0xff, 0xff], "exceeds the remaining bytes"],
    [body.length - 1, [3], "0, 1 or 2 before a change, not 3"],
    [body.length, [0, 0, 0, 0, 0, 0, 0, 2], "cancelled change, 2,"],
    [body.length, [0, 0, 0, 0, 0, 0, 0, 1, 0], "too many"],
  ];
  for (const [at, bytes, words] of wrong) {
    const decoded = decodeRing(sealed(...body.toSpliced(at, bytes.length, ...bytes)));
    assert(!decoded.ok && decoded.code === "unsound" && decoded.message.includes(words), words);
  }
  for (let length = 0; length < 5; length++) {
    const decoded = decodeRing(new Uint8Array(length));
    assert(!decoded.ok && decoded.code === "damaged", `${length} bytes`);
  }
});

const copying = (partition: number, ...others: number[]): PartitionMove => ({
  partition,
  phase: "copying",
  others,
});
const settling = (partition: number, ...others: number[]): PartitionMove => ({
  partition,
  phase: "settling",
  others,
});

/** Creates a ring with the members 1, 2 and 3 and two partitions, during a membership change. */
function changing(owners: number[][], change: Partial<RingChange>, n = 2): Ring {
  const seed = createRing({ clusterId: id(9), cluster: "c", n, partitions: 2, member: member(1) });
  const none = { since: 4, joining: [], leaving: [], gone: [], moves: [] };
  return { ...seed, epoch: 5, members: [1, 2, 3].map(member), owners, change: { ...none, ...change } };
}

const CHANGES: Record<string, Ring> = {
  "a member joins": changing([[0, 1], [1, 0]], { joining: [id(3)], moves: [copying(1, 0, 2)] }),
  "the first one joins": changing([[1, 2], [2, 0]], {
    joining: [id(1)],
    moves: [copying(0, 0, 1), settling(1, 2, 1)],
  }),
  "the first one leaves": changing([[0, 1], [2, 1]], {
    leaving: [id(1)],
    moves: [copying(0, 2, 1), settling(1, 0, 1)],
  }),
  "one that leaves has nothing left but hints": changing([[0, 1], [1, 0]], { leaving: [id(3)] }),
  "one takes the place of another, and two are gone": changing([[0, 1], [1, 0]], {
    joining: [id(3)],
    leaving: [id(1)],
    gone: [id(1), id(2)],
    moves: [copying(0, 2, 1), copying(1, 1, 2)],
  }),
  "what was cancelled settles": changing([[0, 1], [1, 0]], { moves: [settling(0, 1, 2)] }),
  "partitions get a third owner": changing([[0, 1], [0, 1, 2]], {
    joining: [id(3)],
    moves: [copying(0, 0, 1, 2), settling(1, 1, 0)],
  }, 3),
  "partitions lose their third owner": changing([[0, 1, 2], [0, 1]], {
    leaving: [id(3)],
    moves: [copying(0, 1, 0), settling(1, 0, 1, 2)],
  }, 3),
};

Deno.test("ring: during every kind of membership change, the ring is valid and can be encoded", () => {
  for (const [what, ring] of Object.entries(CHANGES)) {
    assertEquals(checkRing(ring), null, what);
    assertEquals(decodeRing(encodeRing(ring)), { ok: true, ring }, what);
  }
});

Deno.test("ring: while a partition moves, writes go to its old and its new owners", () => {
  const ring = CHANGES["a member joins"]!;
  const idsOf = (members: readonly Member[]) => members.map((member) => member.id);
  const parts = [0, 1].map((partition) => ownersOf(ring, partition));
  assertEquals(parts.map(({ owners }) => idsOf(owners)), [[id(1), id(2)], [id(2), id(1)]]);
  assertEquals(parts.map(({ others }) => idsOf(others)), [[], [id(1), id(3)]]);
  assertStrictEquals(ownersOf(ring, 1).others, parts[1]!.others);
  assertEquals(ownersOf({ ...ring, change: null }, 1).others, []);
});

Deno.test("ring: `checkRing` names the fault of an invalid membership change", () => {
  const moving = CHANGES["a member joins"]!;
  const change = moving.change!;
  const move = change.moves[0]!;
  const wrong: [Partial<RingChange>, string][] = [
    [{ since: 6 }, "change, 6, is out of range"],
    [{ joining: [id(8)] }, "joins, but is not a member"],
    [{ leaving: [id(8)] }, "leaves, but is not a member"],
    [{ leaving: [id(3)] }, "joins and leaves"],
    [{ leaving: [id(1)] }, "moves to a leaving member"],
    [{ gone: [id(8)] }, "is marked as lost, but is not a member"],
    [{ gone: [id(2), id(1)] }, "not sorted"],
    [{ moves: [] }, "no partitions to move"],
    [{ moves: [move, move] }, "out of order"],
    [{ moves: [{ ...move, partition: 2 }] }, "out of order"],
    [{ moves: [{ ...move, others: [0, 1, 2] }] }, "3 owners instead of 1 to 2"],
    [{ moves: [{ ...move, others: [0, 3] }] }, "an owner, 3, that is not a member"],
  ];
  for (const [part, words] of wrong) {
    const fault = checkRing({ ...moving, change: { ...change, ...part } });
    assert(fault !== null && fault.includes(words), `${JSON.stringify(part)}: ${fault}`);
  }
  const leaving = { ...change, joining: [], leaving: [id(2)] };
  assertMatch(checkRing({ ...moving, change: leaving })!, /partition 0 stays with a leaving member/);
  const fewer = changing([[0, 1], [0, 1, 2]], { moves: [settling(1, 1, 0, 2)] }, 3);
  assertEquals(checkRing(fewer), null);
  const joined = { ...moving, owners: [[0, 1], [1, 2]] };
  assertMatch(checkRing(joined)!, /belonged to a joining member before it was moved/);
});

Deno.test("ring codec: a ring that arrives again is not decoded again, but bytes that differ in one bit are refused", () => {
  const member = { id: "ab".repeat(16), address: "a:1", zone: "z", weight: 1 };
  const ring = createRing({ clusterId: "cd".repeat(16), cluster: "c", n: 3, partitions: 8, member });
  const bytes = encodeRing(ring);
  const [first, second] = [decodeRing(bytes), decodeRing(encodeRing(ring))];
  assert(first.ok && second.ok && first.ring === second.ring);
  bytes[bytes.length >> 1]! ^= 1;
  assertEquals([decodeRing(bytes).ok, decodeRing(encodeRing(ring)).ok], [false, true]);
});
