/** The ways in which a membership change can make a cluster less safe. Commands and their plans share these checks. */

import type { NodeId } from "../dynamo/object/ids.ts";
import { machineOf } from "../dynamo/ring/machines.ts";
import { isGone } from "../dynamo/ring/moves.ts";
import type { Forecast, ProposerView } from "../dynamo/ring/next_step.ts";
import { leaversOf, type MembershipChange, removesLost, transfersBetween } from "../dynamo/ring/plan.ts";
import { fewestCopies, type Member, preferenceList, type Ring, unstaged } from "../dynamo/ring/ring.ts";
import { counted } from "./advice.ts";

/**
 * Received data is assumed to take this many times its size on disk, to allow for the engine's log, indexes and
 * compaction.
 */
const SPACE_FACTOR = 1.2;

/** A node's use of its disk. */
export interface DiskUsage {
  /** The free space, excluding the node's reserved space; null if it is unknown. */
  readonly freeBytes: number | null;
  /** How many bytes each partition takes on the disk. */
  readonly partitionBytes: ReadonlyMap<number, number>;
}

type HostOf = (member: Member) => string;

/** Describes each risk that a change adds to the current ring. A node missing from `disks` is assumed to have room. */
export function findRisks(
  ring: Ring,
  change: MembershipChange,
  forecast: Forecast,
  { addressOf }: ProposerView,
  disks: ReadonlyMap<NodeId, DiskUsage>,
): string[] {
  const hostOf: HostOf = (member) => machineOf(addressOf(member));
  return [
    ...removesLost(change) ? lostWrites(ring, leaversOf(change)) : [],
    ...fewerCopies(ring, forecast),
    ...sharedMachines(ring, forecast, hostOf),
    ...fullDisks(ring, forecast, hostOf, disks),
  ];
}

/** Describes what an operator should know about a change, but need not confirm. */
export function findCautions(change: MembershipChange, { after }: Forecast, view: ProposerView): string[] {
  const members = after.members.map((member) => ({ ...member, address: view.addressOf(member) }));
  const down = unstaged(members).filter(({ id }) => !view.alive.has(id)).map(({ address }) => address);
  if (change.kind !== "leave" || down.length === 0) return warnOfVotes(members);
  return [...warnOfVotes(members), `the change will wait for members that are down: ${down.join(", ")}`];
}

/** Warns if the loss of one of several machines would leave no majority. */
function warnOfVotes(members: readonly Member[]): string[] {
  const voters = unstaged(members);
  return [...Map.groupBy(voters, ({ address }) => machineOf(address))]
    .filter(([, { length }]) => 2 * length >= voters.length && length < voters.length).slice(0, 1)
    .map(([host, { length }]) =>
      `${host} will have ${length} of ${voters.length} votes on membership changes: ` +
      "if it is lost, the others cannot replace or remove it"
    );
}

/**
 * Warns if removing the `named` lost members can lose acknowledged writes, because the cluster would have lost two or
 * more copies of a partition, or its only copy.
 */
function lostWrites(ring: Ring, named: readonly NodeId[]): string[] {
  const atRisk = ring.owners.filter((list, partition) => {
    const lost = preferenceList(ring, partition).filter(({ id }) => named.includes(id) || isGone(ring, id));
    return lost.length >= Math.min(2, list.length) && lost.some(({ id }) => !isGone(ring, id));
  });
  if (atRisk.length === 0) return [];
  const copies = atRisk.every(({ length }) => length === 1) ? "the only copy" : "two or more copies";
  const partitions = counted(atRisk.length, "partition");
  return [
    `the lost members hold ${copies} of ${partitions}, so removing them can lose acknowledged writes, ` +
    "and can leave a transaction partly applied, even if its keys are in other partitions",
  ];
}

function fewerCopies(ring: Ring, { before, after }: Forecast): string[] {
  const shrinks = after.owners.some(({ length }, partition) =>
    length < Math.min(ring.owners[partition]!.length, before.owners[partition]!.length)
  );
  return shrinks ? [describeCopies(fewestCopies(after), ring.n)] : [];
}

export function describeCopies(copies: number, n: number): string {
  return `only ${copies === 1 ? "1 copy" : `${copies} copies`} of each key will be kept instead of ${n}`;
}

function sharedMachines(ring: Ring, { before, after }: Forecast, hostOf: HostOf): string[] {
  const isOnOneMachine = new Set([...before.members, ...after.members].map(hostOf)).size === 1;
  // Do not warn a cluster that runs on one machine by choice. A recovering cluster is warned, because it has lost its
  // other machines.
  if (isOnOneMachine && !ring.isRecovering) return [];
  /** For each partition, the number of copies minus the number of distinct machines that hold them. */
  const surplusOf = ({ members, owners }: Ring) => {
    const hosts = members.map(hostOf);
    return owners.map((list) => list.length - new Set(list.map((index) => hosts[index])).size);
  };
  const surplus = surplusOf(after);
  if (sum(surplus) <= Math.max(sum(surplusOf(ring)), sum(surplusOf(before)))) return [];
  const partitions = counted(surplus.filter((copies) => copies > 0).length, "partition");
  return [
    `${partitions} will have two or more copies on one machine, so losing that machine can lose acknowledged writes`,
  ];
}

/**
 * Warns about machines whose disks the change may fill. The nodes of a machine are assumed to share one disk. The
 * partitions that they hand off are not subtracted, because that space is freed only after the moves.
 */
function fullDisks(
  ring: Ring,
  { before, after }: Forecast,
  hostOf: HostOf,
  disks: ReadonlyMap<NodeId, DiskUsage>,
): string[] {
  const heldBytes = (id: NodeId, partition: number) => disks.get(id)?.partitionBytes.get(partition) ?? 0;
  const receivers = new Set(transfersBetween(before, after).map(({ to }) => to));
  // The bytes that each node will receive, including what the running change still has to copy.
  const incomingBytes = new Map<NodeId, number>();
  for (const { to, partition } of transfersBetween(ring, after)) {
    const sizeBytes = Math.max(...preferenceList(ring, partition).map(({ id }) => heldBytes(id, partition)));
    const missingBytes = Math.max(0, sizeBytes - heldBytes(to, partition));
    incomingBytes.set(to, (incomingBytes.get(to) ?? 0) + missingBytes);
  }
  return [...Map.groupBy(after.members, hostOf)].flatMap(([host, members]) => {
    if (!members.some(({ id }) => receivers.has(id))) return [];
    const neededBytes = SPACE_FACTOR * sum(members.map(({ id }) => incomingBytes.get(id) ?? 0));
    const freeBytes = Math.min(...members.map(({ id }) => disks.get(id)?.freeBytes ?? Infinity));
    if (neededBytes <= freeBytes) return [];
    const sizes = `it needs about ${Math.ceil(neededBytes / 2 ** 20)} MiB, and has ${
      Math.floor(freeBytes / 2 ** 20)
    }`;
    return [`the disk of ${host} may fill up and reject writes (${sizes} MiB free)`];
  }).sort();
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
