/**
 * Keeps a node from running with the advertised address of another node. This happens if somebody copies a node's
 * configuration or data directory to a second machine.
 *
 * A node that gets no answer at its own address still runs: its name may not be known to the DNS yet, or a router may
 * not forward connections from the inside. It keeps checking, because the owner of the address may only be down.
 */

import type { NodeInfo } from "../../actors/dynamo/gossip/node_info.ts";
import { type NodeState, stopNode } from "../../actors/node/state.ts";
import { type Clock, type Environment, NetworkError } from "../../storage/env/environment.ts";
import { errorMessage } from "../../actors/runtime/supervisor.ts";
import { HandshakeRefused, identify } from "../wire/greet.ts";
import type { NodeSystem } from "../../actors/messages/directory.ts";
import type { PeriodicTask } from "../../actors/node/housekeeper.ts";

/** The interval at which a running node retries connecting to its own advertised address, until it gets an answer. */
const CHECK_MS = 5_000;

/**
 * Returns an error message if a node answers at `address`; otherwise null. Call this before the node listens: any node
 * that answers must then be a different node, even if it refuses the connection.
 */
export async function whyAddressIsTaken(
  environment: Pick<Environment, "clock" | "network">,
  address: string,
): Promise<string | null> {
  return await identify(environment, address).then((nodeInfo) => taken(address, nodeInfo), (error) => {
    const isUntrusted = error instanceof NetworkError && error.code === "untrusted";
    const isNode = error instanceof HandshakeRefused || isUntrusted;
    return isNode ? taken(address, null) : null;
  });
}

/** Connects to this node's advertised address until a node answers. Stops this node if a different node answers. */
export function watchOwnAddress(state: NodeState, system: NodeSystem): PeriodicTask {
  const { environment, nodeInfo: { address, bootId } } = state;
  let running: Pick<Clock, "after"> | null = null;
  const check = async (timers: Pick<Clock, "after">, isFirst: boolean) => {
    const answer = await identify(environment, address).catch(errorMessage);
    if (timers !== running) return;
    if (typeof answer !== "string") {
      if (answer.bootId !== bootId) stopNode(state, system, taken(address, answer));
      return;
    }
    if (isFirst) {
      environment.log.warn("this node cannot reach itself at its advertised address", {
        address,
        why: answer,
      });
    }
    timers.after(CHECK_MS, () => check(timers, false));
  };
  return {
    keep(timers) {
      running = timers;
      timers.after(CHECK_MS, () => check(timers, true));
    },
    stop: () => running = null,
  };
}

function taken(address: string, nodeInfo: NodeInfo | null): string {
  const which = nodeInfo === null ? "" : ` (node ${nodeInfo.nodeId} of the cluster ${nodeInfo.cluster})`;
  return `advertise: another node answers at ${address}${which}; set advertise to the address of this machine, ` +
    "and do not use a copy of that node's data directory";
}
