/** The plan of a membership change (`--plan`), and the progress of the running one. */

import { ifExpected } from "../../storage/util/expected.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { incomingOf } from "../dynamo/ring/moves.ts";
import { forecast, isDone, nextStep, type ProposerView } from "../dynamo/ring/next_step.ts";
import { hasMajority, keepsMajority } from "../dynamo/ring/paxos.ts";
import {
  findWarnings,
  type MembershipChange,
  type RingWarning,
  transfersBetween,
} from "../dynamo/ring/plan.ts";
import { type Refusal, refusal } from "../dynamo/ring/refusal.ts";
import { type PartitionMove, type Ring, unstaged, withStaged } from "../dynamo/ring/ring.ts";
import type { MovesView, Preview, PreviewRequest } from "../messages/operator_protocol.ts";
import { whyNotReached } from "./address_check.ts";
import { addressesOf, currentRing, describeHarmful, findAwaited, proposerView } from "./agreement.ts";
import { describeCopies, findCautions, findRisks } from "./change_risks.ts";
import { askDiskUsage, ownFreeSpace } from "./disk_usage.ts";
import { pendingUpdates } from "./member_settings.ts";
import { allSettings, notEmpty, refuseLoss } from "./membership_commands.ts";
import { estimateMoveMs } from "./move_estimate.ts";
import { ASK, type Operator } from "./options.ts";

const ASK_SIZES = { timeoutMs: 1_000 };
const STAGED = "the node is staged: in a cluster with data, it gets its partitions from denamo rebalance";

export async function preview(self: Operator, request: PreviewRequest): Promise<Preview> {
  if (request.known !== null) return await previewAt(self, request.known, request);
  const { budget } = self.options;
  const ring = await currentRing(self);
  const view = await proposerView(self);
  const change = await changeOf(self, ring, view, request);
  if ("ok" in change) return change;
  const expected = forecast(ring, change, view);
  if (!expected.ok) return expected;
  const { before, after, cancels } = expected;
  const [sizes, disks] = await Promise.all([
    partitionSizes(self, ring),
    askDiskUsage(self, view.alive, change, request.freeBytes),
  ]);
  const transfers = transfersBetween(before, after);
  const sized = transfers.map(({ to, partition }) => ({ to, bytes: sizes.get(partition) ?? 0 }));
  const senders = unstaged(ring.members).filter(({ id }) => view.alive.has(id)).length;
  const joiner = change.kind === "join" ? after.members.find(({ id }) => id === change.member.id) : undefined;
  const warnings = new Set([
    ...cancels ? [`this cancels ${describeHarmful(self, ring)}`] : [],
    ...ring.change !== null && !cancels
      ? ["a membership change is in progress, and this plan assumes that it has finished"]
      : [],
    ...findWarnings(after).map(inWords),
    ...findCautions(change, expected, view),
    ...joiner?.isStaged ? [STAGED] : [],
    ...findRisks(ring, change, expected, view, disks),
    ...(await findObstacles(self, ring, change, view)).map((obstacle) =>
      `not possible right now: ${obstacle}`
    ),
  ]);
  return {
    ok: true,
    epoch: ring.epoch,
    members: after.members.length,
    transfers,
    bytes: sized.reduce((sum, { bytes }) => sum + bytes, 0),
    // Assume that all members have the same bandwidth limit for background work as this node.
    estimateMs: estimateMoveMs(sized, senders, budget.status().maxBytesPerS),
    ...change.kind === "rebalance" && change.updates.length > 0 && { updates: change.updates },
    ..."member" in change && isDone(ring, change, view) && { isMember: true },
    warnings: [...warnings],
  };
}

async function changeOf(
  self: Operator,
  ring: Ring,
  { alive }: ProposerView,
  request: PreviewRequest,
): Promise<MembershipChange | Refusal> {
  const { kind } = request;
  const ids = request.ids ?? [self.options.node];
  const member = request.member ?? self.options.member;
  switch (kind) {
    case "join":
      return { kind, member };
    case "replace":
      return { kind, id: ids[0]!, member, isGone: !alive.has(ids[0]!) };
    case "leave":
      return await refuseLoss(self, ids) ?? { kind, ids };
    case "force-remove":
      return { kind, ids };
    case "rebalance": {
      const settings = await allSettings(self, ring);
      return settings instanceof Map ? { kind, updates: pendingUpdates(ring.members, settings) } : settings;
    }
  }
}

