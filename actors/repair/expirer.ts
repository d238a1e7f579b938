/**
 * The expirer deletes values that have expired (`actors/replica_store/expiry.ts` finds them).
 *
 * This node's copy may be stale: a client may have extended the time to live while the node was away. So the expirer
 * decides nothing. It only asks the key's leader to read the key. The leader judges the object of a majority, and
 * writes a tombstone if the value has expired (`needsTombstone` in `actors/dynamo/atomic/reading.ts`). The tombstone is
 * ordered with the atomic changes of the key, and inherits the write time of the value, so it hides no later write.
 */

import { periodic } from "../runtime/periodic.ts";
import type { Throttle } from "../runtime/budget.ts";
import type { ExpirerProtocol } from "../messages/repair_protocol.ts";
import type { NodeActor, NodeContext } from "../messages/directory.ts";
import { ifExpected } from "../../storage/util/expected.ts";

export interface ExpirerOptions {
  /** The cluster's time: the median of the members' wall clocks (`cluster_clock.ts`). Null while it is unknown. */
  readonly wallMs: () => number | null;
  readonly budget: Throttle;
}

const LOOK_MS = 1_000;
/** The requests of clients wait behind the deletes of at most this many keys. */
const KEYS_IN_FLIGHT = 64;
const ASK = { timeoutMs: 5_000 };

export function expirer(options: ExpirerOptions): NodeActor<ExpirerProtocol> {
  return {
    name: "expirer",
    start: (context) => ({ look: periodic(context, "look", () => lookAll(options, context), () => LOOK_MS) }),
  };
}

async function lookAll(
  options: ExpirerOptions,
  context: NodeContext<ExpirerProtocol>,
): Promise<void> {
  const store = context.ref("replica_store");
  for (;;) {
    const nowMs = options.wallMs();
    const chunk = nowMs === null ? null : await store.ask("expired", { nowMs }, ASK).catch(ifExpected(null));
    if (chunk === null) return;
    await options.budget.spend(chunk.readBytes);
    for (let from = 0; from < chunk.due.length; from += KEYS_IN_FLIGHT) {
      await Promise.all(chunk.due.slice(from, from + KEYS_IN_FLIGHT).map((key) => expire(context, key)));
    }
  }
}

/** Lets the leader read one key. If the key stays, a later search finds it again. */
export async function expire(context: NodeContext<ExpirerProtocol>, key: Uint8Array): Promise<void> {
  const deadline = context.environment.clock.now() + ASK.timeoutMs;
  await context.ref("coordinator").ask("expire", { key, deadline }, ASK).catch(ifExpected(null));
}
