import { assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { Slices } from "./slices.ts";

function setUp() {
  const timers: (() => void)[] = [];
  const slices = new Slices({ after: (_, task) => (timers.push(task), { cancel() {} }) }, 2);
  return { slices, timers };
}

Deno.test("all jobs share one slice per turn, and a short job does not wait for the end of a long one", async () => {
  const { slices, timers } = setUp();
  let done = "";
  const jobs = ["a", "bbbbbb", "ccc", "d"].map((job) => slices.each(job, (item) => (done += item, 1)));
  for (; timers.length > 0; timers.splice(0).forEach((task) => task())) done += " ";
  assertEquals([done, jobs[0]], ["ab bb cc db cb b", undefined]);
  await Promise.all(jobs);
});

Deno.test("a job that throws in a later slice rejects, and the other jobs go on", async () => {
  const { slices, timers } = setUp();
  const [failing, other] = [slices.each(["2", "{"], (text) => JSON.parse(text)), slices.take(1)];
  timers.shift()!();
  await assertRejects(() => failing!, SyntaxError);
  await other;
});
