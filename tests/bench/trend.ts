/**
 * Decides whether a figure levels off during a long run.
 *
 * Memory, disk and compaction debt rise and fall like the teeth of a saw, so two single samples say nothing. And all
 * of them grow at first. So the first third of the run is ignored, and the means of the other two are compared. They
 * may differ a little, because a third does not hold a whole number of teeth. That error is below a quarter of a
 * tooth's height if a third holds at least one tooth. A figure that rises steadily gains a whole "height" per third.
 */

/** The mean may always grow by this share from one third to the next. A slower leak needs a longer run. */
const TOLERATED_SHARE = 0.05;
/** Each third needs this many samples. */
const MIN_SAMPLES = 5;

/** The course of a figure. The numbers have the unit of its samples. */
export interface Trend {
  readonly verdict: "levels off" | "grows" | "too few samples";
  /** The mean of the middle third. */
  readonly middle: number;
  /** The mean of the last third. */
  readonly last: number;
  /** The figure grows if `last` exceeds `middle` by more than this. */
  readonly tolerated: number;
}

/** Judges samples that were taken at equal intervals. @throws {RangeError} if a sample is not a finite number */
export function judgeTrend(samples: readonly number[]): Trend {
  if (!samples.every(Number.isFinite)) throw new RangeError("a sample is not a finite number");
  const size = Math.floor(samples.length / 3);
  if (size < MIN_SAMPLES) return { verdict: "too few samples", middle: NaN, last: NaN, tolerated: NaN };
  const thirds = [samples.slice(-2 * size, -size), samples.slice(-size)];
  const [middle, last] = thirds.map((third) => third.reduce((sum, one) => sum + one) / size) as [
    number,
    number,
  ];
  const height = Math.max(...thirds.map((third) => Math.max(...third) - Math.min(...third)));
  const tolerated = Math.max(TOLERATED_SHARE * middle, height / 4);
  return { verdict: last - middle > tolerated ? "grows" : "levels off", middle, last, tolerated };
}
