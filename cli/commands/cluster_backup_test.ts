import { assertEquals } from "../../storage/util/testing/assert.ts";
import { combine, type MemberBackup } from "./backup.ts";

const [A, B, C, D] = ["a", "b", "c", "d"] as const;
const RING = {
  epoch: 5,
  members: [A, B, C, D].map((id) => ({ id, address: `${id}:1`, zone: "default", weight: 1 })),
  owners: [[0, 1, 2], [1, 2, 3], [2, 3, 0], [3, 0, 1]],
};

/** A member's part of a backup. It has no problems unless `but` adds some. */
function part(node: string, but: Partial<MemberBackup> = {}): MemberBackup {
  const outcome = { ok: true, directory: `/${node}`, files: 1, sizeBytes: 1, keys: 1 } as const;
  return {
    member: { node, address: `${node}:1`, ...outcome },
    epochs: [5, 5],
    isComplete: true,
    owes: [],
    ...but,
  };
}

function failed(node: string): MemberBackup {
  const member = { node, address: `${node}:1`, ok: false, code: "connect", message: "nobody" } as const;
  return { member, epochs: [], isComplete: false, owes: [] };
}

/** Whether a backup is complete, how many partitions are missing, and how many may lack writes. */
function holds(...parts: MemberBackup[]): [complete: boolean, missing: number, unsure: number] {
  const { complete, missing, unsure } = combine(RING, 2, parts);
  return [complete, missing, unsure];
}

Deno.test("a cluster backup has all acknowledged writes of a partition if it contains the copies of enough owners", () => {
  assertEquals(holds(part(A), part(B), part(C), part(D)), [true, 0, 0]);
  assertEquals(holds(part(A), part(B), part(C), failed(D)), [false, 0, 0]);
  assertEquals(holds(part(A), part(B), failed(C), failed(D)), [false, 0, 2], "one owner of two partitions");
  assertEquals(holds(part(A), failed(B), failed(C), failed(D)), [false, 1, 3]);
});

Deno.test("in a cluster backup, the copy of a member that may have lacked writes does not count", () => {
  assertEquals(holds(part(A, { isComplete: false }), part(B), part(C), part(D)), [true, 0, 0]);
  assertEquals(holds(part(A, { isComplete: false, owes: [B] }), part(B), part(C), part(D)), [false, 0, 2]);
});

Deno.test("a backup is not complete if the membership changed while it was made", () => {
  const { complete, ringChanged } = combine(RING, 2, [
    part(A),
    part(B),
    part(C),
    part(D, { epochs: [5, 6] }),
  ]);
  assertEquals([complete, ringChanged], [false, true]);
});
