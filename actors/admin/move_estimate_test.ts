import { assertEquals } from "../../storage/util/testing/assert.ts";
import { estimateMoveMs } from "./move_estimate.ts";

/** The seconds of copying, if each letter of `receivers` is a transfer of 75 MB to that node. */
function copySeconds(receivers: string, senders: number, maxBytesPerS: number | null = null): number {
  const transfers = [...receivers].map((to) => ({ to, bytes: 168e6 }));
  return (estimateMoveMs(transfers, senders, maxBytesPerS) - estimateMoveMs([], 0, null)) / 1000;
}

Deno.test("a plan assumes the measured 16.8 MB a second, or a lower limit", () => {
  assertEquals([null, 48e6, 1e6].map((limit) => copySeconds("a", 3, limit)), [10, 10, 168]);
});

Deno.test("a plan takes as long as its busiest receiver, or as its senders if they are few", () => {
  assertEquals([copySeconds("abcd", 12), copySeconds("aaab", 12), copySeconds("abcdef", 3)], [10, 30, 20]);
});
