/**
 * The expirer deletes values that have expired (`actors/replica_store/expiry.ts` finds them).
 *
 * This node's copy may be stale: a client may have extended the time to live while the node was down. So the expirer
 * does not delete keys itself. It only asks the key's leader to read the key. The leader reads the object from a
 * majority of the replicas, and writes a tombstone if the value has expired (`needsTombstone` in
 * `actors/dynamo/atomic/reading.ts`). The tombstone is ordered with the atomic changes of the key, and inherits the
 * write time of the value, so it hides no later write.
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
  /** Returns the baseline latency of a write: network and disk time, without queueing. Default: 0. */
  readonly baseMs?: () => number;
}

const TICK_MS = 1_000;
/**
 * Limits the deletes in flight when round trips are short, so that client requests never queue behind more than these.
 */
const KEYS_IN_FLIGHT = 64;
/**
 * With distant zones or slow syncs, deletes spend most of their time waiting. So the limit on deletes in
 * flight is `keysPerMs` times the write latency in milliseconds, at least `KEYS_IN_FLIGHT` and at most
 * `maxKeys`. The delete rate then depends on the background budget rather than on the latency.
 */
const DISTANT = { keysPerMs: 16, maxKeys: 2_048 };
/** For the limit on deletes in flight, a large value counts as one key per this many bytes. */
const KEY_BYTES = 8 * 1024;
/**
 * A pass deletes the keys that had expired by a cutoff time, and advances the cutoff only at this interval. Partitions
 * are served round-robin, so with a continuously moving cutoff each small partition would take a turn for every single
 * key, and a large partition (many keys with the same tag) would fall behind.
 */
const PASS_MS = 10_000;
/**
 * Limits one batch of expired keys, which may span several partitions and is charged to the background budget as a
 * whole.
 */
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

/** Returns the next batch of expired keys. They are batched so that their deletes share messages and disk syncs. */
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

/** Asks the key's leader to delete the key if it has expired. If that fails, a later scan finds the key again. */
export async function expire(context: NodeContext<ExpirerProtocol>, key: Uint8Array): Promise<void> {
  const deadline = context.environment.clock.now() + ASK.timeoutMs;
  await context.ref("coordinator").ask("expire", { key, deadline }, ASK).catch(ifExpected(null));
}
