/**
 * Summarizes the measurements of large clusters. There is a table row for each number of nodes and each rate of
 * loss. Curves and a check of the limits follow.
 */

import { type Paint, table } from "../../../cli/common/paint.ts";
import { gossipBytes } from "../../../actors/dynamo/gossip/gossip_codec.ts";
import { MAX_RUMOURS } from "../../../actors/dynamo/gossip/rumour.ts";
import { FANOUT } from "../../../net/test_cluster/instruments/gossip_cluster.ts";
import type { ClusterEvents, ScaleResult, Spread } from "./scale_measure.ts";
import type { Chart, Curve } from "./scale_plot.ts";

/** The limits that must be kept. */
export const SCALE_LIMITS = {
  /**
   * The most rounds until all nodes have a new ring. It applies to 99 of 100 seeds, without loss, up
   * to `nodes` nodes.
   */
  rounds: 12,
  nodes: 100,
  /** The most false suspicions per node and hour if messages are lost. Without loss there must be none. */
  falsePerNodeHour: 0.1,
  /** How much the bytes per round may grow, as a factor. */
  bytesGrowth: 1.05,
};

/**
 * The most bytes that a node sends in a round: {@link FANOUT} messages and as many answers. Each has rumours about
 * all members, or as many as fit.
 */
export function expectedBytes(nodes: number): number {
  return 2 * Math.min(FANOUT, nodes - 1) * gossipBytes(Math.min(nodes, MAX_RUMOURS));
}

/**
 * The smallest of some numbers that is at least as large as the share `q` (0 to 1) of them; NaN if there are none.
 */
export function quantile(numbers: readonly number[], q: number): number {
  return numbers.toSorted((a, b) => a - b)[Math.max(0, Math.ceil(q * numbers.length) - 1)] ?? NaN;
}

const STEPS_PER_ROUND = 10;

/** All measurements of clusters with one number of nodes and one rate of loss. */
export class Findings {
  readonly #everywhere: number[] = [];
  readonly #lessons: number[] = [];
  /** How many nodes received a new ring in each tenth of a round, over all seeds. */
  readonly #had: number[] = [];
  readonly #lives: ClusterEvents[] = [];

  /** @param nodes the number of nodes @param loss the share of messages that are lost */
  constructor(readonly nodes: number, readonly loss: number) {}

  /** Add a measurement. */
  add(outcome: ScaleResult): void {
    if ("spread" in outcome) this.#addSpread(outcome.spread);
    else this.#lives.push(outcome.life);
  }

