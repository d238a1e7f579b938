/** Injects and heals node and network faults. Each action returns a sentence describing its result. */

import { hintsDirectory } from "../../../../actors/node/data_directory.ts";
import { HintWait } from "../../../../actors/repair/hint_wait.ts";
import { replaceMethod } from "../../../../net/test_cluster/instruments/methods.ts";
import { stopAntiEntropy } from "../../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { SIMULATED_PATH } from "../../../../net/test_cluster/machine.ts";
import { storeDirectory } from "../../../../storage/engine/engines.ts";
import { NODES } from "./actions.ts";
import { listed } from "./sentences.ts";
import { machineOf, type PlaygroundWorld } from "./world.ts";

const STORES = [storeDirectory(SIMULATED_PATH, "memory"), hintsDirectory(SIMULATED_PATH)];

/** Switches a node's machine off, so the messages that a network partition has held back are gone as well. */
export function kill(world: PlaygroundWorld, node: string): string {
  if (world.stateOf(node) !== "dead") world.cluster.kill(NODES.indexOf(node));
  world.simulation.network.discardUndelivered(machineOf(node));
  world.paused.delete(node);
  return `${node} is dead, but its disk keeps its data.`;
}

export async function restart(world: PlaygroundWorld, node: string): Promise<string> {
  if (world.stateOf(node) !== "dead") return `${node} is already running.`;
  await world.simulation.complete(world.cluster.start(NODES.indexOf(node)));
  return `${node} is back.`;
}

export function pause(world: PlaygroundWorld, node: string): string {
  if (world.stateOf(node) === "dead") return `${node} is not running.`;
  world.simulation.pauseNode(machineOf(node));
  world.paused.add(node);
  return `${node} is paused, and the others cannot tell that from a dead node.`;
}

export function resume(world: PlaygroundWorld, node: string): string {
  if (!world.paused.delete(node)) return `${node} is not paused.`;
  world.simulation.resumeNode(machineOf(node));
  return `${node} has resumed.`;
}

/** Kills a node and erases its data. The node keeps its identity, so it comes back as the same member. */
export function wipe(world: PlaygroundWorld, node: string): string {
  kill(world, node);
  const disk = world.simulation.disk(machineOf(node));
  const isKept = (path: string) => !STORES.some((store) => `${path}/`.startsWith(`${store}/`));
  disk.restore(new Map([...disk.snapshot()].filter(([path]) => isKept(path))));
  world.observer(node).onWipe();
  return `${node} is dead, and all its data is gone.`;
}

export function cut(world: PlaygroundWorld, node: string): string {
  world.cutOff.add(node);
  rewire(world);
  const far = listed([...world.cutOff].sort());
  return `A network partition separates ${far} from the rest; shoppers reach both sides.`;
}

export function heal(world: PlaygroundWorld): string {
  world.cutOff.clear();
  rewire(world);
  return "The network partition has healed.";
}

/** Disconnects the nodes in `world.cutOff` from the other nodes, and restores all links within each side. */
export function rewire({ cutOff, simulation: { network } }: PlaygroundWorld): void {
  for (const from of NODES) {
    for (const to of NODES) {
      if (cutOff.has(from) === cutOff.has(to)) network.reconnect(machineOf(from), machineOf(to));
      else network.cut(machineOf(from), machineOf(to));
    }
  }
}

/** Disables anti-entropy until the caller's `replacementScope` ends. Even a round in progress starts no exchange. */
export function suspendAntiEntropy(): void {
  stopAntiEntropy();
  replaceMethod(HintWait.prototype, "mustWait", () => () => Promise.resolve(true));
}

/** Crashes an actor, calls `onDown`, and waits for the supervisor to restart the actor or stop the process. */
export async function crash(
  world: PlaygroundWorld,
  node: string,
  actor: string,
  onDown: () => void,
): Promise<string> {
  const find = () => world.observer(node).actors().find(({ name }) => name === actor);
  if (world.stateOf(node) !== "up" || find() === undefined) return `${node} runs no such actor.`;
  const crashedMs = world.simulation.now();
  world.observer(node).onCrash(actor);
  world.cluster.node(NODES.indexOf(node)).crash(actor);
  onDown();
  await world.simulation.runUntil(() => !find()!.isDown || world.stateOf(node) === "dead", 10_000);
  if (find()!.isDown) {
    return `The actors of ${node} crashed too often, so the supervisor stopped the process.`;
  }
  const ms = Math.round(world.simulation.now() - crashedMs);
  return `The actor ${actor} of ${node} crashed, and its supervisor started a new one after ${ms} ms.`;
}
