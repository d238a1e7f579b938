/**
 * Lets members that were restored from a backup vote again.
 *
 * A restored member may have forgotten a vote that it gave after the backup, so it does not vote any more. If most
 * members were restored, no membership change can get a majority. Restored members may vote again if all members answer
 * and have the same ring. Then the next Paxos round learns of every earlier vote that any member remembers. But a node
 * that joined after the backups were made may remember other votes, and the restored members do not know that node.
 * Only an administrator can know that no such node is running, so voting resumes only on an administrator's command.
 *
 * The command is refused if a majority of the members can still vote. That majority can change the membership, so the
 * administrator should replace the restored members instead (`denamo replace`).
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import { hasMajority } from "../dynamo/ring/paxos.ts";
import { ringDigest } from "../dynamo/ring/ring_codec.ts";
import { addressesOf, currentRing } from "./agreement.ts";
import { refusal } from "../dynamo/ring/refusal.ts";
import type { Operator } from "./options.ts";
import type { VotesOutcome } from "../messages/operator_protocol.ts";
import { ifExpected } from "../../storage/util/expected.ts";

const ASK = { timeoutMs: 2_000 };

export async function restoreVotes(self: Operator): Promise<VotesOutcome> {
  const ring = await currentRing(self);
  const digest = ringDigest(ring);
  const managerOf = (node: NodeId) => self.context.ref({ node, actor: "ring_manager" });
  const voters = await Promise.all(ring.members.map(async ({ id }) => (
    { id, answer: await managerOf(id).ask("voter", {}, ASK).catch(ifExpected(null)) }
  )));
  const silent = voters.filter(({ answer }) => answer === null).map(({ id }) => id);
  if (silent.length > 0) {
    const who = addressesOf(self, ring, silent);
    const why =
      "all members must answer, because each may know of an unfinished membership change; these do not answer";
    return refusal("unreachable", `${why}: ${who} (if they are gone for good, see denamo status)`);
  }
  if (voters.some(({ answer }) => answer!.epoch !== digest.epoch || answer!.checksum !== digest.checksum)) {
    return refusal("busy", "the members do not all know the latest membership change yet; try again");
  }
  const without = voters.filter(({ answer }) => !answer!.votes).map(({ id }) => id);
  if (without.length === 0) return { ok: true, restored: 0 };
  if (hasMajority(ring, (id) => !without.includes(id))) {
    const who = addressesOf(self, ring, without);
    const message =
      `a majority can vote without ${who}, and may have made membership changes that ${who} does not know`;
    return refusal("majority-votes", `${message}: use denamo replace`);
  }
  const restore = (id: NodeId) =>
    managerOf(id).ask("restoreVote", digest, ASK).catch(ifExpected({ ok: false }));
  const answers = await Promise.all(without.map(restore));
  return answers.every(({ ok }) => ok) ? { ok: true, restored: without.length } : refusal(
    "busy",
    "not every member could record on disk that it may vote on membership changes again; try again",
  );
}
