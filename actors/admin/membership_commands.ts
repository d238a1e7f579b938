/**
 * Leaving, removing a lost member, rebalancing, cancelling a change, and previews of all changes. Joining and replacing
 * start at the new node: see `join.ts`. `actors/membership/rebalancer.ts` completes every change that has begun.
 */

import { sleep } from "../../storage/env/sleep.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { type Ballot, unchanged } from "../dynamo/ring/paxos.ts";
import { cancelChange, giveUp, incomingOf, isGone } from "../dynamo/ring/moves.ts";
import { type MembershipChange, plan, refuseAfterwards, type RingWarning } from "../dynamo/ring/plan.ts";
import { AWAITS_TURN, type Refusal } from "../dynamo/ring/refusal.ts";
import { applyUpdates, type Member, type Motion, type Ring } from "../dynamo/ring/ring.ts";
import { propose } from "../membership/vote.ts";
import { pendingUpdates } from "./member_settings.ts";
import { ASK, type Operator, type OperatorOptions } from "./options.ts";
import type {
  ChangeOutcome,
  MemberSettings,
  MovesView,
  Planned,
  Preview,
  PreviewRequest,
} from "../messages/operator_protocol.ts";
import { whyNotReached } from "./address_check.ts";
import { ifExpected } from "../../storage/util/expected.ts";

/** How long a node tries to get a membership change agreed, including retries after losing to other proposers. */
export const CHANGE_MS = 20_000;
/** How long a new membership change waits for the current one to end. After this time, the new change is refused. */
const LATER_MS = 3_000;
const REBALLOT_MS = 300;
const IN_FLIGHT = "change-under-way";
/** The estimated time for the votes on all steps of a membership change. Copying the data takes extra time. */
const VOTES_MS = 3_000;
const ASK_SIZES = { timeoutMs: 1_000 };
const SETTINGS = { timeoutMs: 1_000 };

export const EMPTY_ONLY = "a node must be empty to become a member";

/**
 * Returns the error message for a node that cannot join the cluster at `known`, because it holds `what`. Each side may
 * have the only copy of some keys, so the advice copies them before it gives up a directory.
 */
export function notEmpty(
  { member: { address }, directory, current }: OperatorOptions,
  what: string,
  known: string,
): string {
  const problem = `${address} holds ${what} in ${directory}, which the cluster at ${known} may lack; ` +
    `${EMPTY_ONLY}. Keep that directory`;
  if (current().ring.removed.length > 0) {
    return `${problem}: it is what is left of a larger cluster. If the other cluster was bootstrapped by mistake, ` +
      "save its keys with denamo export. Then stop all its nodes, and start them with new directories and " +
      `--seeds ${address}`;
  }
  return `${problem}. To bring its keys into that cluster, start this node without seeds on another port, and use ` +
    `denamo export and denamo import. Only then start it with a new directory and --seeds ${known}`;
}

export function refusal(code: Refusal["code"], message: string): Refusal {
  return { ok: false, code, message };
}

export async function currentRing({ ringManager }: Operator): Promise<Ring> {
  return (await ringManager.ask("current", {}, ASK)).ring;
}

export function memberNews({ context }: Operator) {
  return context.ref("gossiper").ask("describe", {}, ASK);
}

/** The next step of a change: propose a new ring, refuse the change, or try again later (`change-under-way`). */
type Wish = { readonly next: Ring; readonly fence: boolean } | Refusal;

