/**
 * Chooses the node that creates the version of a write, and decides how long that node may take (Dynamo, sections 4.5
 * and 4.6).
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { PutOperation } from "./put_operation.ts";
import { carryMs, LOST_MS } from "./resend.ts";

/** A client's write for which no node has created a version of the object yet. */
export type NewWrite = Pick<
  PutOperation,
  "peers" | "preferenceList" | "request" | "requestOptions" | "tried" | "heard"
>;

/**
 * Chooses the node that is asked next to create the version of a write. If this node is an owner, it is the first
 * choice. Then comes an owner that has just answered the write's read, or a stand-in that has if no owner did. Then
 * come the fastest healthy owner, and the first healthy stand-in. The owners that are believed to be down come last,
 * because the belief may be wrong. A forwarded write is not forwarded again.
 */
export function nextCoordinator(write: NewWrite): NodeId | undefined {
  const {
    peers,
    peers: { self },
    preferenceList: { replicas },
    request: { forwarded, asStandIn },
    tried,
    heard,
  } = write;
  if (replicas.includes(self) && !tried.includes(self)) return self;
  const fastestOf = (ids: NodeId[]) => peers.latencies.fastest(ids, peers.now());
  const isLeft = (id: NodeId) => !tried.includes(id);
  const standIns = healthyStandIns(write).filter(isLeft);
  if (forwarded) return asStandIn && standIns.includes(self) ? self : undefined;
  const owners = replicas.filter((id) => id !== self && isLeft(id));
  const isHeard = (id: NodeId) => heard.includes(id);
  const answering = replicas.some(isHeard) ? fastestOf(owners.filter(isHeard)) : standIns.find(isHeard);
  return answering ?? fastestOf(owners.filter((id) => !peers.isDown(id))) ?? standIns[0] ?? fastestOf(owners);
}

/** Whether this node can reach fewer nodes than the write needs. */
export function isCutOff(write: NewWrite): boolean {
  const { peers: { lost }, preferenceList: { replicas }, requestOptions: { needed } } = write;
  if (lost.size === 0) return false;
  const reached = [...replicas, ...healthyStandIns(write)].filter((node) => !lost.has(node)).length;
  return reached < Math.min(needed, replicas.length);
}

/** The stand-ins that may create the version, in the order in which they are tried. */
function healthyStandIns(
  { peers, preferenceList: { others, standIns }, requestOptions: { sloppy } }: NewWrite,
): NodeId[] {
  return sloppy && others.length === 0 ? standIns.filter((id) => !peers.isDown(id)) : [];
}

/** How long another node may take to create the version of a write, not counting the time to transfer the value. */
const ATTEMPT_MS = 400;
/** How long to wait for another node to create a version if that node answers no messages, and so is probably down. */
const SILENT_ATTEMPT_MS = 150;

/** The lease that a node gives to an attempt, in milliseconds. It doubles each time that an attempt was `late`. */
export function leaseMs(valueBytes: number, late: number): number {
  return ATTEMPT_MS * 2 ** late + carryMs(valueBytes);
}

/** One attempt to create the version of a write: the node `coordinator` is asked to create it. */
export class Creation {
  /** Whether this node has given up waiting for `coordinator`, which may have created the version anyway. */
  isAbandoned = false;
  readonly #askedAt: number;

  constructor(readonly write: NewWrite, readonly coordinator: NodeId) {
    this.#askedAt = write.peers.now();
  }

  onAnswer(): void {
    const nowMs = this.write.peers.now();
    this.write.peers.latencies.observe(this.coordinator, nowMs - this.#askedAt, nowMs);
  }

  onPeerLost(node: NodeId): void {
    if (node === this.coordinator) this.isAbandoned = true;
  }

  /** Gives up on the asked node if it takes too long. The time limit is shorter if another node can be asked next. */
  onSweep(nowMs: number): void {
    const { peers, requestOptions, request: { value } } = this.write;
    const triedMs = nowMs - this.#askedAt;
    const carriedMs = carryMs(value?.length ?? 0);
    if (this.isAbandoned) return;
    if (this.write.request.forwarded || nextCoordinator(this.write) === undefined) {
      const isLost = peers.isLost(this.coordinator, this.#askedAt, LOST_MS + carriedMs);
      this.isAbandoned = isLost && !requestOptions.patient;
    } else {
      // The node is silent if it has answered no message at all since it was asked to create the version.
      const isSilent = peers.silentMs(this.coordinator, this.#askedAt) >= triedMs;
      if (isSilent) peers.probe(this.coordinator);
      this.isAbandoned = triedMs >= (isSilent ? SILENT_ATTEMPT_MS : ATTEMPT_MS) + carriedMs;
    }
    if (this.isAbandoned) peers.latencies.observe(this.coordinator, triedMs, nowMs);
  }
}
