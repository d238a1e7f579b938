/** Tells `denamo leave --wait` that this node has left. */

import { sleep } from "../../storage/env/sleep.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { isLeaving } from "../dynamo/ring/moves.ts";
import type { Departure } from "../messages/operator_protocol.ts";
import { currentRing } from "./agreement.ts";
import type { Operator } from "./options.ts";

/** How long the request `departure` waits, and how often it looks at the ring. */
const DEPARTURE_MS = 30_000, DEPARTURE_POLL_MS = 100;

/**
 * Waits until this node has left its cluster. The process ends right afterwards, and silence proves nothing. So the
 * request waits here, where the planned stop still answers it.
 */
export async function awaitDeparture(self: Operator, node: NodeId, epoch: number): Promise<Departure> {
  const { options, context: { environment: { clock } } } = self;
  if (node !== options.node) return { state: "not-leaving" };
  for (const until = clock.now() + DEPARTURE_MS; clock.now() < until && options.whyDraining() === null;) {
    const ring = await currentRing(self);
    if (ring.epoch >= epoch && !isLeaving(ring, node) && !ring.removed.includes(node)) {
      return { state: "not-leaving" };
    }
    await sleep(clock, DEPARTURE_POLL_MS);
  }
  return { state: options.whyDraining() === "left" ? "left" : "leaving" };
}