/** Proposes new rings to the members until the current ring satisfies `isDone`. `wish` makes each proposal. */
export async function agree(
  self: Operator,
  isDone: (ring: Ring) => boolean,
  wish: (ring: Ring) => Wish,
  onHoldsData: () => void = () => {},
): Promise<{ readonly ok: true; readonly ring: Ring } | Refusal> {
  const { context } = self;
  const { clock, random } = context.environment;
  const until = clock.now() + CHANGE_MS;
  let outbid: Ballot | null = null;
  const laterUntil = clock.now() + LATER_MS;
  while (clock.now() < until) {
    const ring = await currentRing(self);
    if (isDone(ring)) return { ok: true, ring };
    // A node that has left the cluster cannot propose a new ring.
    if (!ring.members.some(({ id }) => id === self.options.node)) {
      return refusal("not-a-member", "the contacted node has left its cluster; ask a member");
    }
    const wished = wish(ring);
    if ("ok" in wished) {
      if (wished.code !== IN_FLIGHT) return wished;
      if (clock.now() >= laterUntil) return await nameAwaited(self, ring, wished);
      await sleep(clock, REBALLOT_MS + random.integer(REBALLOT_MS));
      continue;
    }
    const outcome = await propose(context, { ring, ...wished }, outbid);
    if (outcome.kind === "unreachable") return unreachable(self, ring, outcome.missing, wished.fence);
    if (outcome.kind === "holds-data") onHoldsData();
    if (outcome.kind === "committed" && isDone(wished.next)) return { ok: true, ring: wished.next };
    outbid = outcome.kind === "outbid" ? outcome.promised : null;
    // If the ring is still the same, the proposal has failed, for example because another proposer has a higher ballot,
    // or because a disk is full. Wait a moment before the next one.
    if ((await currentRing(self)).epoch === ring.epoch) {
      await sleep(clock, random.integer(REBALLOT_MS));
    }
  }
  return refusal("no-agreement", "the members did not agree on a new ring in time; try again");
}

/** The members that do not answer, and that the change under way has not given up. */
async function findAwaited(self: Operator, ring: Ring): Promise<NodeId[]> {
  const alive = await believedAlive(self);
  return ring.members.map(({ id }) => id).filter((id) => !alive.has(id) && !isGone(ring, id));
}

/** Extends a refusal, so that nobody is only told to wait for a change that cannot end by itself. */
async function nameAwaited(self: Operator, ring: Ring, refused: Refusal): Promise<Refusal> {
  const awaited = addressesOf(self, ring, await findAwaited(self, ring));
  if (awaited === "") return refused;
  const advice = "start, replace or force-remove each member that is down";
  return refusal(refused.code, `${refused.message}. That change waits for ${awaited}: ${advice}`);
}

/** Wraps `wish`, the function that plans the next ring, so that it refuses a plan made for another ring epoch. */
export function asPlanned({ epoch }: Planned, wish: (ring: Ring) => Wish): (ring: Ring) => Wish {
  return (ring) => {
    if (epoch === undefined || epoch === ring.epoch) return wish(ring);
    const rings = `the change was planned at ring epoch ${epoch}, and the ring has epoch ${ring.epoch} now`;
    return refusal("outdated-plan", `${rings}: review the plan again`);
  };
}

function unreachable(self: Operator, ring: Ring, missing: readonly NodeId[], fence: boolean): Refusal {
  const who = fence
    ? "while the cluster is empty, all members must agree to a join"
    : "a majority must agree, before and after the change";
  const why =
    "down, or without a vote, because an earlier one may be lost: see denamo restore-votes --help; " +
    "if members are gone for good, see denamo recover --help";
  return refusal("unreachable", `${who}; these do not: ${addressesOf(self, ring, missing)} (${why})`);
}

/** Ends an unfinished Paxos vote on the next ring, which can block client writes, by proposing an unchanged ring. */
export async function inquire(self: Operator): Promise<void> {
  const { context } = self;
  const { clock, random } = context.environment;
  const until = clock.now() + CHANGE_MS;
  let outbid: Ballot | null = null;
  while (clock.now() < until) {
    const ring = await currentRing(self);
    const outcome = await propose(context, { ring, next: unchanged(ring), fence: false }, outbid);
    if (outcome.kind !== "outbid") return;
    outbid = outcome.promised;
    await sleep(clock, random.integer(REBALLOT_MS));
  }
}

export function addressesOf({ options }: Operator, { members }: Ring, ids: readonly NodeId[]): string {
  const named = options.addresses.located(members.filter(({ id }) => ids.includes(id)));
  return named.map(({ address }) => address).join(", ");
}

