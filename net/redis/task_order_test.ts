import { macrotask } from "../../storage/env/real/clock.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { TaskOrder } from "./task_order.ts";

Deno.test("a task waits for the earlier tasks that share a key with it", async () => {
  const order = new TaskOrder();
  const running = new Map<string, () => void>();
  for (const name of ["a", "b", "aab", "c", "bc"]) {
    const keys = [...name].map(encodeUtf8);
    void order.run(keys, () => new Promise<void>((end) => running.set(name, end)));
  }
  const seen: string[] = [];
  for (const name of ["a", "b", "aab", "c", "bc"]) {
    seen.push([...running.keys()].join());
    running.get(name)!();
    running.delete(name);
    await macrotask();
  }
  assertEquals(seen, ["a,b,c", "b,c", "c,aab", "c", "bc"]);
});

Deno.test("a task that fails, or ends at once, frees its keys", async () => {
  const order = new TaskOrder();
  const keys = [encodeUtf8("a")];
  assertThrows(() => order.run(keys, () => JSON.parse("")), SyntaxError);
  assertEquals(order.run(keys, () => 1), 1);
  const failed = order.run(keys, () => Promise.reject(new Error("failed")));
  const outcomes = await Promise.allSettled([failed, order.run(keys, () => 2)]);
  assertEquals(outcomes.map(({ status }) => status), ["rejected", "fulfilled"]);
});

Deno.test("items join a shared task while it waits, but never overtake another task of their key", async () => {
  const order = new TaskOrder<string, string>();
  const key = encodeUtf8("k");
  const runs: string[] = [];
  const work = (items: readonly string[]) => {
    runs.push(items.join(""));
    return Promise.resolve(items.map((item) => item.toUpperCase()));
  };
  const results = [..."abc-de"].map((item) =>
    item === "-" ? order.run([key], async () => (await work([item]))[0]) : order.share(key, item, work)
  );
  assertEquals((await Promise.all(results)).join(""), "ABC-DE");
  assertEquals(runs, ["a", "bc", "-", "de"]);
});
