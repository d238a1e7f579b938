/** Very small clusters grow and shrink. All members but the first are slow, so they learn of each ring late. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { findFailures, type Resize } from "./resizing.ts";

const CASES: Omit<Resize, "seed" | "slowNodes">[] = [
  // The joining node refuses connections until it has saved the ring, but every write needs it already.
  { from: 1, to: 2, resource: "cpu", delayMs: 3 },
  { from: 1, to: 2, resource: "disk", delayMs: 30 },
  { from: 1, to: 2, resource: "disk", delayMs: 600 },
  { from: 1, to: 2, resource: "disk", delayMs: 200, isEmpty: true },
  { from: 1, to: 3, resource: "disk", delayMs: 200 },
  // A leaving member forwards writes to an owner whose newer ring has fewer than W owners.
  { from: 3, to: 1, resource: "disk", delayMs: 100 },
  { from: 3, to: 1, resource: "disk", delayMs: 400 },
  { from: 2, to: 1, resource: "disk", delayMs: 200 },
  // Two owners remain, so the quorums do not change.
  { from: 3, to: 2, resource: "links", delayMs: 100 },
];

for (const [index, resize] of CASES.entries()) {
  const { from, to, resource, delayMs, isEmpty } = resize;
  const cluster = isEmpty ? "an empty cluster" : "a cluster";
  Deno.test(`no request fails while ${cluster} is resized from ${from} to ${to} members (${resource} delay: ${delayMs} ms)`, async () => {
    assertEquals(
      await findFailures({ ...resize, seed: index + 1, slowNodes: [1, 2].slice(0, Math.max(from, to) - 1) }),
      [],
    );
  });
}