function outcomeOf(agreed: { readonly ok: true; readonly ring: Ring } | Refusal): ChangeOutcome {
  if (!agreed.ok) return agreed;
  const { epoch, change } = agreed.ring;
  return { ok: true, epoch, partitions: change?.motions.length ?? 0 };
}

export async function leave(self: Operator, planned: Planned): Promise<ChangeOutcome> {
  const { node } = self.options;
  const isDone = ({ removed, change }: Ring) => removed.includes(node) || change?.leaving === node;
  const wish = asPlanned(planned, (ring) => wishFor(self, ring, { kind: "leave", id: node }));
  return outcomeOf(await agree(self, isDone, wish));
}

/** Removes a member that will not come back. A membership change under way no longer waits for this member. */
export async function forceRemove(self: Operator, id: NodeId, alive: boolean, planned: Planned) {
  if (id === self.options.node) {
    return refusal("self-removal", "a node cannot remove itself: use denamo leave, or ask another member");
  }
  if (!alive && !await isAway(self, id)) {
    const message =
      "that member seems to be alive: use denamo leave; if it has just stopped, try again in a few seconds; " +
      "--alive removes it anyway";
    return refusal("alive", message);
  }
  const isDone = ({ removed, change }: Ring) =>
    removed.includes(id) || change?.leaving === id && change.gone.includes(id);
  const wish = asPlanned(planned, (ring) => {
    const undone = ring.change?.joining === id ? cancelChange(ring) : null;
    return undone?.ok
      ? { next: undone.next, fence: false }
      : wishFor(self, ring, { kind: "force-remove", id });
  });
  return outcomeOf(await agree(self, isDone, wish));
}

export function ownSettings(
  { member: { zone, weight }, quorum: { r, w }, respCluster }: OperatorOptions,
): MemberSettings {
  return { zone, weight, r, w, respCluster };
}

/** Returns the settings of this node, and of those `others` that answer in time. */
export async function askSettings(
  { context, options }: Operator,
  others: readonly NodeId[],
  limit: { readonly timeoutMs: number },
): Promise<Map<NodeId, MemberSettings>> {
  const all = new Map([[options.node, ownSettings(options)]]);
  await Promise.all(
    others.filter((node) => node !== options.node).map(async (node) => {
      const operator = context.ref({ node, actor: "operator" });
      const settings = await operator.ask("settings", {}, limit).catch(ifExpected(null));
      if (settings !== null) all.set(node, settings);
    }),
  );
  return all;
}

/** Returns the settings of all members. Refuses if a member does not answer, because its zone would be a guess. */
async function allSettings(self: Operator, ring: Ring): Promise<Map<NodeId, MemberSettings> | Refusal> {
  const ids = ring.members.map(({ id }) => id);
  const settings = await askSettings(self, ids, SETTINGS);
  const silent = addressesOf(self, ring, ids.filter((id) => !settings.has(id)));
  if (silent === "") return settings;
  return refusal(
    "unreachable",
    `all members must report their zone and weight; these do not answer: ${silent}`,
  );
}

/**
 * Gives all members the zones and weights of their settings, in one change. A change for each member would move more
 * data, and could fill a disk: the first member of a second zone gets a copy of every partition.
 */
export async function rebalance(self: Operator, planned: Planned): Promise<ChangeOutcome> {
  const settings = await allSettings(self, await currentRing(self));
  if (!(settings instanceof Map)) return settings;
  const changeOf = (members: Ring["members"]) =>
    ({ kind: "rebalance", updates: pendingUpdates(members, settings) }) as const;
  const isDone = (ring: Ring) => {
    const change = changeOf(applyUpdates(ring.members, ring.change?.updates));
    if (change.updates.length > 0) return false;
    if (ring.change !== null) return isRebalancing(ring.change);
    const again = plan(ring, change);
    return again.ok && again.moves.length === 0;
  };
  const wish = asPlanned(planned, (ring) => wishFor(self, ring, changeOf(ring.members)));
  return outcomeOf(await agree(self, isDone, wish));
}

