/** A rumour is a report about one member that nodes pass on by gossip. */

import { leaderPriorityFields } from "./leader_priority.ts";
import type { RingDigest } from "../ring/ring_codec.ts";
import {
  array,
  boolean,
  checked,
  hex,
  type LaidOut,
  struct,
  u32,
  u64,
  u8,
  word,
} from "../../../storage/util/binary.ts";

/** Whether a node can be reached, as the gossiper sees it. */
export type Liveness = "alive" | "suspect" | "down";

/** The maximum number of rumours (reports about members) in one gossip message. */
export const MAX_RUMOURS = 64;

/** The liveness states of a member, from best to worst. Gossip encodes a state as its index in this list. */
const LIVENESS: readonly Liveness[] = ["alive", "suspect", "down"];

const rumour = struct({
  node: hex(16),
  /** A number that grows each time the member's process starts. */
  startNumber: checked(u32, (number) => number > 0, "a start number of 0"),
  /** The boot id: random, drawn when the member's process starts. */
  boot: hex(8),
  /** The member itself raises this number to refute a rumour that it is suspect or down. */
  incarnation: u32,
  /** The member itself raises this number in every gossip round. */
  heartbeat: u64,
  liveness: word(LIVENESS),
  ...leaderPriorityFields,
});
export type Rumour = LaidOut<typeof rumour>;

/** Whether the ring `theirs` is older than the ring `own`. */
export function isBehind(theirs: RingDigest, own: RingDigest): boolean {
  return theirs.epoch < own.epoch;
}

export const gossip = struct({
  /** Whether this message answers another gossip message. An answer is never answered. */
  isAnswer: boolean,
  /** Identifies the sender's ring. */
  digest: struct({ epoch: u64, checksum: u32 }),
  /** The first rumour is about the sender itself. */
  rumours: array(checked(u8, (count) => count <= MAX_RUMOURS, "too many rumours"), rumour),
});
export type Gossip = LaidOut<typeof gossip>;

/** Compares two rumours about the same member: positive if `a` is newer, negative if `b` is newer, 0 if equal. */
export function compareRumours(a: Rumour, b: Rumour): number {
  if (a.startNumber !== b.startNumber) return a.startNumber - b.startNumber;
  if (a.boot !== b.boot) return a.boot < b.boot ? -1 : 1;
  return a.incarnation - b.incarnation || a.heartbeat - b.heartbeat ||
    LIVENESS.indexOf(a.liveness) - LIVENESS.indexOf(b.liveness);
}
