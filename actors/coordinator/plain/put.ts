/**
 * A client's plain write, from top to bottom (Dynamo, sections 4.4 to 4.6). It has three parts:
 *
 *  1. Read the versions (`read_versions.ts`). Only a `set` needs this: it replaces all earlier writes, so its context
 *     is the merged version vector of R replicas. That covers every write that was acknowledged before, while R + W > N
 *     and quorums are strict.
 *  2. Choose the creator (`plain_write.ts`). This is the local node if it owns the key, otherwise the fastest owner. If
 *     that node does not answer or cannot create the version, the next owner is tried, by the rules of
 *     `actors/dynamo/quorum/attempts.ts`. If no owner can be reached, the first healthy fallback creates the version in
 *     its hint store. Strict writes do not use fallbacks. Owners that are only busy are asked again for a few
 *     seconds, before the fallbacks are tried.
 *  3. Create and replicate (`write_attempt.ts`). The creator merges the write into its own copy of the object. The
 *     merged object goes to all replicas, and W of them must acknowledge it. This is section 4.5 of the paper.
 */

import { assert } from "../../../storage/util/assert.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { CLIENT_STRIDE, NODE_STRIDE } from "../../dynamo/quorum/attempts.ts";
import type { Failure } from "../../dynamo/quorum/failure.ts";
import { definiteFailure, type PutOutcome, STALE } from "../../messages/coordinator_protocol.ts";
import { LocalAttempt, RemoteAttempt } from "./write_attempt.ts";
import { perform, type Procedure } from "../common/operation.ts";
import { pauseForRoom } from "../common/resend.ts";
import { chooseCreator, CONTINUE, isCutOff, type PlainWrite } from "./plain_write.ts";
import { catchUp, countReplicas, readVersions } from "./read_versions.ts";

const NO_OWNER = definiteFailure("unavailable", "no owner of the key can be reached");
const NOT_OWNER = definiteFailure("unavailable", "this node is not an owner of the key");
const TOO_LATE = definiteFailure("overloaded", "the write waited too long in a queue; try again");
const IN_DOUBT: Failure = {
  ok: false,
  code: "timeout",
  message: "the write may already have been applied, so it was not retried",
  definite: false,
};

type StepResult = PutOutcome | typeof CONTINUE;

export function* put(write: PlainWrite): Procedure<PutOutcome> {
  const { messenger } = write;
  let outcome: StepResult = CONTINUE;
  while (outcome === CONTINUE) {
    write.followRing();
    if (write.needsVersions) {
      outcome = yield* readVersions(write);
      continue;
    }
    const creator = chooseCreator(write);
    if (creator === undefined) outcome = yield* repeatIfBusy(write);
    else if (creator === messenger.self && isCutOff(write)) outcome = yield* countReplicas(write);
    else outcome = yield* createAt(write, creator);
  }
  if (outcome.ok) return write.isUninformed ? { ...outcome, sloppy: true } : outcome;
  const definite = outcome.definite && !write.attempts.isInDoubt;
  assert(!(definite && write.hasVersion), "a write never fails as definite once its version exists");
  return { ...outcome, definite };
}

/**
 * Called when `chooseCreator` has no node to ask next. If a node was merely busy, backs off and starts over, unless the
 * write was forwarded or may already have a version.
 */
function* repeatIfBusy(write: PlainWrite): Procedure<StepResult> {
  const { messenger, request, lastFailure } = write;
  if (request.forwarded) return lastFailure ?? NOT_OWNER;
  if (!write.wasOverloaded || write.attempts.isInDoubt) return lastFailure ?? NO_OWNER;
  if (!(yield* pauseForRoom(messenger, request.deadline))) return lastFailure!;
  if (messenger.mayBeAbandoned(request)) return STALE;
  write.beginAgain();
  return CONTINUE;
}

/** Has one node create the version and replicate it. Returns `CONTINUE` if another node should try. */
function* createAt(write: PlainWrite, creator: NodeId): Procedure<StepResult> {
  const { messenger, request, attempts } = write;
  write.tried.push(creator);
  if (write.tried.length > 1) messenger.counts.failovers++;
  for (let isCaughtUp = false;;) {
    // If an earlier attempt has an unknown outcome, a retry needs a new attempt number. Fail if this node has none
    // left: a forwarded write has only one, and the numbers from the next multiple of `CLIENT_STRIDE` on belong to the
    // client.
    if (attempts.isInDoubt && (request.forwarded || attempts.next % CLIENT_STRIDE < NODE_STRIDE)) {
      return IN_DOUBT;
    }
    if (write.isBlind && messenger.mayBeAbandoned(request)) return STALE;
    if (messenger.now() >= write.createBy || (request.forwarded && write.lateAttempts > 0)) {
      return request.createBy === undefined ? TOO_LATE : { ...TOO_LATE, isLate: true };
    }
    request.span?.note("coordinators", messenger.nameOf(creator));
    const result = yield* perform(
      creator === messenger.self ? new LocalAttempt(write, isCaughtUp) : new RemoteAttempt(write, creator),
    );
    switch (result) {
      case "try-next-creator":
        return CONTINUE;
      case "lease-expired":
        write.lateAttempts++;
        break;
      case "missing-versions":
        isCaughtUp = yield* catchUp(write);
        if (!isCaughtUp) return CONTINUE;
        break;
      default:
        return result;
    }
  }
}
