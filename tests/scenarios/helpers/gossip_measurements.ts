/**
 * Two measurements of gossip in large clusters, each determined by a seed. `spread` measures how fast a new ring
 * reaches all nodes, and `live` observes a cluster in which one node dies and another is wrongly suspected.
 */

import {
  GossipCluster,
  type GossipClusterOptions,
  INTERVAL_MS,
} from "../../../net/test_cluster/instruments/gossip_cluster.ts";

/** How fast a new ring reached all nodes. */
export interface Spread {
  /**
   * For each node, how many rounds (intervals) it took until the node had the ring, in ascending order. Infinity if
   * the node did not get it in time.
   */
  readonly rounds: readonly number[];
}

/**
 * Long enough for every node to have sent a message, and for rounds of different nodes to begin at different times.
 */
const SETTLE_MS = 2 * INTERVAL_MS;
const MAX_SPREAD_MS = 100 * INTERVAL_MS;

/** Change the ring at one node of a healthy cluster, and measure how it spreads. */
export function spread(options: GossipClusterOptions): Spread {
  const cluster = new GossipCluster(options);
  cluster.run(SETTLE_MS + cluster.random.between(0, INTERVAL_MS));
  const changedMs = cluster.now;
  cluster.changeRing(cluster.random.integer(options.nodes));
  cluster.until(() => !cluster.learned(2).includes(null), MAX_SPREAD_MS);
  const rounds = cluster.learned(2).map((ms) => ms === null ? Infinity : (ms - changedMs) / INTERVAL_MS);
  return { rounds: rounds.sort((a, b) => a - b) };
}

/**
 * The events in a cluster while it was watched. One node dies at the beginning, and another one is wrongly
 * suspected at the end.
 */
export interface ClusterEvents {
  /** How long the cluster was watched, in hours, multiplied by the number of nodes that were alive. */
  readonly nodeHours: number;
  /** How often the detector of a node suspected another node that was alive. */
  readonly falseSuspicions: number;
  /** How often a node believed a rumour with such a false suspicion. */
  readonly falseBelieved: number;
  /** The time until the first node suspected the dead one, and until all did. Infinity if it took too long. */
  readonly suspectedMs: { readonly first: number; readonly all: number };
  /** The time until no node suspected the wrongly suspected one any more, and how many nodes had suspected it. */
  readonly refuted: { readonly ms: number; readonly doubters: number };
  /** How many bytes a node sent per round on average, before the death of the node and after it. */
  readonly bytesPerRound: { readonly early: number; readonly late: number };
}

/** Durations in milliseconds: two periods of watching, and two time limits. */
export const LIFE = { warmUpMs: 20_000, watchMs: 30_000, maxSuspectMs: 180_000, maxRefuteMs: 60_000 };

/** Watch a cluster for a while. */
export function live(options: GossipClusterOptions, times: typeof LIFE = LIFE): ClusterEvents {
  const cluster = new GossipCluster(options);
  const others = options.nodes - 1;
  cluster.run(times.warmUpMs / 2);
  const early = bytesPerRound(cluster, options.nodes, times.warmUpMs / 2);
  const [dead, diedMs, before] = [
    cluster.random.integer(options.nodes),
    cluster.now,
    cluster.opinions.length,
  ];
  cluster.stop(dead);
  const late = bytesPerRound(cluster, others, times.watchMs);
  const news = cluster.opinions.slice(before);
  const wrong = news.filter(({ of, liveness }) => of !== dead && liveness === "suspect");
  cluster.until(() => cluster.doubters(dead).size === others, times.maxSuspectMs);
  const since = doubtedSince(cluster, dead).map((ms) => ms - diedMs);
  return {
    nodeHours: others * times.watchMs / 3_600_000,
    falseSuspicions: wrong.filter(({ isOwn }) => isOwn).length,
    falseBelieved: wrong.filter(({ isOwn }) => !isOwn).length,
    suspectedMs: {
      first: Math.min(...since),
      all: since.length < others ? Infinity : Math.max(...since),
    },
    bytesPerRound: { early, late },
    refuted: refute(cluster, (dead + 1) % options.nodes, (dead + 2) % options.nodes, times.maxRefuteMs),
  };
}

/** Let time pass. Returns how many bytes each of these nodes sent per round on average. */
function bytesPerRound(cluster: GossipCluster, nodes: number, ms: number): number {
  const { bytes } = cluster;
  cluster.run(ms);
  return (cluster.bytes - bytes) / nodes / (ms / INTERVAL_MS);
}

/** For each node that suspects a member: since when it has done so. */
function doubtedSince(cluster: GossipCluster, of: number): number[] {
  const since = new Map<number, number>();
  for (const { by, of: about, liveness, atMs } of cluster.opinions) {
    if (about !== of) continue;
    if (liveness === "alive") since.delete(by);
    else if (!since.has(by)) since.set(by, atMs);
  }
  return [...since.values()];
}

/** Let one node wrongly suspect another. Measure how long it takes until no node does, and how many nodes did. */
function refute(cluster: GossipCluster, by: number, of: number, maxMs: number): ClusterEvents["refuted"] {
  const beganMs = cluster.now;
  const before = cluster.opinions.length;
  cluster.misjudge(by, of);
  const isOver = cluster.until(() => cluster.doubters(of).size === 0, maxMs);
  const doubts = cluster.opinions.slice(before).filter((opinion) => opinion.of === of);
  const doubters = new Set(doubts.filter(({ liveness }) => liveness !== "alive").map(({ by }) => by)).size;
  return { ms: isOver ? doubts.at(-1)!.atMs - beganMs : Infinity, doubters };
}
