/**
 * Runs the actor `leader` alone, on one of three nodes. The test plays its coordinator, its store and the other nodes.
 *
 * @module
 */

import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert } from "../../../storage/util/testing/assert.ts";
import type { AtomicChange } from "../../dynamo/atomic/change.ts";
import { createChange } from "../../dynamo/atomic/draft.ts";
import type { AtomicOutcome, Setback } from "../../dynamo/atomic/leader.ts";
import { newDot, termNumber } from "../../dynamo/atomic/testing/versions.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { NOTHING, type StoredObject } from "../../dynamo/object/object.ts";
import { createRing, type Ring } from "../../dynamo/ring/ring.ts";
import type { CoordinatorProtocol } from "../../messages/coordinator_protocol.ts";
import type { LeaderProtocol, RoutedChange } from "../../messages/leader_protocol.ts";
import type { ReplicaStoreProtocol } from "../../messages/store_protocol.ts";
import type { ActorSpec } from "../../runtime/actor.ts";
import { oneForOne, outcome, playOthers, stage } from "../../runtime/testing/stage.ts";
import { leader } from "../leader.ts";

/** The owners of every key, in their order. */
export const OWNERS = ["a1", "b2", "c3"].map((name) => name.repeat(16)) as [NodeId, NodeId, NodeId];
const members = OWNERS.map((id) => ({ id, address: "127.0.0.1:1", zone: "z", weight: 1 }));
/** A ring with one partition. */
export const RING: Ring = {
  ...createRing({ clusterId: "ef".repeat(16), cluster: "c", n: 3, partitions: 1, member: members[0]! }),
  members,
  owners: [[0, 1, 2]],
};
export const ADD: AtomicChange = { kind: "increment", amount: "1", isWhole: true };

/** What the test decides. It may change this at any time. */
interface LeaderWorld {
  /** The nodes that do not answer this node. */
  cut: readonly NodeId[];
  /** What the other nodes answer if they are asked whether they reach a node. */
  othersReach: boolean;
  /** Another node's answer to a change; undefined if it gives none. */
  apply(node: NodeId, change: RoutedChange): AtomicOutcome | undefined;
  /** Runs before each read of a majority. A setback makes the read fail. */
  read(): Setback | undefined | Promise<Setback | undefined>;
  /** Runs before the store creates a version. */
  create(): void;
}

/** Starts the actor on the node `self`. */
export async function leaderStage(self: NodeId, given: Partial<LeaderWorld> = {}) {
  const world: LeaderWorld = {
    ...{ cut: [], othersReach: false, apply: () => undefined, read: () => undefined, create() {} },
    ...given,
  };
  const steps: string[] = [];
  const held = new Map<string, StoredObject>();
  const coordinator: ActorSpec<Pick<CoordinatorProtocol, "readAsLeader" | "writeAsLeader" | "reaches">> = {
    name: "coordinator",
    reentrant: true,
    start: () => ({
      async readAsLeader({ key, term }) {
        steps.push(`read ${key}`);
        const object = held.get(`${key}`) ?? null;
        return await world.read() ??
          { ok: true, object, gcRound: 0, term, isEqual: true, hasLateCopy: false };
      },
      writeAsLeader: () => ({ ok: true }),
      reaches: ({ node }) => !world.cut.includes(node),
    }),
  };
  const store: ActorSpec<Pick<ReplicaStoreProtocol, "claimTerm" | "createChange">> = {
    name: "replica_store",
    start: () => ({
      claimTerm: () => ({ ok: true, term: termNumber(1), object: NOTHING, gcRound: 0 }),
      createChange({ key, draft }) {
        world.create();
        const created = createChange(held.get(`${key}`) ?? null, draft, newDot(), 0);
        assert(created.ok);
        held.set(`${key}`, created.object);
        return { ...created, gcRound: 0 };
      },
    }),
  };
  const actor = leader({ node: self, ring: () => RING, conflicts: "siblings", wallMs: () => 0 });
  const { system, clock } = await stage(oneForOne(coordinator, store, actor), self);
  playOthers(system, ({ to, kind, body }) => {
    if (kind === "reaches") return world.othersReach;
    const change = body as RoutedChange;
    const via = to.node === change.leader ? "" : ` via ${to.node.slice(0, 2)}`;
    steps.push(`to ${change.leader.slice(0, 2)}${via}${change.mayUseReserve ? " with reserve" : ""}`);
    return world.apply(to.node, change);
  });
  const ref = system.ref<LeaderProtocol>("leader");
  const usual = { key: Uint8Array.of(1), change: ADD, timeoutMs: 5_000, patient: false };
  const leased = (more: Partial<RoutedChange>) => ({
    ...usual,
    createBy: clock.now() + (more.timeoutMs ?? usual.timeoutMs),
    ...more,
  });
  const timeout = { timeoutMs: 60_000 };
  return {
    world,
    /** The reads of this node, and the changes that it has sent to other nodes. */
    steps,
    system,
    clock,
    ref,
    /** Sends a change, as a port of this node does. */
    change: (more: Partial<LeaderProtocol["change"][0]> = {}) =>
      inWords(ref.ask("change", leased(more), timeout)),
    /** Sends a change, as another node does. */
    apply: (requestId: string, more: Partial<RoutedChange> = {}) =>
      inWords(ref.ask("apply", { leader: self, mayUseReserve: false, requestId, ...leased(more) }, timeout)),
  };
}

/** The reply of a change, its error code, or `!` and the reason why it has no answer. */
async function inWords(asked: Promise<AtomicOutcome>): Promise<string> {
  const got = await outcome(asked) as AtomicOutcome | string;
  if (typeof got === "string") return got;
  return got.ok
    ? decodeUtf8(got.answer ?? new Uint8Array(0))
    : `${got.code}${got.definite ? "" : ", in doubt"}`;
}
