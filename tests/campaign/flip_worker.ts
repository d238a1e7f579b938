/** A worker of the flip campaign. It flips the ranges of bits that it is sent. */

/// <reference lib="deno.worker" />

import { Bench } from "./flip_campaign.ts";

/** A range of bits in a target. */
export interface BitRange {
  /** The name of the target. */
  readonly name: string;
  /** The first bit. */
  readonly from: number;
  /** The first bit after the range. */
  readonly to: number;
}

const benches = new Map<string, Promise<Bench>>();

self.onmessage = async ({ data: { name, from, to } }: MessageEvent<BitRange>) => {
  if (!benches.has(name)) benches.set(name, Bench.prepare(name));
  const bench = await benches.get(name)!;
  self.postMessage(await bench.flip(Array.from({ length: to - from }, (_, i) => from + i)));
};
