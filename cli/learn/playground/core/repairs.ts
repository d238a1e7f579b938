/**
 * Finds out which mechanism has repaired a replica during one action. The settings cannot tell: while anti-entropy is
 * on, a hint or a delayed write may still arrive first. So whenever a node changes its copy of a key, the cause is
 * taken to be the last message that reached the node and could carry that key.
 */

import type { Spoken } from "../../../../net/test_cluster/instruments/tap.ts";
import type { ShopperCall } from "./actions.ts";
import { type ClusterSnapshot, ownersIn, type ReplicaRepair } from "./views.ts";
import { DELAY_MS, nodeOn, partitionOfKey, type PlaygroundWorld } from "./world.ts";

interface Delivery extends ReplicaRepair {
  /** Null for an exchange of Merkle trees, which can carry any key. */
  readonly key: string | null;
  readonly atMs: number;
}

/** The messages between stores that can carry objects. A list of keys does if its reader has no objects yet. */
const TREE_MESSAGES: Readonly<Record<string, ReplicaRepair["by"]>> = {
  "control replica_store.treeMerge": "Anti-entropy",
  "control-reply replica_store.treeKeys": "Anti-entropy",
  "control-reply replica_store.treeObjects": "Anti-entropy",
  "control-reply replica_store.readSmall": "Backfill",
};

export class RepairLog {
  readonly #deliveries: Delivery[] = [];
  readonly #changes: (ReplicaRepair & { readonly key: string })[] = [];

  /** @param call the action, if it is a shopper's call */
  constructor(readonly world: PlaygroundWorld, readonly call: ShopperCall | null) {}

  onMessage(spoken: Spoken): void {
    const by = this.#mechanismOf(spoken);
    const node = nodeOn(spoken.to);
    if (by === null || !this.world.reaches(nodeOn(spoken.from), node)) return;
    this.#deliveries.push({ node, by, key: spoken.key, atMs: spoken.sentMs + DELAY_MS });
  }

  onStore(node: string, key: string): void {
    const nowMs = this.world.simulation.now();
    const cause = this.#deliveries.findLast((delivery) =>
      delivery.node === node && (delivery.key ?? key) === key && delivery.atMs <= nowMs
    );
    this.#changes.push({ node, key, by: this.#nameCause(cause, key) });
  }

  /** Returns the owners that were stale before the action, and were brought up to date during it. */
  between(before: ClusterSnapshot, after: ClusterSnapshot): ReplicaRepair[] {
    return ownersIn(after).flatMap(({ name, isStale, copy }) => {
      const wasStale = before.nodes.some((node) => node.name === name && node.isStale);
      const change = this.#changes.findLast(({ node, key }) => node === name && key === after.key);
      const isRepaired = wasStale && !isStale && copy !== null && change !== undefined;
      return isRepaired ? [{ node: name, by: change.by }] : [];
    });
  }

  /** Returns the mechanism to which a message belongs, or null if the message cannot change a copy. */
  #mechanismOf({ message, text, key, from }: Spoken): ReplicaRepair["by"] | null {
    if (key === null) return TREE_MESSAGES[`${message} ${text}`] ?? null;
    if (key === this.call?.key && this.call.kind !== "get") return "A write";
    // A coordinator repairs its own copy from the responses to its read, without a further message.
    if (message === "read-answer") return "Read repair";
    if (message !== "write") return null;
    if (text === "(repair)") return "Read repair";
    return this.world.observer(nodeOn(from)).hints(key).length > 0 ? "Hinted handoff" : "A delayed message";
  }

  #nameCause(cause: Delivery | undefined, key: string): ReplicaRepair["by"] {
    if (cause === undefined) return "A delayed message"; // it was sent during an earlier action
    if (cause.by !== "Anti-entropy") return cause.by;
    // A node that has lost its data may fetch it with the messages of anti-entropy, even while that is off.
    return this.world.observer(cause.node).doubt(partitionOfKey(key)) === null ? cause.by : "Backfill";
  }
}
