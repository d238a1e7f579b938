/**
 * Random numbers with Zipf's distribution: a few are drawn very often, and most of them seldom, as with the keys of a
 * real application.
 *
 * The number k, from 1 to n, has a probability proportional to k ** -0.99, as in YCSB. A table of the sums of all
 * probabilities would be slow to extend while keys are added. So this is the method of W. Hörmann and G. Derflinger,
 * "Rejection-inversion to generate variates from monotone discrete distributions" (1996). It draws a point below the
 * curve x ** -0.99 by inverting its integral, and rounds x to an integer k. It rejects a few points, so that each k
 * gets its exact probability.
 */

const EXPONENT = 0.99;

function height(x: number): number {
  return x ** -EXPONENT;
}

/** The integral of {@link height} from 1 to `x`. */
function area(x: number): number {
  return (x ** (1 - EXPONENT) - 1) / (1 - EXPONENT);
}

function inverse(area: number): number {
  return (1 + area * (1 - EXPONENT)) ** (1 / (1 - EXPONENT));
}

/** Draw an integer from 0 to `count` - 1. The number 0 is the most frequent one. `random` returns numbers in [0, 1). */
export function zipf(count: number, random: () => number): number {
  const [min, max] = [area(1.5) - 1, area(count + 0.5)];
  while (true) {
    const point = max + random() * (min - max);
    const k = Math.min(count, Math.max(1, Math.round(inverse(point))));
    if (point >= area(k + 0.5) - height(k)) return k - 1;
  }
}
