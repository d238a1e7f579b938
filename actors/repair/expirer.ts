/**
 * The expirer deletes values that have expired (`actors/replica_store/expiry.ts` finds them).
 *
 * This node's copy may be stale: a client may have extended the time to live while the node was away. So the expirer
 * first reads the key from a majority of its owners, without stand-ins. It deletes the value only if this read shows no
 * value, and no version that the copy lacks. Otherwise read repair updates the copy, and the store judges it again.
 *
 * The expirer sends the same delete as a client that has read the expired values, so a concurrent write stays, and so
 * does a concurrent change of the expiry time. The tombstone gets the write time and the ballot of the value, so
 * it hides no later change (`inPlaceOf` in `actors/dynamo/object/object.ts`).
 */

import { type GetSuccess, MAJORITY } from "../messages/coordinator_protocol.ts";
import { decodeSeen } from "../dynamo/object/context.ts";
import { isItemKey } from "../dynamo/object/stored_key.ts";
import { descends } from "../dynamo/object/version_vector.ts";
import type { ExpiredKey } from "../messages/store_protocol.ts";
import { CoordinatorClient } from "../kv/coordinator_client.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { periodic } from "../runtime/periodic.ts";
import type { Throttle } from "../runtime/budget.ts";
import type { ExpirerProtocol } from "../messages/repair_protocol.ts";
import type { NodeActor, NodeContext } from "../messages/directory.ts";

/**
 * Returns the causal context with which a delete removes only the expired values. Returns null if `read`, the answer of
 * a majority, does not confirm this node's copy.
 */
export function confirmExpiry(
  { key, vector }: ExpiredKey,
  read: GetSuccess,
  clusterId: string,
): Uint8Array | null {
  const seen = decodeSeen(read.context, key, clusterId)?.vector ?? [];
  return read.values.length === 0 && descends(vector, seen) && descends(seen, vector) ? read.context : null;
}

export interface ExpirerOptions {
  readonly ring: () => Ring;
  /** The cluster's time: the median of the members' wall clocks (`cluster_clock.ts`). Null while it is unknown. */
  readonly wallMs: () => number | null;
  readonly budget: Throttle;
  /** Called when an expired key has been deleted. Items do not count. */
  readonly onExpired?: () => void;
}

const LOOK_MS = 1_000;
const ASK = { timeoutMs: 5_000 };

export function expirer(options: ExpirerOptions): NodeActor<ExpirerProtocol> {
  return {
    name: "expirer",
    reentrant: true, // so that it gets the coordinator's answers while it looks for expired values
    start(context) {
      const coordinator = new CoordinatorClient(context, { isStrict: true });
      return {
        look: periodic(context, "look", () => lookAll(options, context, coordinator), () => LOOK_MS),
        tick: periodic(context, "tick", () => coordinator.sweep(), () => ASK.timeoutMs),
        answer: (answer) => coordinator.answer(answer),
      };
    },
  };
}

async function lookAll(
  options: ExpirerOptions,
  context: NodeContext<ExpirerProtocol>,
  coordinator: CoordinatorClient,
): Promise<void> {
  const store = context.ref("replica_store");
  for (;;) {
    const nowMs = options.wallMs();
    const step = nowMs === null ? null : await store.ask("expired", { nowMs }, ASK).catch(() => null);
    if (step === null) return;
    await options.budget.spend(step.readBytes);
    await Promise.all(step.due.map((due) => expire(options, coordinator, due)));
  }
}

/** Deletes one key if a majority shows that it has expired. After a failure, a later search finds the key again. */
async function expire(
  options: ExpirerOptions,
  coordinator: CoordinatorClient,
  due: ExpiredKey,
): Promise<void> {
  const { key } = due;
  const { clusterId } = options.ring();
  const read = await coordinator.get(key, { r: MAJORITY });
  const context = read.ok ? confirmExpiry(due, read, clusterId) : null;
  if (context === null) return;
  void coordinator.put(key, null, { context, isExpiry: true }).then(({ ok }) => {
    if (ok && !isItemKey(key)) options.onExpired?.();
  });
}
