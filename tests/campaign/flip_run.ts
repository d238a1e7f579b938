/** Flips the bits of several targets on all cores. */

import { addFlips, Bench, type FlipTotals, noFlips } from "./flip_campaign.ts";
import type { BitRange } from "./flip_worker.ts";

/** Bits that a worker flips before it reports. */
const STRETCH_BITS = 1_024;

/** Options of {@link flipAll}. */
export interface FlipOptions {
  /** Names of the targets. */
  readonly names: readonly string[];
  /** Most bits to flip in each target, in ranges that are spread evenly. Default: all. */
  readonly bits?: number;
  /** Number of workers. */
  readonly workers: number;
  /** Called with the share that is done, from 0 to 1, and the number of flips. */
  readonly onProgress?: (share: number, flips: number) => void;
}

/** Flip the bits. Returns the results by target. */
export async function flipAll(
  { names, bits = Infinity, workers, onProgress = () => {} }: FlipOptions,
): Promise<
  Map<string, FlipTotals>
> {
  const totals = new Map(names.map((name) => [name, noFlips()]));
  const ranges: BitRange[] = [];
  for (const name of names) ranges.push(...rangesOf(name, (await Bench.prepare(name)).bits, bits));
  let [next, done, flips] = [0, 0, 0];
  await Promise.all(Array.from({ length: Math.min(workers, ranges.length) }, async () => {
    const worker = new Worker(new URL("./flip_worker.ts", import.meta.url), { type: "module" });
    try {
      for (let range = ranges[next++]; range; range = ranges[next++]) {
        const some = await work(worker, range);
        addFlips(totals.get(range.name)!, some);
        flips += some.flips;
        onProgress(++done / ranges.length, flips);
      }
    } finally {
      worker.terminate();
    }
  }));
  return totals;
}

/** Ranges with about `wanted` bits together, spread evenly over a file of `all` bits. */
function rangesOf(name: string, all: number, wanted: number): BitRange[] {
  const total = Math.ceil(all / STRETCH_BITS);
  const count = Math.min(total, Math.max(1, Math.floor(wanted / STRETCH_BITS)));
  return Array.from({ length: count }, (_, i) => {
    const from = Math.floor(i * total / count) * STRETCH_BITS;
    return { name, from, to: Math.min(all, from + Math.min(wanted, STRETCH_BITS)) };
  });
}

function work(worker: Worker, range: BitRange): Promise<FlipTotals> {
  const { promise, resolve, reject } = Promise.withResolvers<FlipTotals>();
  worker.onmessage = ({ data }: MessageEvent<FlipTotals>) => resolve(data);
  worker.onerror = (event) => {
    event.preventDefault();
    reject(new Error(`${JSON.stringify(range)}: ${event.message}`));
  };
  worker.postMessage(range);
  return promise;
}
