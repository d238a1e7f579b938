/** Waits for the end of a membership change, and shows its progress. */

import type { MemberState, MovesView, NodeStatus } from "../../actors/messages/operator_protocol.ts";
import type { Refusal } from "../../actors/dynamo/ring/refusal.ts";
import { unstaged } from "../../actors/dynamo/ring/ring.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Context } from "./command.ts";
import { isRequestFailure, messageOf, type NodeClient, refusal } from "./node_client.ts";
import { brief, counted, size } from "./paint.ts";
import { Progress } from "./progress.ts";
import { printable } from "../../storage/util/printable.ts";

const POLL_MS = 300;
/**
 * The timeout of membership requests. It is long because the node may first wait for its own join attempt, for the
 * members' vote or for its departure, and because partition moves may slow it down.
 */
export const LONG_TIMEOUT = { timeoutMs: LIMITS.deadlineMs };
/** After this many requests in a row without an answer, `leave --wait` gives up. */
const MAX_FAILURES = 5;

/** A progress bar for the partition moves of a membership change. */
class MoveProgress extends Progress {
  #maxLeft = 1;

  onStatus({ moves, background }: NodeStatus): void {
    if (moves === null) return;
    const left = moves.copying + moves.settling;
    this.#maxLeft = Math.max(this.#maxLeft, left);
    const paused = background.isPaused ? ", paused at this node" : "";
    this.show(1 - left / this.#maxLeft, movesInWords(moves) + paused);
  }

  [Symbol.dispose](): void {
    this.clear();
  }
}

/**
 * Retries a request to replace or remove a lost member while other membership changes are ahead of it, and shows their
 * progress as `member` reports it. Just waiting for those changes would not work: each of them must be told, by this
 * request, to stop waiting for the lost member.
 */
export async function askUntilBegun<Outcome extends { readonly ok: true } | Refusal>(
  member: NodeClient,
  context: Context,
  ask: () => Promise<Outcome>,
): Promise<Outcome> {
  const { clock } = await context.environment();
  using progress = new MoveProgress(context.terminal);
  const shown = new Set<string>();
  while (true) {
    const outcome = await ask();
    if (outcome.ok || !outcome.awaitsTurn) return outcome;
    if (!shown.has(outcome.message)) {
      progress.clear();
      context.terminal.err(
        `${
          printable(outcome.message)
        }; your change will start afterwards if you leave this command running\n`,
      );
    }
    shown.add(outcome.message);
    progress.onStatus(await member.admin("status", {}, LONG_TIMEOUT));
    await sleep(clock, POLL_MS);
  }
}

/** Resolves when the membership change that was running at ring `epoch` has ended, and reports if it was cancelled. */
export async function untilMoved(
  client: NodeClient,
  context: Context,
  epoch: number,
): Promise<{ isCancelled: boolean }> {
  const { clock } = await context.environment();
  using progress = new MoveProgress(context.terminal);
  let node: string | null = null;
  while (true) {
    const status = await client.admin("status", {}, LONG_TIMEOUT);
    node ??= status.node;
    if (status.node !== node) {
      throw refusal(
        "unreachable",
        "another node answers at this address now; to follow the membership change, run denamo status on a member",
        false,
      );
    }
    if ((status.cancelEpoch ?? 0) > epoch) return { isCancelled: true };
    const isOver = status.moves === null ? status.epoch >= epoch : status.moves.since > epoch;
    if (isOver) return { isCancelled: false };
    progress.onStatus(status);
    // Poll less often when several members are replaced at once: each replacement has its own command polling, and
    // every status request queries all members.
    const { joining = [], leaving = [] } = status.moves ?? {};
    await sleep(clock, POLL_MS * Math.max(1, Math.min(joining.length, leaving.length)));
  }
}

/** Like {@link untilMoved}, but rejects if any of `ids` is still a member afterwards. */
export async function untilRemoved(
  client: NodeClient,
  context: Context,
  epoch: number,
  ids: readonly string[],
): Promise<void> {
  await untilMoved(client, context, epoch);
  const { members } = await client.admin("clusterState", {}, LONG_TIMEOUT);
  const stayed = members.find(({ id }) => ids.includes(id));
  if (stayed !== undefined) {
    throw refusal("failed", `the membership change was cancelled: ${brief(stayed.id)} is still a member`);
  }
}

/** Like {@link untilMoved}, but rejects if the replacement is cancelled. */
export async function untilReplaced(client: NodeClient, context: Context, epoch: number): Promise<void> {
  const { isCancelled } = await untilMoved(client, context, epoch);
  if (isCancelled) {
    throw refusal("failed", "the membership change was cancelled: the old member is still in the cluster");
  }
}

/** Like {@link untilMoved}, but rejects if the join is cancelled. */
export async function untilJoined(client: NodeClient, context: Context, epoch: number): Promise<void> {
  const { isCancelled } = await untilMoved(client, context, epoch);
  if (isCancelled) {
    throw refusal(
      "failed",
      "the membership change was cancelled: if the node is still a member, denamo rebalance gives it data",
    );
  }
}

/**
 * Like {@link untilMoved}, but rejects if the rebalance was cancelled or left out a staged member. `before` lists the
 * members at the start.
 */
export async function untilBalanced(
  client: NodeClient,
  context: Context,
  epoch: number,
  before: readonly MemberState[],
): Promise<void> {
  const { isCancelled } = await untilMoved(client, context, epoch);
  if (isCancelled) {
    throw refusal("failed", "the membership change was cancelled: run denamo rebalance again to complete it");
  }
  const { members } = await client.admin("clusterState", {}, LONG_TIMEOUT);
  const filled = new Set(unstaged(members).map(({ id }) => id));
  const { length } = before.filter(({ id, isStaged }) => isStaged && !filled.has(id));
  if (length > 0) {
    throw refusal(
      "failed",
      `the rebalance dropped ${counted(length, "staged member")} that appeared to be lost`,
    );
  }
}

/**
 * A connection to a leaving member. `member` is absent if the user named no member, in which case the node that
 * received the command leaves.
 */
interface Leaver {
  readonly client: NodeClient;
  readonly member?: MemberState;
}

/** Connects to the members before they start leaving, because a member with little data exits almost immediately. */
export async function connectToLeavers(
  asked: NodeClient,
  context: Context,
  members: readonly MemberState[],
  connections: AsyncDisposableStack,
): Promise<Leaver[]> {
  const { node } = await asked.admin("status", {}, LONG_TIMEOUT);
  const leavers: Leaver[] = [];
  for (const member of members) {
    try {
      const client = member.id === node
        ? asked
        : connections.use(await context.connect(member.address, { clusterId: asked.clusterId }));
      leavers.push({ client, member });
    } catch (error) {
      if (!isRequestFailure(error)) throw error;
      const advice = member.liveness === "alive"
        ? "run this command on a member's machine, or add --no-wait"
        : "start it, or use denamo force-remove";
      throw refusal("unreachable", `cannot connect to ${member.address} (${messageOf(error)}): ${advice}`);
    }
  }
  return leavers;
}

/** Resolves only when each member itself says that it has left, because the operator may then delete its directory. */
export async function untilLeft(
  client: NodeClient,
  context: Context,
  epoch: number,
  leavers: readonly Leaver[],
): Promise<void> {
  const { clock } = await context.environment();
  using progress = new MoveProgress(context.terminal);
  let isOver = false;
  const others = leavers.length > 1 ? "; do the same for the other leaving members" : "";
  const departed = Promise.all(leavers.map((leaver) => awaitDeparture(leaver, clock, epoch, others))).finally(
    () => isOver = true,
  );
  while (!isOver) {
    const status = await Promise.race([departed, client.admin("status", {}).catch(() => null)]);
    if (status !== null && "moves" in status) progress.onStatus(status);
    await sleep(clock, POLL_MS);
  }
  await departed;
}

/** @param others text to append to the advice in an error message */
async function awaitDeparture(
  { client, member }: Leaver,
  clock: Clock,
  epoch: number,
  others: string,
): Promise<void> {
  const name = member?.address ?? "the node";
  const request = member === undefined ? {} : { node: member.id, epoch };
  for (let failures = 0;;) {
    const outcome = await client.admin("departure", request, LONG_TIMEOUT).catch((error: Error) => error);
    if (outcome instanceof Error) {
      if (!isRequestFailure(outcome)) throw outcome;
      if (++failures >= MAX_FAILURES) {
        const advice = "keep its directory until denamo cluster-state at another member no longer lists it";
        throw refusal(
          "unreachable",
          `${name} may not have left the cluster (${messageOf(outcome)}): ${advice}${others}`,
          false,
        );
      }
      await sleep(clock, POLL_MS);
    } else if (outcome.state === "left") return;
    else if (outcome.state === "leaving") failures = 0;
    else {
      const why = "the membership change was cancelled, or another node has its address";
      throw refusal("failed", `${name} has not left: ${why}; keep its directory${others}`);
    }
  }
}

/** Describes what the members are doing: by id for a single member, and as a count (`3 members join`) for several. */
function membersInWords(ids: readonly string[], singular: string, plural: string): string[] {
  return ids.length > 1 ? [`${ids.length} members ${plural}`] : ids.map((id) => `${brief(id)} ${singular}`);
}

/** Lists the first few names, and counts the rest. */
export function truncateList(names: readonly string[]): string {
  return names.length <= 4
    ? names.join(", ")
    : `${names.slice(0, 3).join(", ")} and ${names.length - 3} others`;
}

/** Describe the progress of a membership change. */
export function movesInWords(moves: MovesView): string {
  const { joining, leaving, isGone, copying, settling, bytesLeft, hintsLeft, away, updates, queued } = moves;
  const who = [
    ...membersInWords(joining, "joins", "join"),
    ...isGone
      ? membersInWords(leaving, "is removed", "are removed")
      : membersInWords(leaving, "leaves", "leave"),
    ...joining.length + leaving.length === 0 && (copying > 0 || updates !== undefined) ? ["rebalancing"] : [],
  ];
  const left = copying + settling === 0
    ? "all data has moved"
    : `${counted(copying, "partition")} to copy, about ${size(bytesLeft)}, ${settling} being completed`;
  const hints = hintsLeft === null || hintsLeft === 0 ? "" : `, ${counted(hintsLeft, "hint")} to hand over`;
  const waiting = away.length === 0 ? "" : `, waiting for ${truncateList(away.map(brief))}`;
  const next = queued === undefined ? "" : `; waiting to join: ${truncateList(queued)}`;
  const change = who.length === 0 ? "finishing moves" : who.join(", ");
  return `${change}: ${left}${hints}${waiting}${next}`;
}
