import { assertEquals } from "../../storage/util/testing/assert.ts";
import { lacksRoomForHints } from "./health_inputs.ts";

const MIB = 2 ** 20;
const GIB = 2 ** 30;

Deno.test("an owner stops keeping hints below 20% of a small disk, and below 6.7 GiB of a large one", () => {
  const limits = [[1, 0.2], [10, 2], [30, 6], [40, 20 / 3], [4_000, 20 / 3]] as const;
  for (const [totalGiB, limitGiB] of limits) {
    const lacksRoom = (freeBytes: number) => lacksRoomForHints({ freeBytes, totalBytes: totalGiB * GIB });
    const freeBytes = [0, limitGiB * GIB - MIB, limitGiB * GIB + MIB, totalGiB * GIB];
    assertEquals(freeBytes.map(lacksRoom), [true, true, false, false], `a disk of ${totalGiB} GiB`);
  }
});

Deno.test("an owner keeps hints if the free space of its disk is unknown", () => {
  assertEquals(lacksRoomForHints(null), false);
});
