import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Progress } from "./progress.ts";

/** A progress display with a clock that the test sets. `said` collects the output. */
function shown(watched: boolean, columns: number) {
  const said: string[] = [];
  const clock = { now: 0 };
  const progress = new Progress({ watched, columns, err: (text) => said.push(text) }, () => clock.now);
  return { progress, said, clock };
}

Deno.test("progress: on a terminal, a bar stays on one line, leaves room for the text, and is redrawn at most every 100 ms", () => {
  const { progress, said, clock } = shown(true, 40);
  progress.show(0.1, "at once");
  clock.now = 100;
  progress.show(0.5, "half");
  clock.now = 150;
  progress.show(0.6, "too soon");
  clock.now = 250;
  progress.show(1, "all of it, and then some more of it");
  progress.clear();
  assertEquals(said, [
    `\r\x1b[K${"█".repeat(15)}${"·".repeat(15)} half`,
    `\r\x1b[K${"█".repeat(3)} all of it, and then some more of it`,
    "\r\x1b[K",
  ]);
});

Deno.test("progress: without a terminal, a line is printed every 15 seconds", () => {
  const { progress, said, clock } = shown(false, 80);
  for (clock.now = 0; clock.now <= 31_000; clock.now += 1_000) progress.show(0.5, `${clock.now} ms`);
  progress.clear();
  assertEquals(said, ["15000 ms\n", "30000 ms\n"]);
});
