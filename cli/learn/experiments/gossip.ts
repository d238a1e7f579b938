import { Membership } from "../../../actors/dynamo/gossip/membership.ts";
import { withDefault } from "../../common/flags.ts";
import { integer } from "../../common/kinds.ts";
import { GossipCluster } from "../../../net/test_cluster/instruments/gossip_cluster.ts";
import { type Column, experiment, type Step } from "../lab/experiment.ts";
import { replaceMethod, restoreMethods } from "../../../net/test_cluster/instruments/methods.ts";

const VICTIM = 7;
const IN_A_ROW = 25;
/** The cluster runs this long before the node dies, so that all nodes know each other. */
const START_MS = 20_000;
/** The times at which the cluster is drawn, in seconds after the node has died. */
const AT_S = [0, 5, 5.25, 5.5, 5.75, 6, 7, 10];

/** Makes nodes ignore second-hand gossip. They keep only a message's first rumour, which is about its sender. */
function ignoreHearsay(): void {
  replaceMethod(
    Membership.prototype,
    "onGossip",
    (original) =>
      function (this: Membership, from, gossip, nowMs) {
        return original.call(this, from, { ...gossip, rumours: gossip.rumours.slice(0, 1) }, nowMs);
      },
  );
}

function columnOf(title: string, nodes: number, seed: number, substitute?: () => void): Column {
  substitute?.();
  const cluster = new GossipCluster({ nodes, seed, loss: 0 });
  cluster.run(START_MS);
  cluster.stop(VICTIM);
  const diedMs = cluster.now;
  const { messages, answers } = cluster;
  const steps = AT_S.map((seconds): Step => {
    cluster.run(diedMs + seconds * 1_000 - cluster.now);
    const known = cluster.doubters(VICTIM);
    const marks = Array.from(
      { length: nodes },
      (_, node) => node === VICTIM ? "✕" : known.has(node) ? "●" : "○",
    );
    const rows = Array.from(
      { length: Math.ceil(nodes / IN_A_ROW) },
      (_, row) => marks.slice(row * IN_A_ROW, (row + 1) * IN_A_ROW),
    );
    return {
      caption: seconds === 0
        ? `node${VICTIM + 1} of ${nodes} has just died.`
        : `${seconds} seconds after its death.`,
      nodes: rows.map((row) => ({ name: "", isUp: true, holds: [row.join("")] })),
      messages: [],
      calls: [`${known.size} of ${nodes - 1} nodes have noticed (●)`],
    };
  });
  const seconds = AT_S.at(-1)!;
  const perSecond = (count: number) => (count / seconds / (nodes - 1)).toFixed(1);
  const answered = cluster.answers - answers;
  const sent = cluster.messages - messages - answered;
  const known = cluster.doubters(VICTIM).size;
  const noticed = new Map<number, number>();
  for (const { by, of, atMs } of cluster.opinions) {
    if (of === VICTIM && atMs > diedMs && !noticed.has(by)) noticed.set(by, atMs - diedMs);
  }
  const lastS = Math.max(...noticed.values()) / 1_000;
  const isKnown = known === nodes - 1;
  const spreadS = isKnown ? lastS - Math.min(...noticed.values()) / 1_000 : Infinity;
  const text =
    (isKnown
      ? `After ${lastS.toFixed(1)} seconds, all nodes have noticed. `
      : `After ${seconds} seconds, ${nodes - 1 - known} nodes have not noticed. `) +
    `Each node sends ${perSecond(sent)} messages per second, and answers ${perSecond(answered)}.`;
  restoreMethods();
  return { title, steps, result: { isKept: isKnown, text, choice: spreadS < 2 ? 0 : spreadS <= 15 ? 1 : 2 } };
}

export const gossip = experiment({
  name: "gossip",
  section: "Dynamo, section 4.8",
  question: "A node dies. How soon do all the others know it, if each of them sends only a few messages?",
  flags: { nodes: withDefault(integer(10, 100), 60, "Number of nodes") },
  guess: {
    ask: ({ nodes }) =>
      `Twice a second, each of ${nodes} nodes tells two random members what it has heard of the others. ` +
      "One node dies. After some seconds, the first node notices that. How much later does the last one " +
      "know it?",
    choices: ["less than 2 seconds", "2 to 15 seconds", "more than 15 seconds"],
    column: 1,
    byDefault: 0,
  },
  idea: "Each node sends a message to two random members, twice a second, and they answer. A large " +
    "cluster needs no more messages per node than a small one. But if a node believes only what it " +
    "hears from a member itself, it takes long to notice a death. If nodes also pass on what they " +
    "have heard, all of them know it soon.",
  see: "With gossip, all nodes notice the death within a second of each other. Without it, most of them " +
    "have not noticed after ten seconds.",
  files: [
    ["actors/dynamo/gossip/membership.ts", "what a node believes about the others"],
    ["actors/dynamo/gossip/failure_detector.ts", "how long a node may be silent"],
  ],
  exercise:
    "Try --nodes 10 and --nodes 100. How does the time until all nodes know it grow, and how do the " +
    "messages?",
  play: ({ nodes }, seed) =>
    Promise.resolve({
      columns: [
        columnOf("only what nodes say of themselves", nodes, seed, ignoreHearsay),
        columnOf("gossip", nodes, seed),
      ],
    }),
});
