/**
 * The conditions of the challenges' goals. A goal names an outcome that the visitor can see, and its condition tests
 * exactly that outcome, however the visitor got there. A condition is evaluated after each action until it is met, so
 * it only has to recognise the moment in which the outcome appears.
 */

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

/** `history` has what each action did to the cart, oldest first. `now` is its last episode. */
export type GoalCondition = (now: Episode, history: readonly Episode[]) => boolean;

function writeIn({ ending }: Episode): AcknowledgedWrite | null {
  return ending?.ok ? ending.write : null;
}

/** The result of the episode's successful read, and the node that served it; null for any other episode. */
function readIn(episode: Episode) {
  const { action, ending } = episode;
  return action.kind === "get" && ending?.ok ? { ...ending, entry: entryOf(action.who, episode) } : null;
}

function isSubset(some: readonly string[], all: readonly string[]): boolean {
  return some.every((item) => all.includes(item));
}

export const holdsSiblings: GoalCondition = ({ after }) =>
  after.nodes.some(({ copy }) => valuesOfCopy(copy).length > 1);

export const mergesSiblings: GoalCondition = ({ before, after }) =>
  after.nodes.some(({ name, copy }) => {
    const carts = valuesOfCopy(before.nodes.find((node) => node.name === name)?.copy ?? null);
    const merged = valuesOfCopy(copy);
    return carts.length > 1 && merged.length === 1 && isSubset(itemsIn(carts), itemsIn(merged));
  });

export function writesWithoutOwners(episode: Episode): boolean {
  return writeIn(episode) !== null && ownersIn(episode.before).every(({ state }) => state === "dead");
}

export const handsOff: GoalCondition = (_, history) =>
  history.some((episode) => writesWithoutOwners(episode) && writeIn(episode)!.hasReachedAllOwners);

export const readsStale: GoalCondition = (now) => readIn(now)?.isStale === true;

/** The W that counts is that of the last write, because the visitor may have changed the setting since. */
export const readsWithOverlap: GoalCondition = (now, history) => {
  const write = history.findLast((episode) => writeIn(episode) !== null);
  return readIn(now) !== null && write !== undefined && now.controls.r + write.controls.w > now.controls.n;
};

export function repairsBy(mechanism: ReplicaRepair["by"]): GoalCondition {
  return ({ repairs }) => repairs.some(({ by }) => by === mechanism);
}

/** The acknowledged items that only one side of a network partition holds. Empty unless both sides have such items. */
function findDivergedItems(snapshot: ClusterSnapshot, history: readonly Episode[]): string[] {
  const acknowledged = itemsIn(history.flatMap((episode) => writeIn(episode)?.value ?? []));
  const [near, far] = sidesIn(snapshot)
    .map((nodes) => itemsIn(nodes.flatMap(({ copy, hints }) => [copy, ...hints].flatMap(valuesOfCopy))));
  const onlyNear = acknowledged.filter((item) => near!.includes(item) && !far!.includes(item));
  const onlyFar = acknowledged.filter((item) => far!.includes(item) && !near!.includes(item));
  return onlyNear.length > 0 && onlyFar.length > 0 ? [...onlyNear, ...onlyFar] : [];
}

export const diverges: GoalCondition = ({ after }, history) => findDivergedItems(after, history).length > 0;

export const readsBothSides: GoalCondition = (now, history) => {
  const read = readIn(now);
  if (read === null || now.after.nodes.some(({ isCutOff }) => isCutOff)) return false;
  return history.some(({ after }, index) => {
    const diverged = findDivergedItems(after, history.slice(0, index + 1));
    return diverged.length > 0 && isSubset(diverged, itemsIn(read.values));
  });
};

/** Returns the owners that have joined during the history. Such a node may have the name of a removed one. */
function findNewOwners(snapshot: ClusterSnapshot, history: readonly Episode[]): NodeSnapshot[] {
  const wasAbsent = (name: string) =>
    history.some(({ before }) => before.nodes.every((node) => node.name !== name));
  return ownersIn(snapshot).filter(({ name }) => wasAbsent(name));
}

export const hasNewOwner: GoalCondition = ({ after }, history) => findNewOwners(after, history).length > 0;

export const readsFromNewOwner: GoalCondition = (now, history) => {
  const { before } = now;
  const read = readIn(now);
  const added = findNewOwners(before, history);
  const areOthersDead = ownersIn(before).every((node) => added.includes(node) || node.state === "dead");
  return read !== null && areOthersDead &&
    reachedFrom(before, read.entry).some((node) =>
      added.includes(node) && valuesOfCopy(node.copy).some((value) => read.values.includes(value))
    );
};

export const losesWrite: GoalCondition = ({ fates, after }) =>
  fates.some(({ key, fate }) => key === after.key && fate === "lost");
