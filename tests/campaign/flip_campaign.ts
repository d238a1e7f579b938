/**
 * Flips the bits of a file, one at a time, and opens the store after each flip. The store must notice every flip,
 * and must never show anything that was not written.
 */

import { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import type { FlipTarget } from "./flip_target.ts";
import { target } from "./flip_targets.ts";
import { judgeFlip, type Notice } from "./flip_verdict.ts";

/** The results of some flips in one target. */
export interface FlipTotals {
  /** Number of flips. */
  flips: number;
  /** Number of flips that were noticed in each way. */
  readonly notices: Partial<Record<Notice, number>>;
  /** Bytes in which a flip was not noticed. */
  readonly unnoticed: number[];
  /** The mistakes, each with the bit that was flipped before it. */
  readonly wrong: { readonly bit: number; readonly what: string }[];
}

/** Most wrong results to keep. */
const KEPT = 20;

/** The results before the first flip. */
export function noFlips(): FlipTotals {
  return { flips: 0, notices: {}, unnoticed: [], wrong: [] };
}

/** Add the results of some flips to a sum. */
export function addFlips(sum: FlipTotals, { flips, notices, unnoticed, wrong }: FlipTotals): void {
  sum.flips += flips;
  for (const [notice, count] of Object.entries(notices) as [Notice, number][]) {
    sum.notices[notice] = (sum.notices[notice] ?? 0) + count;
  }
  for (const byte of unnoticed) if (!sum.unnoticed.includes(byte)) sum.unnoticed.push(byte);
  sum.wrong.push(...wrong.slice(0, Math.max(0, KEPT - sum.wrong.length)));
}

/** A target in which bits are flipped. It is created only once. */
export class Bench {
  /** The target. */
  readonly target: FlipTarget;
  readonly #healthyId: string | null;

  private constructor(target: FlipTarget, healthyId: string | null) {
    this.target = target;
    this.#healthyId = healthyId;
  }

  /** Create a target, and check that its store is in order before the first flip. */
  static async prepare(name: string): Promise<Bench> {
    return await Bench.of(await target(name));
  }

  /** As {@link Bench.prepare}, for a target that exists already. */
  static async of(target: FlipTarget): Promise<Bench> {
    const seen = await target.inspect(target.files, target.truth);
    const isWell = seen.refusal === null &&
      seen.damageAtOpen.length + seen.damage.length + seen.warnings === 0;
    if (!isWell) throw new Error(`${target.name} is not well to begin with: ${Deno.inspect(seen)}`);
    for (const [name, written] of target.truth.written) {
      const [shown, expected] = [seen.values.get(name), written.at(-1)!];
      if (Deno.inspect(shown) !== Deno.inspect(expected)) {
        throw new Error(`${target.name} shows a wrong ${name}`);
      }
    }
    return new Bench(target, seen.id);
  }

  /** Number of bits in the file. */
  get bits(): number {
    return 8 * this.target.files.get(this.target.path)!.length;
  }

  /** Flip some bits, one after the other. */
  async flip(bits: Iterable<number>): Promise<FlipTotals> {
    const totals = noFlips();
    for (const bit of bits) {
      const { notice, wrong } = await judgeFlip(this.target, this.#healthyId, bit);
      const isNew = notice === "unnoticed" && !totals.unnoticed.includes(bit >> 3);
      addFlips(totals, {
        flips: 1,
        notices: { [notice]: 1 },
        unnoticed: isNew ? [bit >> 3] : [],
        wrong: wrong === null ? [] : [{ bit, what: wrong }],
      });
    }
    return totals;
  }

  /** Draw some bits. The seed decides which. Half of them are near the beginning or the end of the file. */
  sample(count: number, seed: number): number[] {
    const random = new SimulatedRandom(`flip/${this.target.name}/${seed}`);
    const edge = Math.min(this.bits, 8 * 128);
    return Array.from({ length: count }, (_, i) => {
      if (i % 4 === 0) return random.integer(edge);
      return i % 4 === 1 ? this.bits - 1 - random.integer(edge) : random.integer(this.bits);
    });
  }
}

/** Bytes as ranges, for people: `12, 40 to 47`. */
export function rangesOf(bytes: readonly number[]): string {
  const ranges: [number, number][] = [];
  for (const byte of bytes.toSorted((a, b) => a - b)) {
    const last = ranges.at(-1);
    if (last && byte <= last[1] + 1) last[1] = byte;
    else ranges.push([byte, byte]);
  }
  return ranges.map(([from, to]) => from === to ? `${from}` : `${from} to ${to}`).join(", ");
}
