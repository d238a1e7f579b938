/**
 * No request may fail while a very small cluster grows or shrinks. All members but the first have a slow CPU, disk or
 * network link, so they learn of each new ring late.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { findFailures, findForwardingFailures, type Resize } from "../helpers/resizing.ts";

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

/** Each of the following tests runs all these seeds, because a single run may miss the critical moment. */
const SEEDS = [1, 2, 3];

// While the members vote on the second join, their empty stores cannot answer reads.
for (const delayMs of [100, 150, 200]) {
  Deno.test(`no read fails while an empty cluster votes on its third member (link delay: ${delayMs} ms)`, async () => {
    const resize = { from: 1, to: 3, resource: "links", delayMs, slowNodes: [1, 2], isEmpty: true } as const;
    for (const seed of SEEDS) assertEquals(await findFailures({ ...resize, seed }), [], `seed ${seed}`);
  });
}

Deno.test("no write fails while distant new members forward writes to the owners", async () => {
  const resize = { from: 1, to: 3, resource: "links", delayMs: 300, slowNodes: [1, 2] } as const;
  for (const seed of SEEDS) assertEquals(await findFailures({ ...resize, seed }), [], `seed ${seed}`);
});

for (const delayMs of [250, 300]) {
  Deno.test(`no forwarded write fails in a cluster that is not resized (link delay: ${delayMs} ms)`, async () => {
    for (const seed of SEEDS) assertEquals(await findForwardingFailures(seed, delayMs), [], `seed ${seed}`);
  });
}
