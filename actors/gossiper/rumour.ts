/** A rumour is a report about one member that nodes pass on by gossip. */

import type { NodeId } from "../objects/ids.ts";
import type { RingDigest } from "../ring_manager/ring_codec.ts";

/** Whether a node can be reached, as the gossiper sees it. */
export type Liveness = "alive" | "suspect" | "down";

/** The most rumours in one message. */
export const MOST_RUMOURS = 64;

export interface Rumour {
  readonly node: NodeId;
  /** The start number: it grows each time the member's process starts. */
  readonly life: number;
  /** The boot id: 8 random bytes, drawn when the member's process starts, as hex. */
  readonly boot: string;
  /** The member itself raises this number to refute a suspicion. */
  readonly incarnation: number;
  /** The member itself raises this number in every gossip round. */
  readonly heartbeat: number;
  readonly liveness: Liveness;
}

/** Whether the ring `theirs` is older than the ring `own`. */
export function isBehind(theirs: RingDigest, own: RingDigest): boolean {
  return theirs.epoch < own.epoch;
}

export interface Gossip {
  readonly digest: RingDigest;
  /** Whether this message is an answer. The receiver does not answer it again. */
  readonly isAnswer: boolean;
  /** The first rumour is about the sender itself. */
  readonly rumours: readonly Rumour[];
}

const BADNESS: Readonly<Record<Liveness, number>> = { alive: 0, suspect: 1, down: 2 };

/** Compares two rumours about the same member: positive if `a` is newer, negative if `b` is newer, 0 if equal. */
export function compareRumours(a: Rumour, b: Rumour): number {
  if (a.life !== b.life) return a.life - b.life;
  if (a.boot !== b.boot) return a.boot < b.boot ? -1 : 1;
  return a.incarnation - b.incarnation || a.heartbeat - b.heartbeat ||
    BADNESS[a.liveness] - BADNESS[b.liveness];
}
