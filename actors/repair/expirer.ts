/**
 * The expirer deletes values that have expired (`actors/replica_store/expiry.ts` finds them).
 *
 * It sends the same delete as a client that has read the expired values, so the value of a concurrent write stays. The
 * tombstone gets the write time of the expired value, so that it does not hide a later write from readers who want only
 * the newest version. The tombstone also gets the expiry time, so that an expired counter stays expired when the
 * tombstone is merged with an increment that the delete has missed.
 */

import type { CoordinatorProtocol, OriginProtocol } from "../coordinator/coordinator_protocol.ts";
import { encodeContext } from "../objects/context.ts";
import type { ExpiredKey } from "../replica_store/expiry.ts";
import type { ReplicaStoreProtocol } from "../replica_store/store_protocol.ts";
import type { Ring } from "../ring_manager/ring.ts";
import { toHex } from "../runtime/bytes.ts";
import { LIMITS } from "../runtime/limits.ts";
import type { ActorContext, ActorSpec } from "../runtime/mod.ts";
import { periodic } from "../runtime/periodic.ts";
import type { Budget } from "./budget.ts";

export type ExpirerProtocol = OriginProtocol & {
  /** Delete the values that have expired. Sent by the expirer's own timer. */
  look: [Record<never, never>, void];
};

/** Decisions that a test can replace to plant a bug. */
export const EXPIRER_CORE = {
  /** Returns the causal context with which a delete removes only the expired values, and no concurrent write. */
  contextOf: ({ key, clock }: ExpiredKey, clusterId: string): Uint8Array =>
    encodeContext({ clock }, key, clusterId),
};

export interface ExpirerOptions {
  readonly ring: () => Ring;
  /** The cluster's time: the median of the members' wall clocks (`cluster_clock.ts`). Null while it is unknown. */
  readonly wallMs: () => number | null;
  readonly budget: Pick<Budget, "spend">;
  readonly core: typeof EXPIRER_CORE;
}

const LOOK_MS = 1_000;
const ASK = { timeoutMs: 5_000 };
const REQUEST_ID_BYTES = 16;

export function expirer(options: ExpirerOptions): ActorSpec<ExpirerProtocol> {
  return {
    name: "expirer",
    start: (context) => ({
      look: periodic(context, "look", () => lookAll(options, context), () => LOOK_MS),
      answer: () => {}, // ignored: if a delete has failed, the next search finds the key again
    }),
  };
}

async function lookAll(options: ExpirerOptions, context: ActorContext<ExpirerProtocol>): Promise<void> {
  const store = context.ref<ReplicaStoreProtocol>("replica_store");
  for (;;) {
    const nowMs = options.wallMs();
    const step = nowMs === null ? null : await store.ask("expired", { nowMs }, ASK).catch(() => null);
    if (step === null) return;
    await options.budget.spend(step.readBytes);
    deleteAll(options, context, step.due);
  }
}

function deleteAll(
  { ring, core }: ExpirerOptions,
  context: ActorContext<ExpirerProtocol>,
  due: readonly ExpiredKey[],
): void {
  const { clock, random } = context.environment;
  const coordinator = context.ref<CoordinatorProtocol>("coordinator");
  due.forEach((one, ticket) =>
    coordinator.tell("put", {
      key: one.key,
      value: null,
      crc32c: 0,
      context: core.contextOf(one, ring().clusterId),
      ageMs: one.ageMs,
      expiresMs: one.expiresMs,
      w: 0,
      requestId: toHex(random.bytes(REQUEST_ID_BYTES)),
      forwarded: false,
      deadline: clock.now() + LIMITS.defaultDeadlineMs,
      origin: context.self.address,
      ticket,
    })
  );
}
