/** Lets `denamo leave --wait` find out when this node has left its cluster. */

import { sleep } from "../../storage/env/sleep.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { isLeaving } from "../dynamo/ring/moves.ts";
import type { Departure } from "../messages/operator_protocol.ts";
import { currentRing } from "./agreement.ts";
import type { Operator } from "./options.ts";

/** How long a `departure` request waits for the node to leave, and how often it polls the ring meanwhile. */
const DEPARTURE_MS = 30_000, DEPARTURE_POLL_MS = 100;

/**
 * Waits until this node has left its cluster. The process exits right after leaving, and a client could not tell that
 * from a crash. So the request is held open here, and is answered during the graceful shutdown.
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
