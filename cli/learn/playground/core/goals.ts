/**
 * The conditions of the challenges' goals. Each is a pure function of the cart's history, and is evaluated again after
 * every action. So goals can be reached in any order, and a goal that only prepares another one, such as killing the
 * owners, is open again if the visitor undoes it too early.
 */

import type { ShopperName } from "./actions.ts";
import { itemsIn } from "./cart.ts";
import {
  type AcknowledgedWrite,
  type ClusterSnapshot,
  entryOf,
  type Episode,
  type NodeSnapshot,
  ownersIn,
  reachedFrom,
  type ReplicaRepair,
  sidesIn,
  valuesOfCopy,
} from "./views.ts";

/** What each action did to the cart, oldest first. It is never empty. */
export type CartHistory = readonly Episode[];

function now(history: CartHistory): ClusterSnapshot {
  return history.at(-1)!.after;
}

function writeIn({ ending }: Episode): AcknowledgedWrite | null {
  return ending?.ok ? ending.write : null;
}

/** Whether the episode is an acknowledged put that has not been lost since. */
function isKeptPut(episode: Episode): boolean {
  return episode.action.kind === "put" && writeIn(episode)?.fate === "kept";
}

/** The result of the episode's successful read, and the node that served it; null for any other episode. */
function readIn(episode: Episode) {
  const { action, ending } = episode;
  return action.kind === "get" && ending?.ok ? { ...ending, entry: entryOf(action.who, episode) } : null;
}

// Siblings

export function hasMadeSiblings(history: CartHistory): boolean {
  return history.some(({ after }) => after.nodes.some(({ copy }) => valuesOfCopy(copy).length > 1));
}

/** Whether a node has replaced several carts by a new one that has all their items. */
export function hasMerged(history: CartHistory): boolean {
  const isMergedOn = ({ name, copy }: NodeSnapshot, before: ClusterSnapshot) => {
    const old = before.nodes.find((node) => node.name === name)?.copy ?? null;
    const [carts, merged] = [valuesOfCopy(old), valuesOfCopy(copy)];
    if (carts.length < 2 || merged.length !== 1) return false;
    const isNew = copy!.siblings.every(({ dot }) => old!.siblings.every((sibling) => sibling.dot !== dot));
    return isNew && itemsIn(carts).every((item) => itemsIn(merged).includes(item));
  };
  return history.some(({ before, after }) => after.nodes.some((node) => isMergedOn(node, before)));
}

// Sloppy quorums

function areOwnersDead(snapshot: ClusterSnapshot): boolean {
  return ownersIn(snapshot).every(({ state }) => state === "dead");
}

function findWritesWithoutOwners(history: CartHistory): AcknowledgedWrite[] {
  return history.filter((episode) => isKeptPut(episode) && areOwnersDead(episode.before))
    .map((episode) => writeIn(episode)!);
}

export function hasKilledOwners(history: CartHistory): boolean {
  return areOwnersDead(now(history)) || hasWrittenWithoutOwners(history);
}

export function hasWrittenWithoutOwners(history: CartHistory): boolean {
  return findWritesWithoutOwners(history).length > 0;
}

export function hasHandedOff(history: CartHistory): boolean {
  return findWritesWithoutOwners(history).some(({ hasReachedAllOwners }) => hasReachedAllOwners);
}

// Stale reads

function hasStaleOwner(snapshot: ClusterSnapshot): boolean {
  return ownersIn(snapshot).some(({ state, isStale }) => state === "up" && isStale);
}

export function hasMadeStale(history: CartHistory): boolean {
  return hasStaleOwner(now(history)) || (hasReadStale(history) && hasReadSafely(history));
}

export function hasReadStale(history: CartHistory): boolean {
  return history.some((episode) => readIn(episode)?.isStale === true);
}

/**
 * Whether a read asked more owners than lacked any write, although a running owner lacked one. The present W says
 * nothing about that, because the visitor may have changed it since the write.
 */
export function hasReadSafely(history: CartHistory): boolean {
  return history.some((episode) => {
    const { before, lacking, controls: { r } } = episode;
    const read = readIn(episode);
    if (read === null || read.isStale || read.sloppy) return false;
    const isAtRisk = before.nodes.some(({ name, state }) => state === "up" && lacking.flat().includes(name));
    return isAtRisk && lacking.every(({ length }) => r > length);
  });
}

// Repairs

