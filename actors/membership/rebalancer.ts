/**
 * The rebalancer proposes the steps of a membership change, one after the other, until the change is complete.
 *
 * Each step is a new ring, on which the members vote. The next step follows from the current ring and from the reports
 * of the members (`actors/dynamo/ring/moves.ts`), so any member can propose it. The first member in the ring that is
 * believed to be alive does so. If two members both believe that they are the first, they propose the same ring, or one
 * of them loses the vote. `actors/repair/backfill.ts` copies the data.
 */

import { periodic } from "../runtime/periodic.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Ballot } from "../dynamo/ring/paxos.ts";
import { isGone, type MoveReport, nextRing } from "../dynamo/ring/moves.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { propose } from "./vote.ts";
import { type NodeActor, type NodeContext, storeOf } from "../messages/directory.ts";
import type { RebalancerProtocol } from "../messages/ring_protocol.ts";
import { ifExpected } from "../../storage/util/expected.ts";

/** Logged after each vote on a step of a membership change. The simulator reads this message to follow the change. */
export const VOTED = "voted on a membership change";

/**
 * Returns the member that proposes the next step: the first one in the ring that is alive and not declared permanently
 * lost (`gone`).
 */
function chooseDriver(ring: Ring, alive: readonly NodeId[]): NodeId | undefined {
  return ring.members.map(({ id }) => id).find((id) => alive.includes(id) && !isGone(ring, id));
}

export interface RebalancerOptions {
  readonly node: NodeId;
  readonly ring: () => Ring;
}

/** The average pause between two steps of a membership change. While there is no change, the pause is `IDLE_MS`. */
const DRIVE_MS = 500;
const IDLE_MS = 1_000;
/**
 * Above this many partitions, the pause between steps grows in proportion to the ring's size, because every member
 * processes the whole ring in each step.
 */
const DRIVE_PARTITIONS = 4_096;
/**
 * After the first `QUICK_STEPS` steps of a membership change, further steps are at least `GATHER_MS` apart while
 * partitions are still being copied, so that each step covers more partitions. A step costs every member several syncs
 * and makes clients update their routing, and copying continues between steps anyway.
 */
const QUICK_STEPS = 8;
const GATHER_MS = 5_000;
const ASK = { timeoutMs: 2_000 };

export function rebalancer(options: RebalancerOptions): NodeActor<RebalancerProtocol> {
  return {
    name: "rebalancer",
    start(context) {
      const votes: Votes = { outbid: null, lastAt: -Infinity };
      let driveMs: number | null = null;
      const work = async () => {
        const ring = options.ring();
        driveMs = ring.change && DRIVE_MS * Math.max(1, ring.partitions / DRIVE_PARTITIONS);
        await drive(context, options.node, ring, votes);
      };
      // Randomise the pause, so that two members that propose ring changes at the same time do not keep colliding.
      const pauseMs = () => driveMs === null ? IDLE_MS : driveMs * (0.5 + context.environment.random.next());
      return { drive: periodic(context, "drive", work, pauseMs, 0) };
    },
  };
}

type RebalancerContext = NodeContext<RebalancerProtocol>;

interface Votes {
  /** The ballot that beat this node's last proposal, or null. */
  outbid: Ballot | null;
  /** When the vote on this node's last proposal ended. */
  lastAt: number;
}

/** Proposes the next step of a membership change, if this node is the first live member in the ring. */
async function drive(
  context: RebalancerContext,
  node: NodeId,
  ring: Ring,
  votes: Votes,
): Promise<void> {
  if (ring.change === null) return;
  const news = await context.ref("gossiper").ask("describe", {}, ASK).catch(ifExpected([]));
  const alive = news.filter(({ liveness }) => liveness === "alive").map((member) => member.node);
  if (chooseDriver(ring, alive) !== node) return;
  const next = nextRing(ring, await askForReports(context, ring));
  if (next === null) return;
  const { clock } = context.environment;
  const isLong = ring.epoch - ring.change.since >= QUICK_STEPS;
  const isCopying = next.change?.moves.some(({ phase }) => phase === "copying");
  if (isLong && isCopying && clock.now() < votes.lastAt + GATHER_MS) return;
  const outcome = await propose(context, { ring, next, fence: false }, votes.outbid);
  votes.outbid = outcome.kind === "outbid" ? outcome.promised : null;
  votes.lastAt = clock.now();
  const left = next.change?.moves.length ?? 0;
  context.log.info(VOTED, { epoch: next.epoch, outcome: outcome.kind, left });
}

/**
 * Whether a leaving node has handed over all its data and hints, and already uses ring version `since` or a later one.
 * If `node` is null, checks this node.
 */
export async function holdsNothing(
  refs: Pick<RebalancerContext, "ref">,
  node: NodeId | null,
  since: number,
): Promise<boolean> {
  const hintStore = refs.ref(node === null ? "hint_store" : { node, actor: "hint_store" });
  const sizes = await storeOf(refs, node).ask("partitionSizes", {}, ASK).catch(ifExpected(null));
  const hints = await hintStore.ask("countHints", {}, ASK).catch(ifExpected(null));
  return sizes?.partitions.length === 0 && hints?.count === 0 && hints.epoch >= since;
}

async function askForReports(context: RebalancerContext, ring: Ring): Promise<Map<NodeId, MoveReport>> {
  const reports = new Map<NodeId, MoveReport>();
  const { since, leaving, moves } = ring.change!;
  await Promise.all(
    ring.members.filter(({ id }) => !isGone(ring, id)).map(async ({ id }) => {
      const progress = await storeOf(context, id).ask("progress", {}, ASK).catch(ifExpected(null));
      if (progress === null) return;
      const report = {
        ...progress,
        ready: new Set(progress.ready),
        incomplete: new Set(progress.incomplete),
      };
      // A member with an unaccepted loss stays, because its marker would vanish with it.
      const isLast = leaving.includes(id) && moves.length === 0 && !progress.hasLoss;
      reports.set(id, isLast ? { ...report, isEmptied: await holdsNothing(context, id, since) } : report);
    }),
  );
  return reports;
}
