/** Carries out a membership command: `actors/dynamo/ring/next_step.ts` decides each step, and the members vote. */

import { sleep } from "../../storage/env/sleep.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { finalRing, isBeingRemoved, isGone, kindOfChange } from "../dynamo/ring/moves.ts";
import {
  forecast,
  isDone,
  type MembershipCommand,
  nextStep,
  type ProposerView,
} from "../dynamo/ring/next_step.ts";
import { type Ballot, hasMajority, keepsMajority, unchanged } from "../dynamo/ring/paxos.ts";
import { transfersBetween } from "../dynamo/ring/plan.ts";
import { type Refusal, refusal } from "../dynamo/ring/refusal.ts";
import { type Ring, withStaged } from "../dynamo/ring/ring.ts";
import { propose } from "../membership/vote.ts";
import type { ChangeNotes, Confirmable } from "../messages/operator_protocol.ts";
import { type DiskUsage, findCautions, findRisks } from "./change_risks.ts";
import { askDiskUsage } from "./disk_usage.ts";
import { ASK, type Operator } from "./options.ts";

/** How long a node tries to get a membership change agreed, including retries after losing to other proposers. */
export const CHANGE_MS = 20_000;
/** How long a new membership change waits for the current one to end. After this time, the new change is refused. */
const LATER_MS = 3_000;
const REBALLOT_MS = 300;

interface AgreementOptions extends Confirmable {
  /** For a join: whether the cluster may be empty, so that one vote can complete the change. */
  readonly mayBeEmpty?: boolean;
  /** The free disk space of the joining node. */
  readonly freeBytes?: number;
}

/** A membership command that the members have agreed on, with the ring in which its change has started or completed. */
export type Agreed = { readonly ok: true; readonly ring: Ring } & ChangeNotes;

/**
 * Proposes new rings until a membership command is carried out. `commandFor` adapts the command to the current ring,
 * which may change between votes.
 */
export async function agree(
  self: Operator,
  commandFor: (ring: Ring) => MembershipCommand,
  options: AgreementOptions = {},
): Promise<Agreed | Refusal> {
  const agreement = new Agreement(self, await proposerView(self), options);
  const outcome = await agreement.reach(commandFor);
  const { cancelled, hasChangedRing } = agreement;
  const warnings = cancelled === null ? [] : [`cancelled ${cancelled}`];
  if (hasChangedRing) warnings.push(...agreement.warnings);
  if ("ok" in outcome) return { ...outcome, message: [...warnings, outcome.message].join("; ") };
  return {
    ok: true,
    ring: outcome,
    ...outcome.change !== null && { inProgress: true },
    ...warnings.length > 0 && { warnings },
  };
}

/** The state of one membership command, kept across the votes that it needs. */
class Agreement {
  /** The risks and cautions that the last check has found. */
  warnings: readonly string[] = [];
  hasChangedRing = false;
  /** Describes the change that was cancelled to make way for this command. */
  cancelled: string | null = null;
  #disks: ReadonlyMap<NodeId, DiskUsage> | null = null;

  constructor(readonly self: Operator, readonly view: ProposerView, readonly options: AgreementOptions) {}

  async reach(commandFor: (ring: Ring) => MembershipCommand): Promise<Ring | Refusal> {
    const { self, view } = this;
    const { clock, random } = self.context.environment;
    const startMs = clock.now();
    let fence = this.options.mayBeEmpty ?? false;
    let outbid: Ballot | null = null;
    let ring = await currentRing(self);
    while (clock.now() < startMs + CHANGE_MS) {
      const command = fence ? withoutStaging(commandFor(ring)) : commandFor(ring);
      const step = nextStep(ring, command, view);
      if (step.ok && step.kind === "done") return ring;
      if (!ring.members.some(({ id }) => id === self.options.node)) {
        return refusal("not-a-member", "the contacted node has left its cluster; ask a member");
      }
      const objection = this.hasChangedRing ? null : await this.#check(ring, command, fence);
      if (objection !== null) return objection;
      if (!step.ok) {
        if (step.code !== "change-under-way") return step;
        if (clock.now() >= startMs + LATER_MS) return await nameAwaited(self, ring, step);
        await sleep(clock, REBALLOT_MS + random.integer(REBALLOT_MS));
        ring = await currentRing(self);
        continue;
      }
      const next = fence ? finalRing(step.next) : step.next;
      const outcome = await propose(self.context, { ring, next, fence }, outbid);
      if (outcome.kind === "unreachable") return unreachable(self, ring, outcome.missing, fence);
      if (outcome.kind === "holds-data") fence = false;
      if (outcome.kind === "committed") this.hasChangedRing = true;
      outbid = outcome.kind === "outbid" ? outcome.promised : null;
      const chosen = outcome.kind === "committed" ? next : await this.#ringAfterFailure(ring);
      if (step.kind === "cancel" && command.kind !== "cancel" && chosen.cancelEpoch !== ring.cancelEpoch) {
        this.cancelled ??= describeHarmful(self, ring);
      }
      if (isDone(chosen, commandFor(chosen), view)) return chosen;
      ring = chosen;
    }
    return refusal("no-agreement", "the members did not agree on the membership change in time; try again");
  }

