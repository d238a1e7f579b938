/**
 * The coordinator's tables and its messenger, without the actor. A test calls their methods, and so needs no `await`.
 *
 * @module
 */

import type { NodeId } from "../../dynamo/object/ids.ts";
import { createRing, type Ring } from "../../dynamo/ring/ring.ts";
import type { CoordinatorProtocol } from "../../messages/coordinator_protocol.ts";
import type { NodeContext } from "../../messages/directory.ts";
import type { Address } from "../../runtime/messages.ts";
import { fake } from "../../runtime/testing/fake.ts";
import { MissedKeys } from "../../dynamo/recovery/missed_keys.ts";
import { machinesOf } from "../../dynamo/ring/machines.ts";
import { Messenger } from "../common/messenger.ts";
import { Operations } from "../common/operation.ts";
import { PeerTable } from "../common/peer_table.ts";

/** The owners of every key in {@link RING}, in their order. */
export const OWNERS = ["a1", "b2", "c3"].map((name) => name.repeat(16)) as [NodeId, NodeId, NodeId];
export const RING = ringOf(OWNERS);

/** A ring with one partition. `others` are members that own nothing. */
export function ringOf(owners: readonly NodeId[], others: readonly NodeId[] = []): Ring {
  const members = [...owners, ...others].map((id) => ({ id, address: "127.0.0.1:1", zone: "z", weight: 1 }));
  const member = { ...members[0]!, id: OWNERS[0] };
  const alone = createRing({
    clusterId: "ef".repeat(16),
    cluster: "c",
    n: owners.length,
    partitions: 1,
    member,
  });
  return { ...alone, members, owners: [owners.map((_, at) => at)] };
}

/** Gets each message of the messenger. Returns false if the message cannot be sent. */
export type StageNetwork = (kind: string, to: Address, body: unknown) => boolean;

export function operationStage(self: NodeId = OWNERS[0], ring: Ring = RING, send: StageNetwork = () => true) {
  /** The test sets `now`. `timers` counts the ticks that the table of operations has asked for. */
  const time = { now: 0, timers: 0 };
  const context = {
    environment: fake().environment,
    self: { address: { node: self, actor: "coordinator" } },
    after() {
      time.timers++;
      return { cancel() {} };
    },
    ref: (to: Address | string) => ({
      tell: (kind: string, body: unknown) =>
        send(kind, typeof to === "string" ? { node: self, actor: to } : to, body) ? "sent" : "unreachable",
    }),
  } as unknown as NodeContext<CoordinatorProtocol>;
  const peers = new PeerTable(self, { now: () => time.now });
  const missedKeys = new MissedKeys(Infinity);
  const messenger = new Messenger(peers, context, ring, machinesOf, missedKeys);
  const operations = new Operations(messenger);
  const tickAt = (nowMs: number) => {
    time.now = nowMs;
    operations.onTick();
  };
  return { time, peers, messenger, missedKeys, operations, tickAt };
}
