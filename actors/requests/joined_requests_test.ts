import { macrotask } from "../runtime/real/clock.ts";
import { assertEquals } from "../runtime/testing/assert.ts";
import { JoinedRequests } from "./joined_requests.ts";

Deno.test("requests for one key run one after the other, and waiting ones are joined into one", async () => {
  const writes = new JoinedRequests<string>();
  const begun: string[] = [];
  const ends: (() => void)[] = [];
  const write = (key: string, value: string, mayBeLeftOut = true) =>
    writes.run(key, () => {
      begun.push(value);
      return new Promise((resolve) => ends.push(() => resolve(`${value} is written`)));
    }, mayBeLeftOut);
  const first = write("k", "1");
  const other = write("other", "2");
  await macrotask();
  const waiting = [write("k", "3"), write("k", "4", false), write("k", "5"), write("k", "6")];
  await macrotask();
  assertEquals(begun, ["1", "2"]);
  for (let i = 0; i < 4; i++) {
    ends[i]!();
    await macrotask();
  }
  assertEquals(begun, ["1", "2", "4", "6"]);
  assertEquals(
    await Promise.all([first, other, ...waiting]),
    ["1", "2", "4", "4", "6", "6"].map((value) => `${value} is written`),
  );
});
