import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { anglesOf, arcsOf, bandOf, bandPath, copiesOf, placeOf, zonesOf } from "./ring_shape.js";

/** A ring with any number of members, where some partitions may have fewer owners than others. */
const rings = fc.integer({ min: 1, max: 30 }).chain((count) => {
  const members = Array.from({ length: count }, (_, index) => (
    { id: `${index}`, address: `10.0.0.${index}:3001`, zone: `z${index % 3}` }
  ));
  const owners = fc.uniqueArray(fc.nat(count - 1), { maxLength: 3 });
  return fc.array(owners, { minLength: 1, maxLength: 64 }).map((owners) => ({ members, owners }));
});

Deno.test("dashboard: the arcs of the members fill the circle, and each partition lies within the arc of its first owner", async () => {
  await fc.assert(fc.property(rings, (ring) => {
    const arcs = arcsOf(ring);
    let at = 0;
    for (const { from, to } of arcs) {
      assert(from >= at - 1e-9 && to > from);
      at = to;
    }
    assert(at <= 2 * Math.PI + 1e-9);
    const taken = arcs.reduce((sum, { from, to }) => sum + to - from, 0);
    assert(taken >= 0.87 * 2 * Math.PI, `${taken}`);
    ring.owners.forEach(([first = -1], partition) => {
      const place = placeOf(arcs, partition)!;
      const arc = arcs.find(({ member }) => member === first)!;
      assert(place.from >= arc.from - 1e-9 && place.to <= arc.to + 1e-9);
    });
    const holders = new Set(ring.owners.flat());
    for (const member of holders) assert(anglesOf(arcs).has(member), "each holder of a copy has a place");
    assertEquals(new Set(copiesOf(arcs).keys()), holders);
    assert(zonesOf(arcs, ring.members).length !== 1);
  }));
});

Deno.test("dashboard: neighbouring partitions with copies on the same member are drawn as one shape, without lines between them", () => {
  const members = ["a", "b", "c"].map((id) => ({ id, address: `${id}:1`, zone: "z" }));
  const paths = copiesOf(arcsOf({ members, owners: [[0, 1, 2], [0, 2, 1], [1, 0, 2]] }));
  assertEquals([...paths].map(([, path]) => path.match(/Z/g)!.length), [2, 3, 3]);
});

Deno.test("dashboard: a member that owns all partitions is drawn as a whole circle", () => {
  const arcs = arcsOf({ members: [{ id: "a", address: "a:1", zone: "z" }], owners: [[0], [0]] });
  assertEquals(arcs.length, 1);
  assertEquals(bandPath(arcs[0]!, bandOf(0)).match(/Z/g)?.length, 2);
});
