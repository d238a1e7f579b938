/**
 * A node is killed while it is still starting, and is started again. The interrupted start must not shut down the new
 * process. The test replays the shrunk plan of a history with this sequence.
 */

import { assertNoViolations, SMALL } from "../helpers/saved_plans.ts";

Deno.test("a simulated history that failed in the past now succeeds: a node that is killed during its start does not end the process that starts next (seed 982718873)", () =>
  assertNoViolations({
    ...SMALL,
    seed: 982718873,
    timeoutMs: 1000,
    clients: [],
    faults: [
      { kind: "bit-flip", atMs: 56, lastsMs: 11, nodes: [0], amount: 0.1485, draw: 1345046474 },
      { kind: "misdirected-read", atMs: 56, lastsMs: 10, nodes: [0], amount: 0.2378, draw: 1247809682 },
    ],
    forMs: 56,
  }));
