/**
 * Collects the gossip measurements of large clusters (`gossip_measurements.ts`), and checks them against
 * `SCALE_LIMITS`.
 */

import { gossipBytes } from "../../../actors/dynamo/gossip/gossip_codec.ts";
import { MAX_RUMOURS } from "../../../actors/dynamo/gossip/rumour.ts";
import { FANOUT } from "../../../net/test_cluster/instruments/gossip_cluster.ts";
import type { ClusterEvents, Spread } from "./gossip_measurements.ts";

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

/** All measurements of clusters with one number of nodes and one rate of loss. */
export class Findings {
  readonly #everywhere: number[] = [];
  readonly #lives: ClusterEvents[] = [];

  /** @param nodes the number of nodes @param loss the share of messages that are lost */
  constructor(readonly nodes: number, readonly loss: number) {}

  addSpread({ rounds }: Spread): void {
    this.#everywhere.push(rounds.at(-1)!);
  }

  addLife(life: ClusterEvents): void {
    this.#lives.push(life);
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

  /** Describe the limits that are not kept, for people. */
  problems(): string[] {
    const { rounds, nodes, falsePerNodeHour, bytesGrowth } = SCALE_LIMITS;
    const where = `${this.nodes} nodes, ${100 * this.loss} % loss`;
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

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

function mean(numbers: readonly number[]): number {
  return sum(numbers) / numbers.length;
}