/** Whether a change is a rebalancing. The rest of a cancelled change looks similar, but copies nothing. */
function isRebalancing({ joining, leaving, updates, motions }: NonNullable<Ring["change"]>): boolean {
  if (joining !== null || leaving !== null) return false;
  return updates !== undefined || motions.some(({ phase }) => phase === "copying");
}

export async function cancel(self: Operator): Promise<ChangeOutcome> {
  const begun = (await currentRing(self)).change;
  if (begun === null) return refusal("no-change", "no membership change is in progress");
  // A cancelled change moves no more partitions. It only waits until all owners know the newest ring.
  const isCancelled = ({ joining, leaving, motions }: typeof begun) =>
    joining === null && leaving === null && motions.every(({ phase }) => phase === "settling");
  const isDone = ({ change }: Ring) => change?.since !== begun.since || isCancelled(change);
  const agreed = await agree(self, isDone, (ring) => {
    const cancelled = cancelChange(ring);
    return cancelled.ok ? { next: cancelled.next, fence: false } : cancelled;
  });
  return outcomeOf(agreed);
}

/** Whether a change removes a member that cannot hand over its data. */
function removesLost(
  change: MembershipChange,
): change is MembershipChange & { kind: "force-remove" | "replace" } {
  return change.kind === "force-remove" || change.kind === "replace" && change.isGone === true;
}

/**
 * Plans the next ring for a membership change. In a cluster without data (`isEmpty`), this ring ends the change.
 *
 * Changes run one at a time, and each waits for all members. So a change that removes a lost member first makes the
 * change under way give up that member. Otherwise the two would wait for each other.
 */
export function wishFor({ options }: Operator, ring: Ring, change: MembershipChange, isEmpty = false): Wish {
  const addressOf = (member: Member) => options.addresses.of(member);
  const planned = plan(ring, change, addressOf);
  if (planned.ok) return { next: isEmpty ? planned.next : planned.begun, fence: isEmpty };
  if (planned.code !== IN_FLIGHT || !removesLost(change)) return planned;
  // Giving up a member can lose the writes that only it has, so a mistaken replacement must not do that.
  const mistake = change.kind === "replace" ? refuseAfterwards(ring, change, addressOf) : null;
  if (mistake !== null) return mistake;
  const next = giveUp(ring, change.id);
  if (next !== null) return { next, fence: false };
  return refusal(
    IN_FLIGHT,
    `${AWAITS_TURN}; repeat this command when that change has finished, or now with --wait`,
  );
}

export async function isAway(self: Operator, id: NodeId): Promise<boolean> {
  return !(await believedAlive(self)).has(id);
}

export async function believedAlive(self: Operator): Promise<ReadonlySet<NodeId>> {
  const news = await memberNews(self);
  return new Set(news.filter(({ liveness }) => liveness === "alive").map(({ node }) => node));
}

