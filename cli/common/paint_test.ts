import { assertEquals } from "../../storage/util/testing/assert.ts";
import { chart, duration, paint, table } from "./paint.ts";

Deno.test("duration: 999.7 ms are shown as 1.0 s, and not as 1000 ms", () => {
  const shown = [999.4, 999.7, 59_940, 59_970, 60_000, 119_999].map(duration);
  assertEquals(shown, ["999 ms", "1.0 s", "59.9 s", "1 min", "1 min", "1 min"]);
});

Deno.test("table: a column is aligned to the right if its heading begins with >", () => {
  const rows = [["a", "9"], ["bb", "10"]];
  assertEquals(table(paint(false), ["node", ">owns"], rows), "node  owns\na        9\nbb      10\n");
});

Deno.test("chart: a sparkline shows the most recent values, scaled to the highest value shown", () => {
  assertEquals(chart([9, 0, 1, 4, 8], 4), "▁▂▅█");
});
