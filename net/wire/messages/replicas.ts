/**
 * The type numbers of the messages between a coordinator and the replicas of a key on other nodes. They have their own
 * file, so that the client can import `key_messages.ts` without loading code of the replica store.
 */

import { keep, replicaRead, replicaWrite } from "../../../actors/messages/key_requests.ts";
import { readAnswer, writeAnswer } from "../../../actors/dynamo/quorum/answers.ts";
import { array, u64 } from "../../../storage/util/binary.ts";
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