  #addSpread({ rounds, lessons }: Spread): void {
    this.#everywhere.push(rounds.at(-1)!);
    this.#lessons.push(lessons);
    for (const round of rounds) {
      const step = Math.ceil(round * STEPS_PER_ROUND);
      if (Number.isFinite(step)) this.#had[step] = (this.#had[step] ?? 0) + 1;
    }
  }

  /** How many rounds it took at most until all nodes had a new ring, for the share `q` of the seeds. */
  rounds(q: number): number {
    return quantile(this.#everywhere, q);
  }

  /** How many milliseconds it took at most until all nodes suspected a dead one, for the share `q` of the lives. */
  suspectedMs(q: number): number {
    return quantile(this.#lives.map(({ suspectedMs }) => suspectedMs.all), q);
  }

  /** How many bytes a node sent per round, on average. */
  get bytes(): number {
    return mean(this.#lives.map(({ bytesPerRound: { early, late } }) => (early + late) / 2));
  }

  /** How many false suspicions there were per node and hour. */
  get falsePerNodeHour(): number {
    return this.#falseSuspicions / sum(this.#lives.map(({ nodeHours }) => nodeHours));
  }

  get #falseSuspicions(): number {
    return sum(this.#lives.map(({ falseSuspicions }) => falseSuspicions));
  }

  /** The share of nodes that had a new ring, in percent, by the number of rounds since the change. */
  curve(): [round: number, percent: number][] {
    const all = this.nodes * this.#everywhere.length;
    let had = 0;
    return Array.from(this.#had, (count, step) => [step / STEPS_PER_ROUND, 100 * (had += count ?? 0) / all]);
  }

  /** The table row about changes of the ring. */
  spreadRow(): string[] {
    return [
      ...this.#names(),
      String(this.#everywhere.length),
      ...[0.5, 0.99, 1].map((q) => this.rounds(q).toFixed(1)),
      mean(this.#lessons).toFixed(2),
    ];
  }

  /** The table row about failure detection. */
  lifeRow(): string[] {
    const lives = this.#lives;
    const seconds = (numbers: readonly number[], q: number) => (quantile(numbers, q) / 1_000).toFixed(1);
    const firsts = lives.map(({ suspectedMs }) => suspectedMs.first);
    const refuted = lives.map(({ refuted }) => refuted.ms);
    return [
      ...this.#names(),
      String(lives.length),
      Math.round(this.bytes).toLocaleString("en"),
      Math.max(...lives.map(({ busiestBytes }) => busiestBytes)).toLocaleString("en"),
      sum(lives.map(({ nodeHours }) => nodeHours)).toFixed(1),
      String(this.#falseSuspicions),
      seconds(firsts, 0.5),
      ...[0.5, 0.99].map((q) => (this.suspectedMs(q) / 1_000).toFixed(1)),
      ...[0.5, 0.99].map((q) => seconds(refuted, q)),
    ];
  }

  #names(): string[] {
    return [String(this.nodes), `${+(100 * this.loss).toFixed(3)} %`];
  }

  /** Describe the limits that are not kept, for people. */
  problems(): string[] {
    const { rounds, nodes, falsePerNodeHour, bytesGrowth } = SCALE_LIMITS;
    const where = `${this.nodes} nodes, ${this.#names()[1]} loss`;
    const problems: string[] = [];
    const slow = this.nodes <= nodes && this.loss === 0 && this.rounds(0.99) > rounds;
    if (slow || this.rounds(1) === Infinity) {
      problems.push(`${where}: a ring takes ${this.rounds(0.99).toFixed(1)} rounds, more than ${rounds}`);
    }
    if (this.#lives.length === 0) return problems;
    if (this.bytes > bytesGrowth * expectedBytes(this.nodes)) {
      problems.push(
        `${where}: a round costs ${Math.round(this.bytes)} bytes, more than ${expectedBytes(this.nodes)}`,
      );
    }
    const [early, late] = [
      mean(this.#lives.map(({ bytesPerRound }) => bytesPerRound.early)),
      mean(this.#lives.map(({ bytesPerRound }) => bytesPerRound.late)),
    ];
    if (late > bytesGrowth * early) {
      problems.push(`${where}: a round's bytes grew from ${Math.round(early)} to ${Math.round(late)}`);
    }
    if (this.falsePerNodeHour > (this.loss === 0 ? 0 : falsePerNodeHour)) {
      problems.push(`${where}: ${this.#falseSuspicions} false suspicions`);
    }
    if (this.suspectedMs(1) === Infinity) problems.push(`${where}: who died was not suspected by all`);
    if (this.#lives.some(({ refuted }) => refuted.ms === Infinity)) {
      problems.push(`${where}: a false suspicion was not refuted`);
    }
    return problems;
  }
}

/** Show all results in two tables. */
export function tablesOf(findings: readonly Findings[], paint: Paint): string {
  const names = [">nodes", ">loss"];
  const ring = [...names, ">seeds", ">rounds p50", ">p99", ">max", ">rings sent/node"];
  const life = [
    ...[...names, ">lives", ">bytes/node/round", ">busiest", ">node-hours", ">false suspicions"],
    ...[">first suspects s", ">all p50", ">p99", ">refuted s p50", ">p99"],
  ];
  return [
    paint.bold("A change of the ring, made at one node, until every node has it\n"),
    table(paint, ring, findings.map((one) => one.spreadRow())),
    paint.bold(
      "\nA node dies: until it is suspected; one is suspected falsely: until nobody does any more\n",
    ),
    table(paint, life, findings.map((one) => one.lifeRow())),
  ].join("");
}

/** Show all results as curves. */
export function chartsOf(findings: readonly Findings[]): Chart[] {
  const sizes = [...new Set(findings.map(({ nodes }) => nodes))].sort((a, b) => a - b);
  const losses = [...new Set(findings.map(({ loss }) => loss))].sort((a, b) => a - b);
  const spreads = findings.filter(({ loss }) => loss === losses[0]).toSorted((a, b) => a.nodes - b.nodes)
    .map((one): Curve => ({ name: `${one.nodes} nodes`, points: one.curve() }));
  const maxRounds = Math.ceil(
    Math.max(1, ...spreads.flatMap(({ points }) => points.map(([round]) => round))),
  );
  const bySize = (value: (one: Findings) => number) =>
    losses.map((loss): Curve => ({
      name: `${+(100 * loss).toFixed(3)} % loss`,
      points: findings.filter((one) => one.loss === loss && Number.isFinite(value(one)))
        .map((one) => [one.nodes, value(one)] as const).sort(([a], [b]) => a - b),
    }));
  const overSizes = (title: string, unit: string, curves: Curve[]): Chart => {
    const maxY = niceAbove(Math.max(1, ...curves.flatMap(({ points }) => points.map(([, y]) => y))));
    const marks: Chart["marks"] = [sizes, [0, maxY / 2, maxY]];
    return { title, axes: ["nodes", unit], logarithmic: true, maxY, marks, curves };
  };
  return [
    {
      title: `Who has a new ring, ${spreads.length > 0 ? `at ${+(100 * losses[0]!).toFixed(3)} % loss` : ""}`,
      axes: ["rounds", "% have it"],
      logarithmic: false,
      maxY: 100,
      marks: [Array.from({ length: maxRounds + 1 }, (_, round) => round), [0, 50, 100]],
      curves: spreads,
    },
    overSizes("Seconds until all suspect who died (p50)", "s", bySize((one) => one.suspectedMs(0.5) / 1_000)),
    overSizes("Bytes a node sends per round", "bytes", bySize((one) => one.bytes)),
  ];
}

/** The next number in the series 1, 2, 5, 10, 20, … */
function niceAbove(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 5, 10].map((factor) => factor * power).find((nice) => nice >= value)!;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

function mean(numbers: readonly number[]): number {
  return sum(numbers) / numbers.length;
}
