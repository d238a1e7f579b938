/** Adds and removes nodes using operator commands. Each action returns a sentence describing its result. */

import type { Client } from "../../../../net/client/client.ts";
import { DenamoError } from "../../../../net/client/errors.ts";
import { NODES } from "./actions.ts";
import { kill, restart, rewire } from "./faults.ts";
import { machineOf, PARTITIONS, type PlaygroundWorld } from "./world.ts";

/** How long an action waits for the partitions to move. Unfinished moves continue during later actions. */
const MOVE_MS = 20_000;
const ADVICE = "Bring all nodes back, heal the network, and let time pass.";

export async function addNode(world: PlaygroundWorld): Promise<string> {
  const node = NODES.find((name) => !world.nodes.includes(name));
  if (node === undefined) return `The playground has room for only ${NODES.length} nodes.`;
  const known = findRunningMember(world);
  if (known === undefined) return `A new node needs a member that it can reach. ${ADVICE}`;
  // Clear the disk, because a removed node may have used this machine.
  world.simulation.disk(machineOf(node)).restore(new Map());
  world.observer(node).onWipe();
  await restart(world, node);
  const refusal = await change(
    world,
    node,
    (client) => client.admin("join", { known: world.memberOf(known).address }),
  );
  if (!world.members.includes(node)) {
    kill(world, node);
    return `${node} could not join (${refusal}). ${ADVICE}`;
  }
  if (world.ring.change !== null) {
    return `${node} is joining, but some partitions have not moved yet. ${ADVICE}`;
  }
  const copies = `${countCopies(world, node)} of the ${PARTITIONS * world.ring.n} partition replicas (tiles)`;
  return `${node} joined, and took over ${copies}. Every key kept its place on the ring.`;
}

export async function removeNode(world: PlaygroundWorld, node: string): Promise<string> {
  const { n } = world.ring;
  if (world.members.length <= n) {
    return `The cluster needs at least N = ${n} nodes, so add another node first.`;
  }
  const copies = countCopies(world, node);
  const asked = world.stateOf(node) === "up" ? node : findRunningMember(world);
  if (asked === undefined) return `Only a running member can remove ${node}. ${ADVICE}`;
  const { id } = world.memberOf(node);
  const refusal = await change(
    world,
    asked,
    (client) =>
      asked === node
        ? client.admin("leave", { confirmed: true })
        : client.admin("forceRemove", { ids: [id], alive: true, confirmed: true }),
  );
  if (!world.members.includes(node)) {
    return `${node} is gone, and other nodes took over its ${copies} partition replicas (tiles).`;
  }
  if (refusal !== null) return `${node} could not be removed (${refusal}). ${ADVICE}`;
  return `${node} is leaving, but some partitions have not moved yet. ${ADVICE}`;
}

/** Shuts down the machines of former members. Runs after every action, because a removal can complete at any time. */
export function retireFormerMembers(world: PlaygroundWorld): void {
  for (const node of NODES.filter((name) => !world.members.includes(name))) {
    kill(world, node);
    if (world.cutOff.delete(node)) rewire(world);
  }
}

/** Sends a membership command to a node, and waits for the partitions to move. Returns the error code, or null. */
async function change(
  world: PlaygroundWorld,
  node: string,
  command: (client: Client) => Promise<{ ok: true } | { ok: false; code: string }>,
): Promise<string | null> {
  try {
    const outcome = await world.withClient("operator", node, command);
    if (!outcome.ok) return outcome.code;
  } catch (error) {
    if (!(error instanceof DenamoError)) throw error;
    return error.code;
  }
  await world.simulation.runUntil(() => world.ring.change === null, MOVE_MS);
  return null;
}

function findRunningMember(world: PlaygroundWorld): string | undefined {
  return world.members.find((node) => world.stateOf(node) === "up" && !world.cutOff.has(node));
}

function countCopies({ ring, names }: PlaygroundWorld, node: string): number {
  return ring.owners.flat().filter((index) => names.get(ring.members[index]!.id) === node).length;
}
