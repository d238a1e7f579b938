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
  /** How long a write waits for the network and the disk when there are no queues. Default: 0. */
  readonly baseMs?: () => number;
}

const LOOK_MS = 1_000;
/** In a cluster with short round trips, the requests of clients wait behind the deletes of at most this many keys. */
const KEYS_IN_FLIGHT = 64;
/**
 * With distant zones or slow syncs, most deletes in flight only wait. Their limit then grows with that wait, so that
 * the budget sets the rate, and not the round trip.
 */
const DISTANT = { keysPerMs: 16, maxKeys: 2_048 };
/** A large value counts as one key in flight for each of this many bytes. */
const KEY_BYTES = 8 * 1024;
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
  const maxInFlight = () =>
    Math.max(KEYS_IN_FLIGHT, Math.min(DISTANT.maxKeys, DISTANT.keysPerMs * (options.baseMs?.() ?? 0)));
  let inFlight = 0;
  let onEnded = () => {};
  const waitUntil = async (isReady: () => boolean) => {
    while (!isReady()) await new Promise<void>((resolve) => onEnded = resolve);
  };
  for (let nowMs = 0;;) {
    const wallMs = options.wallMs();
    if (wallMs === null) break;
    // The time advances in steps. Otherwise a steady load would be deleted key by key, which costs far more.
    if (nowMs === 0 || Math.abs(wallMs - nowMs) >= LOOK_MS) nowMs = wallMs;
    const chunk = await store.ask("expired", { nowMs }, ASK).catch(ifExpected(null));
    if (chunk === null) break;
    await options.budget.spend(chunk.readBytes);
    const weight = Math.ceil(chunk.readBytes / chunk.due.length / KEY_BYTES);
    for (const key of chunk.due) {
      if (inFlight >= maxInFlight()) await waitUntil(() => inFlight < maxInFlight());
      inFlight += weight;
      expire(context, key).then(() => {
        inFlight -= weight;
        onEnded();
      }, context.crash);
    }
  }
  await waitUntil(() => inFlight === 0);
}

/** Lets the leader read one key. If the key stays, a later search finds it again. */
export async function expire(context: NodeContext<ExpirerProtocol>, key: Uint8Array): Promise<void> {
  const deadline = context.environment.clock.now() + ASK.timeoutMs;
  await context.ref("coordinator").ask("expire", { key, deadline }, ASK).catch(ifExpected(null));
}
