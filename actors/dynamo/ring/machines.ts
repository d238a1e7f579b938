/**
 * Determines which nodes run on the same machine. Such nodes fail together and share a clock. Zones cannot be used for
 * this, because a zone may contain many machines or be misconfigured. So a machine is identified by the host part of a
 * member's address.
 */

import { isLoopback, parseAddress } from "../../../storage/env/address.ts";
import type { NodeId } from "../object/ids.ts";
import { type Member, type Ring, unstaged } from "./ring.ts";

/**
 * Returns the machine name for a member's current address (`Addresses.of`) or for a bare host. All loopback hosts count
 * as one machine.
 */
export function machineOf(address: string): string {
  const host = parseAddress(address)?.host ?? address;
  return isLoopback(host) ? "localhost" : host.toLowerCase();
}

/** Maps a member to its machine. Sloppy writes and the cluster clock use this to count each machine only once. */
export type MachineMap = (node: NodeId) => string;

/** Treats every node as a separate machine. */
export const SEPARATE_MACHINES: MachineMap = (node) => node;

/**
 * Maps the members of a ring to their machines. The members must carry their current addresses.
 *
 * A single-host cluster cannot survive the loss of that host anyway, so each of its nodes counts as a separate machine.
 * This exception applies until a member on a second host is neither staged nor joining, because only then can that
 * member store hints. It applies again as soon as the members on all other hosts are marked as permanently lost.
 */
export function machinesOf({ members, change }: Pick<Ring, "members" | "change">): MachineMap {
  const hostsWithout = (ids: readonly NodeId[] = []) =>
    new Set(unstaged(members).filter(({ id }) => !ids.includes(id)).map(({ address }) => machineOf(address)));
  const onlyHost = [change?.joining, change?.gone].map(hostsWithout).find(({ size }) => size === 1);
  const nameOf = ({ id, address }: Member) => onlyHost?.has(machineOf(address)) ? id : machineOf(address);
  const names = new Map(members.map((member) => [member.id, nameOf(member)]));
  return (node) => names.get(node) ?? node;
}

export function countMachines(machines: MachineMap, nodes: readonly NodeId[]): number {
  return new Set(nodes.map(machines)).size;
}

/**
 * Returns how many copies on these nodes count towards W: the number of owners, or the number of distinct machines
 * among owners and fallbacks if that is higher.
 */
export function countCopies(
  machines: MachineMap,
  owners: readonly NodeId[],
  fallbacks: readonly NodeId[],
): number {
  return Math.max(owners.length, countMachines(machines, [...owners, ...fallbacks]));
}
