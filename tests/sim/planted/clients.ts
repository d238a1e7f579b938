/**
 * Planted bugs in how the client reports a write that got no response.
 *
 * @module
 */

import * as failure from "../../../actors/dynamo/quorum/failure.ts";
import * as givingUp from "../../../net/client/giving_up.ts";
import { substitute, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Bug } from "./bug.ts";
import { fault, inRounds, type WrittenPlan } from "./script.ts";
import { ListeningEnd } from "../../../net/wire/frames/sent_at.ts";

/** Plants a bug: a node treats every request as if it had just been sent. */
export function ignoreAgeOfRequests(): void {
  substituteMethod(ListeningEnd.prototype, "sentAt", () => (_stamp, nowMs) => nowMs);
}

/** All nodes receive a write, but are paused before their slow disks have synced it, so the client gets no response. */
const UNANSWERED: WrittenPlan = {
  clients: inRounds({ rounds: 1, everyMs: 0 }, [["put", 1_000]], [["put", 1_000]]),
  faults: [0, 1, 2].flatMap((
    node,
  ) => [fault("slow-disk", node, 900, 200, 400), fault("pause", node, 1_050, 3_000)]),
};

/**
 * Node 0 is killed while writes are in flight. Their clients retry at the other nodes, which reject the retries as
 * overloaded, because each node admits only one call at a time.
 */
const REFUSED_LATER: WrittenPlan = {
  limits: { admittedCalls: 1 },
  clients: Array.from({ length: 36 }, () => inRounds({ rounds: 1, everyMs: 0 }, [["put", 1_000]])).flat(),
  faults: [
    ...[0, 1, 2].map((node) => fault("slow-disk", node, 900, 1_500, 2_500)),
    fault("kill", 0, 1_050, 1_500),
  ],
};

/** Bugs in what a client tells its caller after a write got no response, and in how long it waits. */
export const CLIENT_BUGS: readonly Bug[] = [
  {
    name: "a client reports an unanswered write as certainly failed",
    breaks: "the write may still happen, though the client was told that it did not",
    plan: UNANSWERED,
    plant: () => substitute(givingUp, () => ({ isDefinite: () => true })),
  },
  {
    name: "a write ends as `overloaded` although an earlier attempt is in doubt",
    breaks: "the caller believes that nothing was written",
    plan: REFUSED_LATER,
    plant: () => substitute(failure, () => ({ reportedCode: (code) => code })),
  },
  {
    name: "a client gives up only ten seconds after the deadline",
    breaks: "the caller waits in vain",
    plan: UNANSWERED,
    plant: () =>
      substitute(givingUp, (original) => ({
        isOverdue: (deadline, isSent, now) => original.isOverdue(deadline + 10_000, isSent, now),
      })),
  },
];
