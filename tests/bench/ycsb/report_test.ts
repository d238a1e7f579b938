import { assertEquals, assertStringIncludes } from "@std/assert";
import { drawSvg } from "../paper/chart.ts";
import { chartOf, figureRows, ratioRows, type YcsbReport, type YcsbSample } from "./report.ts";

function sample(system: string, perSecond: number, more: Partial<YcsbSample> = {}): YcsbSample {
  return { system, workload: "a", perSecond, p99Ms: 20, cpuUs: 300, errors: {}, ...more };
}

const REPORT: YcsbReport = {
  setup: ["three rounds"],
  systems: [{ name: "denamo", label: "denamo 1.2" }, { name: "etcd", label: "etcd 3.4" }],
  workloads: ["a"],
  samples: [
    sample("denamo", 9_000, { errors: { timeout: 2, refused: 1 } }),
    sample("etcd", 3_000),
    sample("etcd", 500),
    sample("denamo", 1_000, { errors: { timeout: 4 } }),
    sample("denamo", 2_340),
    sample("etcd", 4_680),
    sample("denamo", 50_000, { workload: "c" }),
  ],
};

Deno.test("ycsb: a row has the median and the range of its rounds, and all their errors", () => {
  const row = figureRows(REPORT)[0]!;
  assertEquals([row["per second"], row.errors], ["2,340 (1,000 to 9,000)", 7]);
});

Deno.test("ycsb: a ratio compares the samples of the same round", () => {
  assertEquals(ratioRows(REPORT).map((row) => row["per second"]), ["2 (0.5 to 3)"]);
});

Deno.test("ycsb: the chart shows the medians, the ranges, the versions and the errors", () => {
  const chart = chartOf(REPORT);
  assertEquals(chart.panels[0]!.ranges, { "denamo 1.2": [[1_000, 9_000]], "etcd 3.4": [[500, 4_680]] });
  const svg = drawSvg(chart);
  for (const text of [">2,340<", ">etcd 3.4<", "Errors: 7 at denamo."]) assertStringIncludes(svg, text);
});
