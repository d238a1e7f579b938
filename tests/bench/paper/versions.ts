/** Dynamo, section 6.3: how many versions of a shopping cart a read sees, in a simulated cluster. */

import { DenamoError } from "../../../net/client/errors.ts";
import { nodeName, onStage, others, type Stage } from "../../scenarios/helpers/stage.ts";
import { say } from "../bench_cluster.ts";
import type { ChartPanel } from "./chart.ts";
import { type ExperimentResult, markdownTable } from "./page.ts";

const NODES = 5;
const WRITERS = 32;
const WRITERS_PER_CART = [1, 2, 8];
/** The mean pause of a writer between two changes. */
const PAUSE_MS = 200;
/** A run has eight phases of this length. With failures, every second one has a failure. */
const PHASE_MS = 4_000;
/** The names of the numbers of versions, from 0. */
const SEEN = ["none", "one", "two", "three or more"];

export async function versions(): Promise<ExperimentResult> {
  const rows: Record<string, string | number>[] = [];
  const panels: ChartPanel[] = [];
  for (const hasFailures of [false, true]) {
    const condition = hasFailures ? "with failures" : "without failures";
    const [two, more]: [number[], number[]] = [[], []];
    for (const perCart of WRITERS_PER_CART) {
      say(`writers per cart: ${perCart}, ${condition}`);
      const { counts, failed } = await countVersions(perCart, hasFailures);
      const reads = counts.reduce((sum, count) => sum + count);
      const percents = counts.map((count) => 100 * count / reads);
      two.push(Number(percents[2]!.toFixed(2)));
      more.push(Number(percents[3]!.toFixed(2)));
      const seen = Object.fromEntries(SEEN.map((name, at) => [name, `${percents[at]!.toFixed(2)} %`]));
      rows.push({ "writers per cart": `${perCart}, ${condition}`, reads, ...seen, "failed calls": failed });
    }
    panels.push({
      title: `% of the reads, ${condition}`,
      series: { "two versions": two, "three or more": more },
    });
  }
  const title = "Reads that see more than one version";
  const setup =
    `${NODES} nodes; each of ${WRITERS} writers reads its cart and writes it back about every ${PAUSE_MS} ms`;
  const xs = WRITERS_PER_CART.map((count) => `${count} ${count === 1 ? "writer" : "writers"} per cart`);
  return {
    chart: { title, source: "Simulated", setup, kind: "bars", xs, panels },
    findings: [markdownTable(rows)],
  };
}

async function countVersions(writersPerCart: number, hasFailures: boolean) {
  const counts = SEEN.map(() => 0);
  let failed = 0;
  await onStage({ nodes: NODES, node: { storage: { engine: "memory" } } }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const clients = await Promise.all(cluster.nodes.map(() => cluster.connect()));
    const carts = Array.from(
      { length: WRITERS },
      (_, writer) => `cart:${Math.floor(writer / writersPerCart)}`,
    );
    for (const cart of new Set(carts)) await clients[0]!.put(cart, "empty");
    const endAt = world.now() + 8 * PHASE_MS;
    const write = async (cart: string, writer: number) => {
      const [client, random] = [clients[writer % clients.length]!, world.random.fork(`writer ${writer}`)];
      for (let change = 0; world.now() < endAt; change++) {
        await sleep(random.between(0, 2 * PAUSE_MS));
        try {
          const { values, context } = await client.get(cart);
          counts[Math.min(values.length, SEEN.length - 1)]!++;
          await client.put(cart, `change ${change} of writer ${writer}`, { context });
        } catch (error) {
          if (!(error instanceof DenamoError)) throw error;
          failed++;
        }
      }
    };
    await Promise.all([...carts.map(write), hasFailures && causeFailures(stage)]);
  });
  return { counts, failed };
}

/** Twice, a node loses power, and later two nodes are cut off from the others. The clients reach both sides. */
async function causeFailures({ cluster, world, sleep }: Stage): Promise<void> {
  for (const node of [0, 2]) {
    cluster.kill(node, { power: true });
    await sleep(PHASE_MS);
    await cluster.start(node);
    await sleep(PHASE_MS);
    world.network.partition([node, node + 1].map(nodeName), others(NODES, node, node + 1).map(nodeName));
    await sleep(PHASE_MS);
    world.network.heal();
    await sleep(PHASE_MS);
  }
}