export function hasRepaired(history: CartHistory, by: ReplicaRepair["by"]): boolean {
  return history.some(({ repairs }) => repairs.some((repair) => repair.by === by));
}

/** Counts one missed write for each of the two kinds of repair that has happened, and one if an owner is stale now. */
export function countMissedWrites(history: CartHistory): number {
  const signs = [
    hasRepaired(history, "Read repair"),
    hasRepaired(history, "Anti-entropy"),
    hasStaleOwner(now(history)),
  ];
  return signs.filter(Boolean).length;
}

// Network partitions

/** An acknowledged put during a network partition. */
interface SplitWrite {
  readonly who: ShopperName;
  readonly isFar: boolean;
  /** The position of the put in the history. */
  readonly index: number;
}

/** Groups the puts by the network partition during which they were made. The last group is that of the present. */
function findSplitWrites(history: CartHistory): SplitWrite[][] {
  const groups: SplitWrite[][] = [[]];
  for (const [index, episode] of history.entries()) {
    const { action, after } = episode;
    if (sidesIn(after).some(({ length }) => length === 0)) groups.push([]);
    else if (action.kind === "put" && isKeptPut(episode)) {
      groups.at(-1)!.push({ who: action.who, isFar: entryOf(action.who, episode).isCutOff, index });
    }
  }
  return groups;
}

/** Returns the first puts of the two shoppers on opposite sides of one network partition; none if there are no such. */
function findOpposedWrites(history: CartHistory): SplitWrite[] {
  for (const writes of findSplitWrites(history)) {
    for (const write of writes) {
      const opposed = writes.find(({ who, isFar }) => who !== write.who && isFar !== write.isFar);
      if (opposed !== undefined) return [write, opposed];
    }
  }
  return [];
}

/** @param via the nodes that the shoppers use now */
export function hasSeparatedShoppers(history: CartHistory, via: Record<ShopperName, string>): boolean {
  const isFar = (who: ShopperName) =>
    now(history).nodes.some(({ name, isCutOff }) => name === via[who] && isCutOff);
  return isFar("Ann") !== isFar("Bob") || findOpposedWrites(history).length > 0;
}

/** The first shopper to write during a network partition may use either side. The second must use the other side. */
export function hasWrittenApart(history: CartHistory, who: ShopperName): boolean {
  return findOpposedWrites(history).length > 0 || findSplitWrites(history).at(-1)![0]?.who === who;
}

/** Whether a read, with no node isolated, has returned as siblings the carts of both sides, or their later versions. */
export function hasReadBothSides(history: CartHistory): boolean {
  const opposed = findOpposedWrites(history);
  const { after } = history.at(-1)!;
  const values = readIn(history.at(-1)!)?.values ?? [];
  if (opposed.length === 0 || values.length < 2 || after.nodes.some(({ isCutOff }) => isCutOff)) return false;
  return opposed.every(({ who, index }) =>
    history.slice(index).some(({ action, ending }) =>
      action.kind === "put" && ending !== null && action.who === who && values.includes(action.value)
    )
  );
}

// Joins

/** Returns the owners that have joined during the history. Such a node may have the name of a removed one. */
function findNewOwners(history: CartHistory): NodeSnapshot[] {
  const wasAbsent = (name: string) =>
    history.some(({ before }) => before.nodes.every((node) => node.name !== name));
  return ownersIn(now(history)).filter(({ name }) => wasAbsent(name));
}

export function hasNewOwner(history: CartHistory): boolean {
  return findNewOwners(history).length > 0;
}

export function hasKilledOldOwners(history: CartHistory): boolean {
  const added = findNewOwners(history);
  return added.length > 0 &&
    ownersIn(now(history)).every((node) => added.includes(node) || node.state === "dead");
}

export function hasReadFromNewOwner(history: CartHistory): boolean {
  const read = readIn(history.at(-1)!);
  if (read === null || !hasKilledOldOwners(history)) return false;
  const { before } = history.at(-1)!;
  return reachedFrom(before, read.entry).some(({ name, copy }) =>
    before.owners.includes(name) && valuesOfCopy(copy).some((value) => read.values.includes(value))
  );
}

// Losses

export function hasWritten(history: CartHistory): boolean {
  return history.some((episode) => writeIn(episode) !== null);
}

export function hasLostWrite(history: CartHistory): boolean {
  return history.some((episode) => writeIn(episode)?.fate === "lost");
}
