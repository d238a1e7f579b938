import { assertEquals } from "../../storage/util/testing/assert.ts";
import { hasLevelledOff } from "./warm_up.ts";

Deno.test("bench: a warm-up ends only after many calls, when the rate has stopped rising", () => {
  const cases: [thousands: number[], isLevel: boolean][] = [
    [[90, 90, 90, 90, 90], false],
    [[24, 24, 24, 24, 24, 24], false],
    [[25, 25, 25, 25, 25, 25], true],
    [[30, 40, 50, 60, 70, 10], false],
    [[10, 50, 50, 51, 90, 52], true],
  ];
  for (const [thousands, isLevel] of cases) {
    assertEquals(hasLevelledOff(thousands.map((count) => 1000 * count)), isLevel, `${thousands}`);
  }
});
