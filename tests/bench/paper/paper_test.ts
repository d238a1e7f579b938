import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { ringBalance } from "./balance.ts";
import { drawSvg, type PaperChart } from "./chart.ts";
import { withResult } from "./page.ts";
import { EXPERIMENTS } from "./paper.ts";

const CHART: PaperChart = {
  title: "Title",
  source: "Simulated",
  setup: "3 nodes",
  kind: "time",
  xs: [2, 4, 6, 8],
  panels: [{ title: "ms", series: { get: [1, 2, NaN, 3] } }],
};

Deno.test("paper: each experiment replaces its own part of the page, and no other text", () => {
  const page = Deno.readTextFileSync(new URL("README.md", import.meta.url));
  const result = { chart: CHART, findings: ["A finding."] };
  for (const name of Object.keys(EXPERIMENTS)) {
    const part = new RegExp(`(?<=generated: ${name} -->).*(?=<!-- end: ${name})`, "s");
    assertEquals(
      withResult(page, name, result),
      page.replace(part, `\n\n![Title](${name}.svg)\n\nA finding.\n\n`),
    );
  }
  assertThrows(() => withResult(page, "other", result), Error, "the page needs");
});

Deno.test("paper: a chart names its source, leaves a gap for a missing figure, and is the same each time", () => {
  for (const kind of ["time", "nodes", "bars"] as const) {
    const svg = drawSvg({ ...CHART, kind });
    assert(svg.includes("Simulated: 3 nodes") && !svg.includes("NaN"), kind);
    assertEquals(drawSvg({ ...CHART, kind }), svg);
  }
});

Deno.test("paper: a member without partitions lowers the balance", () => {
  const ring = { members: ["a", "b", "c", "d"], owners: [[0, 1], [0, 2]] };
  assertEquals(ringBalance(ring), { copyBalance: 0.5, leaderBalance: 0.25 });
});
