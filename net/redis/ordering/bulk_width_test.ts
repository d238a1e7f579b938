import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { BulkWidth } from "./bulk_width.ts";

Deno.test("bulk width: quick writes widen a load up to a limit, and one slow write narrows it again", () => {
  const width = new BulkWidth();
  const factorAfter = (count: number, tookMs: number) => {
    for (let n = 0; n < count; n++) width.onAnswer(tookMs);
    return width.factor;
  };
  assertEquals([factorAfter(63, 60), factorAfter(1, 60), factorAfter(10_000, 1)], [1, 2, 8]);
  assertEquals([factorAfter(1, 61), factorAfter(63, 1), factorAfter(1_000, 61)], [1, 1, 1]);
});
