/**
 * Decides when a cluster that was upgraded from 0.2.0 may begin to use transactions.
 *
 * The problem: 0.2.0 does not understand intents (`../object/intent.ts`), and repair spreads them to every owner. So no
 * member may ever run 0.2.0 again once the first intent exists, not even a member that is down at the time.
 *
 * The naive attempt: when all members run the new release, each marks its directory so that 0.2.0 refuses it, and from
 * then on refuses old peers. But the last node may be rolled back before its own mark. The others would then shut it
 * out, and could not follow it either.
 *
 * The idea: climb through stages, each of which begins only when every member has reported the one before. A node saves
 * a stage before it reports it, and never goes back.
 *
 * | stage      | every member is known to  | and this node                                                      |
 * | ---------- | ------------------------- | ------------------------------------------------------------------ |
 * | `upgraded` |                           | can still be rolled back                                           |
 * | `marked`   | run the new release       | has marked its directory, and admits no old node as a new member   |
 * | `closed`   | have marked its directory | also refuses old peers, which can only run on an outdated copy     |
 * | `complete` | refuse old peers          | may begin transactions                                             |
 *
 * A member that is rolled back too late for the others keeps working with them, and they stay at `marked` until it is
 * upgraded again. One member's stage proves that all have reported the one before, so a node adopts any higher stage
 * that it hears of. That is how a new or restored member catches up, even while others are down. It does so in the
 * handshake, before it takes a message that could carry an intent.
 */

import type { NodeId } from "../object/ids.ts";

/** The stages in their order. Their numbers are stored and sent, so they never change. */
export const STAGE = { upgraded: 0, marked: 1, closed: 2, complete: 3 } as const;

/** What a member has said about itself. A member that runs 0.2.0 says nothing. */
export interface StageReport {
  readonly stage: number;
  /** The epoch of the member's ring at that time. */
  readonly epoch: number;
}

/** The stage of a node, which holds only in the cluster in which the node has reached it. */
export interface ClusterStage {
  readonly clusterId: string;
  readonly stage: number;
}

/** What a node knows about the upgrade. */
export interface UpgradeEvidence extends StageReport {
  /** All other members, including staged ones and those that are down. */
  readonly others: readonly {
    readonly node: NodeId;
    readonly report: StageReport | undefined;
    readonly isConnected: boolean;
  }[];
  /** Whether a transaction is waiting at this node. */
  readonly isWanted: boolean;
}

export function refusesOldPeers(stage: number = STAGE.upgraded): boolean {
  return stage >= STAGE.closed;
}

/** Returns the message with which an old node is refused. */
export function tooOld(address: string): string {
  return `the node at ${address} is too old: all members have been upgraded from 0.2.0, and there is no way back; ` +
    "upgrade that node too";
}

/** Returns the members whose reports this node needs for its next stage. */
export function findMissing({ stage, epoch, others }: UpgradeEvidence): NodeId[] {
  if (stage === STAGE.complete) return [];
  return others.filter(({ report, isConnected }) => {
    if (report === undefined || report.stage < stage) return true;
    // A newer ring may have a member that this node does not know yet.
    if (report.epoch > epoch) return true;
    // A member that has stopped without a mark may be in the middle of a rollback.
    return report.stage === STAGE.upgraded && !isConnected;
  }).map(({ node }) => node);
}

/** Returns the stage that this node may enter now, which is its present one if it must wait. */
export function nextStage(evidence: UpgradeEvidence): number {
  const { stage, others, isWanted } = evidence;
  // Every node begins alone, also one that is about to join a cluster whose upgrade may still be rolled back.
  if (others.length === 0) return isWanted ? STAGE.complete : stage;
  const earned = findMissing(evidence).length === 0 ? stage + 1 : stage;
  const heard = others.map(({ report }) => report?.stage ?? STAGE.upgraded);
  return Math.min(STAGE.complete, Math.max(earned, ...heard));
}
