/**
 * Graceful shutdown. If a node simply closed its sockets, its clients could not know what became of their last calls.
 * The node therefore goes through these steps, and skips the remaining ones when a deadline passes:
 *
 *  1. It reports that it is not ready, and transfers the leadership of its partitions. Native clients are notified, and
 *     move to other nodes at once.
 *  2. A load balancer only notices at its next readiness check. If there has been such a check recently, the other
 *     ports keep serving for a while.
 *  3. The ports stop accepting calls, and answer those in flight. The coordinator then finishes its calls, which
 *     include those from other nodes.
 *  4. The peers confirm that they have received the last answers.
 *
 * Writing an answer to the socket does not guarantee its delivery. If input arrives at a closed socket, the kernel
 * resets the connection, and the other side may lose what it has not read yet. The ports therefore let their clients
 * disconnect first.
 */

import { sleep } from "../../storage/env/sleep.ts";
import type { NodeSystem, PortName } from "../messages/directory.ts";
import { BALANCER_MS, BALANCER_SILENCE_MS, DRAIN_MS, DRAIN_POLL_MS, HANG_UP_MS } from "../calls/timeouts.ts";
import type { PeerView } from "../calls/peer_view.ts";
import { holdsNothing } from "../membership/rebalancer.ts";
import { LEFT, type NodeState, REMOVED } from "./state.ts";

/** The parts of a node that a graceful shutdown needs. */
export interface Drainable {
  readonly state: NodeState;
  readonly system: NodeSystem;
  readonly peers: PeerView;
}

/**
 * Resolves when the node's actors may stop, after `maxMs` at the latest. The default allows enough time for all steps.
 */
export async function drain({ state, system, peers }: Drainable, maxMs?: number): Promise<void> {
  const { clock } = state.environment;
  const begunAt = clock.now();
  const balancerMs = begunAt - state.readinessAskedAt < BALANCER_SILENCE_MS ? BALANCER_MS : 0;
  const drainMs = maxMs ?? balancerMs + DRAIN_MS;
  const deadline = begunAt + drainMs;
  const until = async (isDone: () => boolean | Promise<boolean>, endAt = Infinity) => {
    while (clock.now() < Math.min(endAt, deadline) && !await isDone()) await sleep(clock, DRAIN_POLL_MS);
  };
  const timeLeft = () => ({ timeoutMs: Math.max(1, deadline - clock.now()) });
  // An actor that has crashed has lost its calls, so there is nothing to wait for.
  const isDrained = (actor: PortName | "coordinator" | "peers") =>
    system.ref(actor).ask("drain", {}, timeLeft()).then(({ waiting }) => waiting === 0, () => true);
  const isTransferred = () =>
    system.ref("coordinator").ask("drain", {}, timeLeft()).then((reply) => reply.isTransferred, () => true);
  const isLastNode = () =>
    state.ring.members.every(({ id }) =>
      id === state.member.id || !peers.answers(id) || peers.leaderPriorityOf(id).demotionReason === "stopping"
    );

  state.condition = "draining";
  await isDrained("listener");
  await until(isTransferred);
  // If time is short, shorten the wait for the load balancer, to leave enough time for the calls in flight.
  await until(isLastNode, begunAt + Math.min(balancerMs, drainMs - DRAIN_MS));
  await until(async () => (await Promise.all(state.ports.map(isDrained))).every(Boolean));
  await until(() => isDrained("coordinator"));
  await until(() => isDrained("peers"), clock.now() + HANG_UP_MS);
  if (drainMs > 0 && clock.now() >= deadline) {
    state.environment.log.warn("graceful shutdown timed out, so some clients may get no response", {
      drainMs,
    });
  }
}

/**
 * Stop this node, because it was leaving the cluster and is no longer a member. If the node has no data, it has left as
 * planned, and it answers the requests in flight first. If it still has data, an operator has removed it
 * by force.
 */
export async function depart(node: Drainable): Promise<void> {
  const { state, system } = node;
  if (state.isDeparting) return;
  state.isDeparting = true;
  const isEmpty = await holdsNothing(system, null, 0);
  state.stopReason = isEmpty ? LEFT : REMOVED;
  const { log } = state.environment;
  if (isEmpty) log.info("this node has left the cluster and is shutting down");
  else log.error(REMOVED);
  if (isEmpty) await drain(node);
  await system.stop();
}
