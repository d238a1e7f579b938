import { assertEquals } from "../../storage/util/testing/assert.ts";
import { duration, paint, size, table } from "./paint.ts";

Deno.test("duration: 999.7 ms are shown as 1.0 s, and not as 1000 ms", () => {
  const shown = [999.4, 999.7, 59_940, 59_970, 60_000, 119_999].map(duration);
  assertEquals(shown, ["999 ms", "1.0 s", "59.9 s", "1 min", "1 min", "1 min"]);
});

Deno.test("duration: hours are shown with minutes, and from 48 hours on days are shown with hours", () => {
  const shown = [59, 60, 125, 2_879, 2_880, 100_000].map((minutes) => duration(minutes * 60_000));
  assertEquals(shown, ["59 min", "1 h 0 min", "2 h 5 min", "47 h 59 min", "2 d 0 h", "69 d 10 h"]);
});

Deno.test("size: sizes have binary units, and one decimal from 1 KiB on", () => {
  const shown = [0, 1_023, 1_024, 1_023 * 1_024, 1.5 * 2 ** 20, 2 ** 30, 2 ** 40].map(size);
  assertEquals(shown, ["0 B", "1023 B", "1.0 KiB", "1023.0 KiB", "1.5 MiB", "1.0 GiB", "1.0 TiB"]);
});

Deno.test("a size or a duration that is not finite is shown, and causes no error", () => {
  assertEquals([size(Infinity), duration(NaN)], ["Infinity B", "NaN ms"]);
});

Deno.test("table: a column is aligned to the right if its heading begins with >", () => {
  const rows = [["a", "9"], ["bb", "10"]];
  assertEquals(table(paint(false), ["node", ">owns"], rows), "node  owns\na        9\nbb      10\n");
});
