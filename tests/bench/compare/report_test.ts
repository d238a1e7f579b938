import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { compareTurns } from "./report.ts";

const costsOf = (figures: readonly number[]) => figures.map((cpuMs) => ({ cpuMs, elapsedMs: 2 * cpuMs }));
const linesOf = (...given: Parameters<typeof compareTurns>) =>
  compareTurns(...given).map((row) => Object.values(row).join("|"));

Deno.test("bench compare finds a small gain although the machine's speed drifts and one turn stalls", () => {
  const drifting = Array.from({ length: 12 }, (_, round) => 10 + 5 * round);
  const gaining = drifting.map((cost) => 0.97 * cost).with(0, 500);
  assertEquals(
    linesOf([{ name: "old", costs: costsOf(drifting) }, { name: "new", costs: costsOf(gaining) }]),
    [
      "old|40|1|1 to 1|80|1",
      "new|43.7|0.97|0.97 to 0.97|87.3|0.97",
    ],
  );
});

Deno.test("bench compare shows no ratio to a checkout that lacks the call", () => {
  assertEquals(linesOf([{ name: "old", costs: null }, { name: "new", costs: costsOf([1, 2, 3, 4]) }]), [
    "old|-|-|-|-|-",
    "new|3|-|-|6|-",
  ]);
});