  /**
   * Returns the current ring after a failed proposal. First backs off briefly if no new ring was chosen, for example
   * because of a higher ballot or a full disk.
   */
  async #ringAfterFailure({ epoch }: Ring): Promise<Ring> {
    const { clock, random } = this.self.context.environment;
    const ring = await currentRing(this.self);
    if (ring.epoch !== epoch) return ring;
    await sleep(clock, random.integer(REBALLOT_MS));
    return await currentRing(this.self);
  }

  /** Refuses a command whose plan is outdated, or whose risks the operator has not accepted. */
  async #check(ring: Ring, command: MembershipCommand, isEmpty: boolean): Promise<Refusal | null> {
    const { self, view, options: { epoch = ring.epoch, confirmed, freeBytes } } = this;
    if (epoch !== ring.epoch) {
      const rings = `the change was planned at ring epoch ${epoch}, and the ring has epoch ${ring.epoch} now`;
      return refusal("outdated-plan", `${rings}: review the plan again`);
    }
    if (command.kind === "cancel") return null;
    const expected = forecast(ring, command, view);
    if (!expected.ok) return null;
    if (!isEmpty && transfersBetween(expected.before, expected.after).length > 0) {
      this.#disks ??= await askDiskUsage(self, view.alive, command, freeBytes);
    }
    const risks = findRisks(ring, command, expected, view, this.#disks ?? new Map());
    // Do not warn about unevenly spread votes when a node is added. Nodes join one at a time, so the votes are uneven
    // for a while whenever a cluster is set up.
    this.warnings = "member" in command ? risks : [...risks, ...findCautions(command, expected, view)];
    return confirmed || risks.length === 0 ? null : this.#askToConfirm(ring, expected.after, risks);
  }

  #askToConfirm(ring: Ring, after: Ring, risks: readonly string[]): Refusal {
    const question = refusal("unconfirmed", risks.join("; "));
    // Do not tie the operator's confirmation to this epoch, because each step of the running change raises the epoch.
    if (ring.change !== null) return question;
    const isAlive = (id: NodeId) => this.view.alive.has(id);
    if (hasMajority(ring, isAlive) && keepsMajority(ring, after, isAlive)) {
      return { ...question, epoch: ring.epoch };
    }
    // Too few members are alive to form a majority, so report that instead of asking for a confirmation.
    return unreachable(this.self, ring, ring.members.map(({ id }) => id).filter((id) => !isAlive(id)), false);
  }
}

/** Turns a staged join into an ordinary one. Used in an empty cluster, where there is no data movement to postpone. */
function withoutStaging(command: MembershipCommand): MembershipCommand {
  return command.kind === "join" ? { ...command, member: withStaged(command.member, false) } : command;
}

/** Describes the running membership change, and why a command that removes or replaces lost members cancels it. */
export function describeHarmful(self: Operator, ring: Ring): string {
  const { joining, leaving } = ring.change!;
  const kind = kindOfChange(ring);
  const members = addressesOf(self, ring, leaving.length > 0 ? leaving : joining);
  const name = kind === "rebalance" ? kind : `${kind} of ${members}`;
  return `the running change (${name}), because it relies on a lost member`;
}

export async function currentRing({ ringManager }: Operator): Promise<Ring> {
  return (await ringManager.ask("current", {}, ASK)).ring;
}

export function memberNews({ context }: Operator) {
  return context.ref("gossiper").ask("describe", {}, ASK);
}

export async function believedAlive(self: Operator): Promise<ReadonlySet<NodeId>> {
  const news = await memberNews(self);
  return new Set(news.filter(({ liveness }) => liveness === "alive").map(({ node }) => node));
}

export async function proposerView(self: Operator): Promise<ProposerView> {
  const { node, addresses } = self.options;
  return {
    alive: new Set([node, ...await believedAlive(self)]),
    addressOf: (member) => addresses.of(member),
  };
}

/**
 * Returns the members that the running change is waiting for: those that are not alive, and that it has not already
 * declared permanently lost.
 */
export async function findAwaited(self: Operator, ring: Ring): Promise<NodeId[]> {
  const alive = await believedAlive(self);
  return ring.members.map(({ id }) => id).filter((id) => !alive.has(id) && !isGone(ring, id));
}

/**
 * Adds to a refusal which down members the running change is waiting for, so that the operator is not simply told to
 * wait for a change that cannot finish by itself.
 */
async function nameAwaited(self: Operator, ring: Ring, refused: Refusal): Promise<Refusal> {
  const awaited = addressesOf(self, ring, await findAwaited(self, ring));
  if (awaited === "") return refused;
  const advice = "start, replace or force-remove each member that is down";
  return { ...refused, message: `${refused.message}. That change waits for ${awaited}: ${advice}` };
}

function unreachable(self: Operator, ring: Ring, missing: readonly NodeId[], fence: boolean): Refusal {
  if (!fence && hasMajority(ring, (id) => !missing.includes(id))) {
    const lost = addressesOf(self, ring, missing.filter((id) => !isBeingRemoved(ring, id)));
    const advice = lost === ""
      ? "let the change finish"
      : `first start ${lost}, or use denamo replace or denamo force-remove`;
    const problem =
      `a majority must agree, before and after the change, but afterwards too few members could vote`;
    return refusal("unreachable", `${problem}: ${advice}`);
  }
  const who = fence
    ? "while the cluster is empty, all members must agree to a join"
    : "a majority must agree, before and after the change";
  const why =
    "down, or without a vote on membership changes because their disks may have lost an earlier vote: " +
    "see denamo restore-votes --help; " +
    "if members are gone for good, see denamo recover --help";
  return refusal(
    "unreachable",
    `${who}; these members did not vote: ${addressesOf(self, ring, missing)} (${why})`,
  );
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
