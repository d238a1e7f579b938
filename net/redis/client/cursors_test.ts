import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertNotEquals } from "../../../storage/util/testing/assert.ts";
import { Cursors } from "./cursors.ts";

/** The cursors of three nodes. Two of their ids begin with the same byte. `numbers` are the random numbers. */
function threeNodes(...numbers: number[]) {
  const ids = ["ff01", "ff02", "0003"];
  const nodes: Cursors[] = ids.map((node) =>
    new Cursors({
      node,
      random: { integer: (bound) => numbers.shift() ?? bound - 1 },
      members: () => ids,
      recallAt: (id, query) => Promise.resolve(nodes[ids.indexOf(id)]!.recall(query)),
    })
  );
  return nodes as [Cursors, Cursors, Cursors];
}

const PLACE = { partition: LIMITS.partitions, after: Uint8Array.of(1) };

Deno.test("cursors: every node finds the position of a cursor, but only for the user who got the cursor", async () => {
  const nodes = threeNodes();
  const cursor = nodes[1].cursorOf(PLACE, "ann");
  assert(Number.isSafeInteger(cursor));
  for (const node of nodes) {
    assertEquals(await node.placeOf(cursor, "ann"), PLACE);
    assertEquals(await node.placeOf(cursor, "bob"), { ...PLACE, after: null });
  }
});

Deno.test("cursors: the number does not depend on the key, and two listings never share a number", () => {
  assertEquals(
    threeNodes(7)[0].cursorOf(PLACE, null),
    threeNodes(7)[0].cursorOf({ ...PLACE, after: null }, null),
  );
  const [node] = threeNodes(7, 7, 8);
  assertNotEquals(node.cursorOf(PLACE, null), node.cursorOf(PLACE, null));
});
