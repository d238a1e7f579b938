/** Finds the members that an operator names in a membership command, on the command line or over HTTP. */

import { machineOf } from "../dynamo/ring/machines.ts";
import { isNamed, type Member } from "../dynamo/ring/ring.ts";
import type { Liveness } from "../dynamo/gossip/rumour.ts";

type NamedMember = Member & { readonly liveness: Liveness; readonly replaces?: string };

/**
 * The members that a command names. Each name is an address, an id or an id prefix. `machine` selects all members on
 * that host.
 */
export interface MemberNames {
  readonly names: readonly string[];
  readonly machine?: string | undefined;
}

/**
 * Returns the named members, or an error message. An address that a member shares with its replacement selects both.
 */
export function selectMembers<M extends NamedMember>(
  members: readonly M[],
  { names, machine }: MemberNames,
): M[] | string {
  const selected = members.filter(({ address }) => machine && machineOf(address) === machineOf(machine));
  if (machine !== undefined && selected.length === 0) {
    const machines = new Set(members.map(({ address }) => machineOf(address)));
    return `no member runs on ${machine}; the machines are ${[...machines].sort().join(", ")}`;
  }
  for (const name of names) {
    const found = members.filter((member) => isNamed(member, name));
    const isPair = found.length === 2 && found.every(({ address }) => address === name) &&
      found.some(({ replaces }) => found.some(({ id }) => id === replaces));
    if (found.length !== 1 && !isPair) {
      const known = members.map(({ id, address }) => `${id.slice(0, 8)} ${address}`).join(", ");
      const why = found.length === 0 ? "is not a member" : `matches ${found.length} members, so give an id`;
      return `${name || '""'} ${why}; the members are ${known}`;
    }
    selected.push(...found);
  }
  return [...new Set(selected)].sort((a, b) => a.address < b.address ? -1 : 1);
}

/**
 * Returns the member that `replace NAME` acts on, or an error message. If both the named member and the node that was
 * replacing it are lost, returns the replacement.
 */
export function selectReplaced<M extends NamedMember>(members: readonly M[], name: string): M | string {
  const found = selectMembers(members, { names: [name] });
  if (typeof found === "string") return found;
  const old = found.find(({ replaces }) => replaces === undefined) ?? found[0]!;
  const successor = members.find(({ replaces }) => replaces === old.id);
  return successor && [old, successor].every(({ liveness }) => liveness !== "alive") ? successor : old;
}
