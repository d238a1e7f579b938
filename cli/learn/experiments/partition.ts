import { claim } from "../../../actors/dynamo/ring/claim.ts";
import { type Member, partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { murmur3 } from "../../../storage/util/murmur3.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { withDefault } from "../../common/flags.ts";
import { integer } from "../../common/kinds.ts";
import { counted } from "../../common/paint.ts";
import { type Column, experiment, type Step } from "../lab/experiment.ts";
import { memberOf, percent } from "../lab/members.ts";

const KEYS = Array.from({ length: 20_000 }, (_, n) => encodeUtf8(`key ${n}`));
const HASHES = 2 ** 32;
/** The picture of the ring shows a sample of the keys: one in every `KEYS_PER_SAMPLE`. */
const KEYS_PER_SAMPLE = 80;

const sortedHashes = (hash: (key: Uint8Array) => number) =>
  KEYS.map((key) => hash(key)).sort((a, b) => a - b);

/** Returns the node of each key before and after a node joins, as indexes, in the order of the hashes. */
type Placement = (nodes: number) => readonly [before: number[], after: number[]];

/** Modulo placement: a key belongs to the node whose index is the key's hash modulo the number of nodes. */
const byRemainder: Placement = (nodes) => {
  const place = (count: number) => sortedHashes(murmur3).map((hash) => hash % count);
  return [place(nodes), place(nodes + 1)];
};

/**
 * Gives each node random positions on the hash ring, called tokens. A key belongs to the node with the next
 * token after the key's hash (the paper's strategy 1).
 */
function byTokens(tokens: number, seed: number): Placement {
  return (nodes) => {
    const random = new SimulatedRandom(`tokens/${seed}`);
    const all = Array.from({ length: (nodes + 1) * tokens }, (_, n) => {
      return { at: random.integer(HASHES), node: Math.floor(n / tokens) };
    }).sort((a, b) => a.at - b.at);
    const place = (count: number) => {
      const ring = all.filter(({ node }) => node < count);
      return sortedHashes(murmur3).map((hash) => (ring.find(({ at }) => at >= hash) ?? ring[0]!).node);
    };
    return [place(nodes), place(nodes + 1)];
  };
}

/** Divides the hash space into equal partitions, and assigns them to nodes (the paper's strategy 3). */
function byPartition(partitions: number): Placement {
  return (nodes) => {
    const members = Array.from({ length: nodes + 1 }, (_, index): Member => memberOf(index));
    const old = members.slice(0, -1);
    const before = claim({ members: old, partitions, n: 1 });
    const after = claim({ members, partitions, n: 1, previous: { members: old, owners: before } });
    const place = (owners: readonly number[][]) =>
      sortedHashes((key) => partitionOf(key, partitions)).map((partition) => owners[partition]![0]!);
    return [place(before), place(after)];
  };
}

/** Draws how many of the keys each node has. */
function drawn(caption: string, nodes: number, places: readonly number[], calls: readonly string[]): Step {
  const counts = Array.from({ length: nodes }, (_, node) => places.filter((place) => place === node).length);
  return {
    caption,
    nodes: counts.map((count, node) => {
      const share = count / places.length;
      return { name: `node${node + 1}`, isUp: true, holds: [percent(share)], share };
    }),
    ring: places.filter((_, key) => key % KEYS_PER_SAMPLE === 0).map((node) => `node${node + 1}`),
    messages: [],
    calls,
  };
}

/** `table` is the size of the routing table that each node needs to find the owner of a key. */
function columnOf(title: string, nodes: number, placement: Placement, table: number): Column {
  const [before, after] = placement(nodes);
  const moved = before.filter((node, key) => node !== after[key]).length / KEYS.length;
  const max = Math.max(...Map.groupBy(before, (node) => node).values().map((keys) => keys.length));
  const load = max * nodes / KEYS.length;
  const isFair = load < 1.25;
  const isCalm = moved < 1.5 / (nodes + 1);
  const text = [
    `${percent(moved)} of the keys move.`,
    isFair
      ? "All nodes have about the same load."
      : `The busiest node has ${load.toFixed(1)} times the average load.`,
  ].join(" ");
  return {
    title,
    steps: [
      drawn(`${nodes} nodes share the keys.`, nodes, before, [
        `each node must know ${counted(table, "number")}`,
      ]),
      drawn("One more node joins.", nodes + 1, after, [`${percent(moved)} of the keys move to another node`]),
    ],
    result: { isKept: isFair && isCalm, text, choice: moved < 0.25 ? 0 : moved <= 0.75 ? 1 : 2 },
  };
}

export const partition = experiment({
  name: "partition",
  section: "Dynamo, sections 4.2 and 6.2",
  question: "Which node has which keys, and what happens when a node joins?",
  flags: {
    nodes: withDefault(integer(1, 50), 5, "Initial number of nodes"),
    tokens: withDefault(integer(1, 500), 1, "Tokens (virtual nodes) per node, in the second column"),
    partitions: withDefault(integer(64, 4_096), 256, "Number of partitions, in the third column"),
  },
  guess: {
    ask: ({ nodes }) =>
      `20,000 keys are spread over ${counted(nodes, "node")}. The hash of a key, modulo the number of ` +
      "nodes, is the number of its node. One more node joins. How many of the keys move to another " +
      "node?",
    choices: ["less than a quarter", "between a quarter and three quarters", "more than three quarters"],
    column: 0,
    byDefault: 2,
  },
  idea: "The naive way is the remainder of the key's hash. Then nearly every key moves when the number of " +
    "nodes changes. Dynamo's first strategy gives each node some random tokens on a ring of hashes. " +
    "Few keys move, but the load is unfair. Its third strategy divides the ring into equal partitions, " +
    "and the nodes share these out.",
  see: "With the remainder of the hash, nearly every key moves. With equal partitions, only the new " +
    "node's share moves.",
  files: [
    ["actors/dynamo/ring/ring.ts", "the partition of a key"],
    ["actors/dynamo/ring/claim.ts", "the owners of each partition"],
  ],
  exercise:
    "Try --tokens 100: the load becomes fair, too. But when a node joins now, the old nodes give away " +
    "parts of many ranges. Section 6.2 says what becomes slow then. Why is it fast with fixed " +
    "partitions?",
  play: ({ nodes, tokens, partitions }, seed) =>
    Promise.resolve({
      columns: [
        columnOf("hash modulo nodes", nodes, byRemainder, 1),
        columnOf("random tokens", nodes, byTokens(tokens, seed), nodes * tokens),
        columnOf("equal partitions", nodes, byPartition(partitions), partitions),
      ],
    }),
});
