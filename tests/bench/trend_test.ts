/** Tests the verdict of `deno task bench steady`. */

import { assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { judgeTrend } from "./trend.ts";

function verdict(figure: (at: number) => number, count = 600): string {
  return judgeTrend(Array.from({ length: count }, (_, at) => figure(at))).verdict;
}

Deno.test("trend: a figure levels off if it stays, falls, or rises only at first", () => {
  assertEquals(verdict(() => 0), "levels off");
  assertEquals(verdict((at) => 1_000 - at), "levels off");
  assertEquals(verdict((at) => Math.min(at, 200)), "levels off");
  assertEquals(verdict((at) => 1 - Math.exp(-at / 60)), "levels off");
});

Deno.test("trend: teeth of equal height level off, whatever their width and phase", () => {
  for (let width = 10; width <= 200; width += 10) {
    for (let phase = 0; phase < width; phase += 7) {
      assertEquals(verdict((at) => (at + phase) % width), "levels off", `width ${width}, phase ${phase}`);
    }
  }
});

Deno.test("trend: one late spike is no growth", () => {
  assertEquals(verdict((at) => at > 590 ? 100 : 0), "levels off");
});

Deno.test("trend: a figure grows if it keeps rising: straight, ever slower, under teeth, or only late", () => {
  assertEquals(verdict((at) => at), "grows");
  assertEquals(verdict((at) => Math.sqrt(at)), "grows");
  assertEquals(verdict((at) => at + 10 * (at % 50)), "grows");
  assertEquals(verdict((at) => at < 500 ? 100 : 200), "grows");
});

Deno.test("trend: a leak counts from 5 percent per third of the run", () => {
  assertEquals(verdict((at) => 3_500 + at), "grows");
  assertEquals(verdict((at) => 3_900 + at), "levels off");
});

Deno.test("trend: too few samples get no verdict, and a missing sample is an error", () => {
  assertEquals([0, 14, 15].map((count) => verdict(() => 1, count)), [
    "too few samples",
    "too few samples",
    "levels off",
  ]);
  assertThrows(() => verdict((at) => at === 500 ? NaN : 1), RangeError);
});
