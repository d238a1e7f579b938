/** Tests of the campaign `sets`: a short run of real processes, and the classification of elements. */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { countFates, type Element, type ElementState, fateOf, newElement } from "../elements.ts";
import { setRun } from "../set_campaign.ts";

Deno.test("fateOf() tells whether an element of a set was kept, lost, removed or resurrected", () => {
  const element = (part: Partial<Element>): Element => ({ ...newElement(), ...part });
  const cases: [ElementState, Partial<Element>, boolean][] = [
    ["stable", { addedAt: 1 }, true],
    ["lost", { addedAt: 1 }, false],
    ["never read", {}, false],
    ["recovered", {}, true],
    ["stale", { addedAt: 1, wasMissed: true }, true],
    ["lost", { addedAt: 1, wasMissed: true }, false],
    ["removed", { addedAt: 1, removal: "acknowledged" }, false],
    ["resurrected", { addedAt: 1, removal: "acknowledged" }, true],
    ["in doubt", { addedAt: 1, removal: "begun" }, true],
  ];
  for (const [fate, part, isThere] of cases) assertEquals(fateOf(element(part), isThere), fate);
  const elements = new Map([["a", element({ addedAt: 1 })], ["b", element({ addedAt: 1 })]]);
  const fates = countFates(elements, (name) => name === "a");
  assertEquals([fates.stable, fates.lost], [1, 1]);
});

Deno.test("real processes: after a node was cut off, sets have lost no element, and no removed element is back", async () => {
  const { fates, requests, faults } = await setRun({
    fault: "one",
    nodes: 3,
    seconds: 0,
    requests: 2_000,
    flags: [],
    quorum: {},
  });
  assert(
    faults === 1 && requests.done >= 6_000 && fates.stable > 10 && fates.removed > 10,
    JSON.stringify(fates),
  );
  assertEquals([fates.lost, fates.resurrected], [0, 0], JSON.stringify(fates));
});