/** Asks the member at the address `known` to preview a change. Refuses if this node is alone and holds data. */
async function previewAt(self: Operator, known: string, request: PreviewRequest): Promise<Preview> {
  const { member, others, isStaged } = self.options;
  const ring = await currentRing(self);
  if (ring.members.length === 1 && await self.replicaStore.ask("holdsData", {}, ASK)) {
    return refusal("has-data", notEmpty(self.options, "data", known));
  }
  const asked = {
    ...request,
    ...ownFreeSpace(self.options),
    known: null,
    member: request.member ?? withStaged(member, isStaged),
  };
  const answer = await others.ask(known, "preview", asked, ASK.timeoutMs);
  return answer.ok ? answer.reply : answer;
}

async function findObstacles(
  self: Operator,
  ring: Ring,
  change: MembershipChange,
  view: ProposerView,
): Promise<string[]> {
  const unreached = "member" in change ? await whyNotReached(self, ring, view.alive, change.member) : null;
  const obstacles = unreached === null ? [] : [unreached];
  const step = nextStep(ring, change, view);
  const next = "next" in step ? step.next : ring;
  const isAlive = (id: NodeId) => view.alive.has(id);
  if (hasMajority(ring, isAlive) && keepsMajority(ring, next, isAlive)) return obstacles;
  const away = addressesOf(self, ring, ring.members.map(({ id }) => id).filter((id) => !isAlive(id)));
  return [...obstacles, `a majority must agree, before and after the change, and ${away} cannot be reached`];
}

function inWords(warning: RingWarning): string {
  if (warning.code === "too-few-zones") {
    return `replicas will share zones: there are ${warning.zones} zones for ${warning.n} replicas`;
  }
  return describeCopies(warning.members, warning.n);
}

export async function movesView(self: Operator, ring: Ring): Promise<MovesView | null> {
  const { change } = ring;
  if (change === null) return null;
  const sizes = await partitionSizes(self, ring);
  const copying = change.moves.filter(({ phase }) => phase === "copying");
  const bytesOf = (move: PartitionMove) => incomingOf(ring, move).length * (sizes.get(move.partition) ?? 0);
  const bytesLeft = copying.reduce((sum, move) => sum + bytesOf(move), 0);
  const { since, joining, leaving, gone, moves, updates } = change;
  const emptying = leaving.filter((id) => !gone.includes(id));
  const isGone = leaving.length > 0 && emptying.length === 0;
  const settling = moves.length - copying.length;
  const hintsLeft = emptying.length === 0 ? null : await hintsAt(self, emptying);
  const away = await findAwaited(self, ring);
  const progress = { copying: copying.length, settling, bytesLeft, hintsLeft, away };
  return { since, joining, leaving, isGone, ...(updates && { updates }), ...progress };
}

async function hintsAt({ context }: Operator, nodes: readonly NodeId[]): Promise<number | null> {
  const counts = await Promise.all(nodes.map((node) => {
    const store = context.ref({ node, actor: "hint_store" });
    return store.ask("countHints", {}, ASK_SIZES).then(({ count }) => count, ifExpected(null));
  }));
  return counts.every((count) => count !== null) ? counts.reduce((sum, count) => sum + count, 0) : null;
}

/** Returns the size of each partition. If its owners report different sizes, this is the largest one. */
async function partitionSizes({ context }: Operator, ring: Ring): Promise<Map<number, number>> {
  const sizes = new Map<number, number>();
  await Promise.all(ring.members.map(async ({ id }) => {
    const store = context.ref({ node: id, actor: "replica_store" });
    const held = await store.ask("partitionSizes", {}, ASK_SIZES).catch(ifExpected(null));
    held?.partitions.forEach((partition, at) => {
      sizes.set(partition, Math.max(sizes.get(partition) ?? 0, held.bytes[at] ?? 0));
    });
  }));
  return sizes;
}