export async function preview(self: Operator, request: PreviewRequest): Promise<Preview> {
  const { node, member: own, addresses, budget } = self.options;
  const { kind, known } = request;
  if (known !== null) return await previewAt(self, known, request);
  const id = request.id ?? node;
  const member = request.member ?? own;
  const ring = await currentRing(self);
  const settings = kind === "rebalance" ? await allSettings(self, ring) : new Map<NodeId, MemberSettings>();
  if (!(settings instanceof Map)) return settings;
  const updates = pendingUpdates(ring.members, settings);
  const change: MembershipChange = kind === "join"
    ? { kind, member }
    : kind === "rebalance"
    ? { kind, updates }
    : kind === "replace"
    ? { kind, id, member, isGone: await isAway(self, id) }
    : { kind, id };
  const planned = plan(ring, change, (member) => addresses.of(member));
  if (!planned.ok && planned.code === IN_FLIGHT && removesLost(change)) {
    const message =
      `another membership change is in progress, so nothing can be planned now: ${change.kind} lets that ` +
      "change continue without the member";
    return refusal(IN_FLIGHT, message);
  }
  if (!planned.ok) return planned;
  const sizes = await partitionSizes(self, ring);
  const bytes = planned.moves.reduce((sum, { partition }) => sum + (sizes.get(partition) ?? 0), 0);
  // For the time estimate, assume that all members have the same bandwidth limit for copying as this node.
  const { bytesPerS } = budget.status();
  const receivers = new Set(planned.moves.map(({ to }) => to)).size;
  const why = "member" in change ? await whyNotReached(self, ring, await believedAlive(self), member) : null;
  const obstacles = [
    ...why === null ? [] : [`impossible now: ${why}`],
    ...await whyImpossibleNow(self, ring, planned.next),
  ];
  return {
    ok: true,
    epoch: ring.epoch,
    members: planned.next.members.length,
    moves: planned.moves,
    bytes,
    estimateMs: VOTES_MS + Math.ceil(1000 * bytes / Math.max(1, bytesPerS) / Math.max(1, receivers)),
    ...(updates.length > 0 && { updates }),
    violations: [...planned.violations.map(inWords), ...obstacles],
  };
}

/** Asks the member at the address `known` to preview a change. Refuses if this node is alone and holds data. */
async function previewAt(self: Operator, known: string, request: PreviewRequest): Promise<Preview> {
  const { member, others } = self.options;
  const ring = await currentRing(self);
  if (ring.members.length === 1 && await self.replicaStore.ask("holdsData", {}, ASK)) {
    return refusal("has-data", notEmpty(self.options, "data", known));
  }
  const asked = { ...request, known: null, member: request.member ?? member };
  const answer = await others.ask(known, "preview", asked, ASK.timeoutMs);
  return answer.ok ? answer.reply : answer;
}

async function whyImpossibleNow(self: Operator, ring: Ring, next: Ring): Promise<string[]> {
  const alive = await believedAlive(self);
  const away = ring.members.map(({ id }) => id).filter((id) => id !== self.options.node && !alive.has(id));
  const isMajorityThere = ({ members }: Ring) =>
    members.filter(({ id }) => !away.includes(id)).length > members.length / 2;
  if (isMajorityThere(ring) && isMajorityThere(next)) return [];
  const who = addressesOf(self, ring, away);
  return [`impossible now: a majority must agree, before and after the change, and ${who} cannot be reached`];
}

function inWords(violation: RingWarning): string {
  if (violation.code === "too-few-zones") {
    return `replicas will share zones: there are ${violation.zones} zones for ${violation.n} replicas`;
  }
  const copies = violation.members === 1 ? "1 copy" : `${violation.members} copies`;
  return `only ${copies} of each key will be kept instead of ${violation.n}`;
}

export async function movesView(self: Operator, ring: Ring): Promise<MovesView | null> {
  const { change } = ring;
  if (change === null) return null;
  const sizes = await partitionSizes(self, ring);
  const copying = change.motions.filter(({ phase }) => phase === "copying");
  const bytesOf = (motion: Motion) => incomingOf(ring, motion).length * (sizes.get(motion.partition) ?? 0);
  const bytesLeft = copying.reduce((sum, motion) => sum + bytesOf(motion), 0);
  const { since, joining, leaving, gone, motions, updates } = change;
  const isGone = leaving !== null && gone.includes(leaving);
  const settling = motions.length - copying.length;
  const hintsLeft = leaving === null || isGone ? null : await hintsAt(self, leaving);
  const away = await findAwaited(self, ring);
  const progress = { copying: copying.length, settling, bytesLeft, hintsLeft, away };
  return { since, joining, leaving, isGone, ...(updates && { updates }), ...progress };
}

async function hintsAt({ context }: Operator, node: NodeId): Promise<number | null> {
  const store = context.ref({ node, actor: "hint_store" });
  return await store.ask("countHints", {}, ASK_SIZES).then(({ count }) => count, ifExpected(null));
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
