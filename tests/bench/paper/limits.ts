/** Measures the ring and gossip alone, because a thousand whole nodes do not fit into one process. */

import { cpuUsage } from "node:process";
import { claim } from "../../../actors/dynamo/ring/claim.ts";
import { createRing, withOrdinal } from "../../../actors/dynamo/ring/ring.ts";
import { encodeRing } from "../../../actors/dynamo/ring/ring_codec.ts";
import { following, id, member } from "../../../actors/dynamo/ring/testing/rings.ts";
import { GossipCluster, INTERVAL_MS } from "../../../net/test_cluster/instruments/gossip_cluster.ts";
import { spread } from "../../scenarios/helpers/gossip_measurements.ts";
import { say } from "../bench_cluster.ts";
import { ringBalance } from "./balance.ts";
import { type ExperimentResult, formatFigure, markdownTable } from "./page.ts";
import { mapValues } from "./recording.ts";

const SIZES = [10, 30, 100, 300, 1_000];
/** The sizes that the tables show. */
const TABLE_SIZES = [30, 100, 1_000];
const PARTITIONS = [256, 1_024, 4_096];
const N = 3;

export function limits(): ExperimentResult {
  const rings = SIZES.flatMap((nodes) => PARTITIONS.map((partitions) => measureJoin(nodes, partitions)));
  const groups = Object.fromEntries(
    Map.groupBy(rings, ({ partitions }) => `${formatFigure(partitions)} partitions`),
  );
  const curves = (figure: "leaderBalance" | "planMs") =>
    mapValues(groups, (all) => all.map((figures) => figures[figure]));
  const rows = rings.filter(({ nodes }) => TABLE_SIZES.includes(nodes)).map((ring) => ({
    nodes: ring.nodes,
    partitions: ring.partitions,
    "copies per node": N * ring.partitions / ring.nodes,
    "balance of copies": ring.copyBalance.toFixed(2),
    "of leaders": ring.leaderBalance.toFixed(2),
    "ring, KiB": ring.sizeBytes / 1024,
    "plan of a join, ms": ring.planMs,
  }));
  return {
    chart: {
      title: "More partitions: better balance, slower plans",
      source: "Simulated",
      setup: "the ring alone, with equal members in one zone; the CPU time is real",
      kind: "nodes",
      xs: SIZES,
      panels: [
        { title: "balance of leaders", series: curves("leaderBalance") },
        { title: "CPU time to plan one join, ms", isLogarithmic: true, series: curves("planMs") },
      ],
    },
    findings: [markdownTable(rows), markdownTable(TABLE_SIZES.map(measureGossip))],
  };
}

/** Plans the join of the last of `nodes` members. */
function measureJoin(nodes: number, partitions: number) {
  say(`a ring of ${nodes} members and ${partitions} partitions`);
  const members = Array.from({ length: nodes - 1 }, (_, at) => withOrdinal(member(at + 1), at));
  const first = createRing({ clusterId: id(0), cluster: "paper", n: N, partitions, member: member(1) });
  const before = { ...first, members, owners: claim({ members, partitions, n: N }) };
  const usage = cpuUsage();
  const ring = following(before, { kind: "join", member: member(nodes) });
  const { user, system } = cpuUsage(usage);
  return {
    nodes,
    partitions,
    planMs: (user + system) / 1000,
    sizeBytes: encodeRing(ring).length,
    ...ringBalance(ring),
  };
}

/** Measures gossip alone, for one seed. */
function measureGossip(nodes: number) {
  say(`${nodes} nodes gossip`);
  const options = { nodes, seed: 1, loss: 0 };
  const cluster = new GossipCluster(options);
  cluster.run(1_000); // warm-up
  const before = cluster.bytes;
  cluster.run(1_000);
  return {
    nodes,
    "gossip that a node sends, KiB/s": (cluster.bytes - before) / nodes / 1024,
    "until all nodes know a new ring, s": spread(options).rounds.at(-1)! * INTERVAL_MS / 1000,
  };
}
