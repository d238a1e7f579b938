/** The plain data that the page draws. Nodes have names such as `n1` here, and never ids. */

import type { ShopperName, VisitorAction } from "./actions.ts";

/** The cluster at one moment, with the copies of one key. */
export interface ClusterSnapshot {
  /** The simulated time. */
  readonly atMs: number;
  readonly key: string;
  readonly partition: number;
  /** The preference list of the key is `owners`, and then `fallbacks`. */
  readonly owners: readonly string[];
  readonly fallbacks: readonly string[];
  /** The owners of every partition, in the order in which the page draws them on the ring. */
  readonly ring: readonly (readonly string[])[];
  readonly nodes: readonly NodeSnapshot[];
}

export interface NodeSnapshot {
  readonly name: string;
  readonly state: "up" | "paused" | "dead";
  readonly isCutOff: boolean;
  /**
   * Why the node does not rely on its copy. After a restart it is `unconfirmed`, and serves nothing, until it reaches
   * another member. After a loss of data it is `incomplete`, and does not count for reads, until its backfill ends.
   */
  readonly doubt: "unconfirmed" | "incomplete" | null;
  /** Null if the node stores nothing under the key. */
  readonly copy: CopySnapshot | null;
  /** Whether the node is an owner, and lacks a version that another node holds. */
  readonly isStale: boolean;
  readonly hints: readonly (CopySnapshot & { readonly target: string })[];
  /** The hash tree of the key's partition; null unless the node is an owner. */
  readonly tree: MerkleBranch | null;
  readonly actors: readonly { readonly name: string; readonly restarts: number; readonly isDown: boolean }[];
}

export interface CopySnapshot {
  /** The value of a tombstone is null. `id` identifies the version, and `dot` is its short form, such as `n1:2`. */
  readonly siblings: readonly { readonly value: string | null; readonly id: string; readonly dot: string }[];
  readonly vector: readonly string[];
}

export interface MerkleBranch {
  readonly hash: string;
  readonly keys: readonly string[];
  readonly children: readonly MerkleBranch[];
}

/** One message in flight. */
export interface Flight {
  readonly from: string;
  readonly to: string;
  readonly label: string;
  readonly kind: "request" | "answer" | "repair" | "background";
  readonly isLost: boolean;
}

/** One animation step: the messages that are in flight together, and the cluster's state when they are sent. */
export interface Beat {
  readonly snapshot: ClusterSnapshot;
  readonly flights: Flight[];
}

/** The outcome of a shopper's call. */
export type ShopperResult =
  | {
    readonly ok: true;
    /** The values that were read or written. */
    readonly values: readonly string[];
    /** Whether a fallback node counted towards the quorum. */
    readonly sloppy: boolean;
    /** Whether a read has missed an acknowledged write that some disk holds. */
    readonly isStale: boolean;
    /** Null for a read, and for a delete that left nothing to store. */
    readonly write: AcknowledgedWrite | null;
  }
  | { readonly ok: false; readonly code: string; readonly definite: boolean };

/** A write that the cluster has acknowledged. `ledger.ts` updates its mutable fields after every action. */
export interface AcknowledgedWrite {
  readonly key: string;
  /** Null for a delete. */
  readonly value: string | null;
  /** The versions that the write created. There are several if it was sent again. */
  readonly versionIds: readonly string[];
  /** A write is `missing` if no disk holds it, but a paused node may have received it. `lost` is final. */
  fate: "kept" | "missing" | "lost";
  /** Whether all owners have held the write, or a write that replaces it, at the same time. */
  hasReachedAllOwners: boolean;
}

/** A stale owner that was brought up to date, and the mechanism that did it. */
export interface ReplicaRepair {
  readonly node: string;
  readonly by:
    | "Read repair"
    | "Hinted handoff"
    | "Anti-entropy"
    | "Backfill"
    | "A write"
    | "A delayed message";
}

/** The settings that the visitor has chosen. They persist from one action to the next. */
export interface Controls {
  readonly n: number;
  r: number;
  w: number;
  hasAntiEntropy: boolean;
  /** The node that each shopper uses. */
  readonly via: Record<ShopperName, string>;
}

/** One action and its effects on one key. The narration and the goals of challenges are computed from this. */
export interface Episode {
  readonly action: VisitorAction;
  /** The settings before the action. */
  readonly controls: Controls;
  readonly before: ClusterSnapshot;
  readonly after: ClusterSnapshot;
  /** Null unless the action is a call for this key. */
  readonly ending: ShopperResult | null;
  /** The acknowledged writes whose fate the action has changed, for all keys that the visitor has used. */
  readonly fates: readonly AcknowledgedWrite[];
  readonly repairs: readonly ReplicaRepair[];
}

export interface Narration {
  readonly text: string;
  readonly tone: "plain" | "warn" | "bad";
}

/** The state of the page between two actions. */
export interface PlaygroundView {
  readonly snapshot: ClusterSnapshot;
  readonly controls: Controls;
  /** How many nodes the cluster had at its start. */
  readonly founders: number;
  /** The ring before the last action. */
  readonly ringBefore: ClusterSnapshot["ring"];
  /** The keys that the visitor has used. */
  readonly keys: readonly string[];
  /** The carts that each shopper has last read or written. */
  readonly carts: Record<ShopperName, readonly string[]>;
  /** One sentence for each action so far. */
  readonly story: readonly Narration[];
  /** For each goal of the challenge, whether it has been reached. */
  readonly reached: readonly boolean[];
  readonly traceHash: number;
}

export function valuesOfCopy(copy: CopySnapshot | null): string[] {
  return copy?.siblings.flatMap(({ value }) => value ?? []) ?? [];
}

export function ownersIn({ nodes, owners }: ClusterSnapshot): NodeSnapshot[] {
  return nodes.filter(({ name }) => owners.includes(name));
}

/** Returns the nodes on each side of the network partition. If one side is empty, there is no partition. */
export function sidesIn({ nodes }: ClusterSnapshot): [near: NodeSnapshot[], far: NodeSnapshot[]] {
  return [nodes.filter(({ isCutOff }) => !isCutOff), nodes.filter(({ isCutOff }) => isCutOff)];
}

/** Returns the running nodes that a node can reach, including the node itself if it is running. */
export function reachedFrom({ nodes }: ClusterSnapshot, entry: NodeSnapshot): NodeSnapshot[] {
  return nodes.filter(({ state, isCutOff }) => state === "up" && isCutOff === entry.isCutOff);
}

/** Returns the node that a shopper talks to, as it was before the action. */
export function entryOf(who: ShopperName, { before, controls: { via } }: Episode): NodeSnapshot {
  return before.nodes.find(({ name }) => name === via[who])!;
}
