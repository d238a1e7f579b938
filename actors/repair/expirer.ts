/**
 * The expirer deletes values that have expired (`actors/replica_store/expiry.ts` finds them).
 *
 * This node's copy may be stale: a client may have extended the time to live while the node was away. So the expirer
 * decides nothing. It only asks the key's leader to read the key. The leader judges the object of a majority, and
 * writes a tombstone if the value has expired (`needsTombstone` in `actors/dynamo/atomic/reading.ts`). The tombstone is
 * ordered with the atomic changes of the key, and inherits the write time of the value, so it hides no later write.
 */

import { periodic, withJitter } from "../runtime/periodic.ts";
import type { Throttle } from "../runtime/budget.ts";
import type { ExpirerProtocol } from "../messages/repair_protocol.ts";
import type { NodeActor, NodeContext } from "../messages/directory.ts";
import { ifExpected } from "../../storage/util/expected.ts";

export interface ExpirerOptions {
  /** The cluster's time: the median of the machines' wall clocks (`cluster_clock.ts`). Null while it is unknown. */
  readonly wallMs: () => number | null;
  readonly budget: Throttle;
  /** How long a write waits for the network and the disk when there are no queues. Default: 0. */
  readonly baseMs?: () => number;
}

const TICK_MS = 1_000;
/** In a cluster with short round trips, the requests of clients wait behind the deletes of at most this many keys. */
const KEYS_IN_FLIGHT = 64;
/**
 * With distant zones or slow syncs, most deletes in flight only wait. Their limit then grows with that wait, so that
 * the budget sets the rate, and not the round trip.
 */
const DISTANT = { keysPerMs: 16, maxKeys: 2_048 };
/** A large value counts as one key in flight for each of this many bytes. */
const KEY_BYTES = 8 * 1024;
/**
 * A tick deletes the keys that were due when it began, and takes a later time only after this long. Partitions take
 * turns, so a running time would give each small one a turn for every key, and a large tag would fall behind.
 */
const PASS_MS = 10_000;
/** One slice of the budget covers the chunks of several partitions, up to these limits. */
const BATCH = { chunks: 128, keys: 512, sizeBytes: 512 * 1024 };
const ASK = { timeoutMs: 5_000 };

export function expirer(options: ExpirerOptions): NodeActor<ExpirerProtocol> {
  return {
    name: "expirer",
    start(context) {
      const pauseMs = () => withJitter(TICK_MS, context.environment.random);
      return { tick: periodic(context, "tick", () => expireAll(options, context), pauseMs) };
    },
  };
}

async function expireAll(
  options: ExpirerOptions,
  context: NodeContext<ExpirerProtocol>,
): Promise<void> {
  const maxInFlight = () =>
    Math.max(KEYS_IN_FLIGHT, Math.min(DISTANT.maxKeys, DISTANT.keysPerMs * (options.baseMs?.() ?? 0)));
  let inFlight = 0;
  let onEnded = () => {};
  const waitUntil = async (isReady: () => boolean) => {
    while (!isReady()) await new Promise<void>((resolve) => onEnded = resolve);
  };
  for (let nowMs = -Infinity, isLast = false; !isLast;) {
    const wallMs = options.wallMs();
    if (wallMs === null) break;
    if (Math.abs(wallMs - nowMs) >= PASS_MS) nowMs = wallMs;
    const batch = await findBatch(context, nowMs);
    ({ isLast } = batch);
    if (batch.readBytes > 0 || !isLast) await options.budget.spend(batch.readBytes);
    const weight = Math.ceil(batch.readBytes / batch.due.length / KEY_BYTES);
    for (const key of batch.due) {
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

/** Returns the next keys that are due. Their deletes share messages and syncs. */
async function findBatch(context: NodeContext<ExpirerProtocol>, nowMs: number) {
  const due: Uint8Array[] = [];
  let readBytes = 0;
  for (
    let chunks = 0;
    chunks < BATCH.chunks && due.length < BATCH.keys && readBytes < BATCH.sizeBytes;
    chunks++
  ) {
    const chunk = await context.ref("replica_store").ask("expired", { nowMs }, ASK).catch(ifExpected(null));
    if (chunk === null) return { due, readBytes, isLast: true };
    due.push(...chunk.due);
    readBytes += chunk.readBytes;
  }
  return { due, readBytes, isLast: false };
}

/** Lets the leader read one key. If the key stays, a later search finds it again. */
export async function expire(context: NodeContext<ExpirerProtocol>, key: Uint8Array): Promise<void> {
  const deadline = context.environment.clock.now() + ASK.timeoutMs;
  await context.ref("coordinator").ask("expire", { key, deadline }, ASK).catch(ifExpected(null));
}
