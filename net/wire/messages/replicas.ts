/**
 * The type numbers of the messages between a coordinator and the replicas of a key on other nodes. They have their own
 * file, so that the client can import `key_messages.ts` without loading code of the replica store.
 */

import { keep, peerProbe, replicaRead, replicaWrite } from "../../../actors/messages/key_requests.ts";
import { readAnswer, writeAnswer } from "../../../actors/dynamo/quorum/answers.ts";
import { atomicChange } from "../../../actors/dynamo/atomic/change_layout.ts";
import type { AtomicOutcome } from "../../../actors/dynamo/atomic/leader.ts";
import { leaderPriorityFields } from "../../../actors/dynamo/gossip/leader_priority.ts";
import { RECENT_IDS } from "../../../actors/dynamo/object/layout.ts";
import {
  failureFields,
  getSuccessFields,
  type RoutedChange,
} from "../../../actors/messages/coordinator_protocol.ts";
import {
  array,
  flag,
  inHeader,
  instant,
  type Layout,
  nullable,
  option,
  optional,
  recurringHex,
  sized,
  struct,
  u16,
  u32,
  u64,
  u8,
  variants,
  word,
} from "../../../storage/util/binary.ts";
import { message } from "./message.ts";

export const READ = message(32, "read", replicaRead);
/** A replica's answer to `read` or `read-hint`. The coordinator receives it as the actor message `replicaRead`. */
export const READ_ANSWER = message(33, "read-answer", readAnswer);
export const WRITE = message(34, "write", replicaWrite);
/** The answer to {@link WRITE} or {@link KEEP}. The coordinator receives it as the actor message `replicaWrote`. */
export const WRITE_ANSWER = message(35, "write-answer", writeAnswer);
export const KEEP = message(36, "keep", keep);
/** Asks a node for the hinted writes that it keeps for a key. The answer is a {@link READ_ANSWER}. */
export const READ_HINT = message(37, "read-hint", replicaRead);
/**
 * Acknowledges several writes at once. The body lists the numbers (correlationIds) that the coordinator gave these
 * writes.
 */
export const STORED = message(38, "stored", array(null, u64));
export const PROBE = message(39, "probe", peerProbe);
export const PROBED = message(40, "probed", peerProbe);

const routedChange: Layout<RoutedChange> = struct({
  deadline: inHeader(({ deadline }) => deadline),
  flags: u8,
  waitForReady: flag(1),
  mayUseReserve: flag(2),
  hasShortTimeout: option(4),
  createBy: instant,
  leader: recurringHex(RECENT_IDS),
  believed: struct(leaderPriorityFields),
  epoch: u64,
  key: sized(u16),
  change: atomicChange,
});

const atomicOutcome = variants(
  struct({
    ...getSuccessFields,
    isWritten: flag(8),
    nowMs: nullable(16, "follows", u64),
    writtenMs: optional(32, u64),
    answer: nullable(64, "follows", sized(u32)),
  }),
  struct({ declined: word(["unable", "full", "newer-ring"]), ...failureFields }),
) as Layout<AtomicOutcome>;

/** Forwards an atomic change to the leader of its key. */
export const APPLY = message(41, "apply", routedChange);
/** The leader's answer to `apply`: the change's outcome, or why it declined. Other failures are sent as `failed`. */
export const APPLIED = message(42, "applied", atomicOutcome);
