import { assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { inOrder } from "./in_order.ts";

Deno.test("inOrder: the results keep the order of the items, and no more tasks than allowed run at the same time", async () => {
  let running = 0;
  let peak = 0;
  const task = async (n: number) => {
    peak = Math.max(peak, ++running);
    for (let ticks = 10 - n; ticks > 0; ticks--) await Promise.resolve(); // later items are faster
    running--;
    return n;
  };
  const items = Array.from({ length: 10 }, (_, n) => n);
  assertEquals(await Array.fromAsync(inOrder(items, 3, task)), items);
  assertEquals(peak, 3);
});

Deno.test("inOrder: if a task fails, the results of all earlier items are returned, and no further task is started", async () => {
  const started: number[] = [];
  const results: number[] = [];
  const task = (n: number) => {
    started.push(n);
    return n === 3 ? Promise.reject(new Error("three")) : Promise.resolve(n);
  };
  await assertRejects(
    async () => {
      for await (const result of inOrder([0, 1, 2, 3, 4, 5, 6, 7], 2, task)) results.push(result);
    },
    Error,
    "three",
  );
  assertEquals([results, started], [[0, 1, 2], [0, 1, 2, 3, 4]]);
});

Deno.test("inOrder: an error is thrown only when all running tasks have ended", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  let isOver = false;
  const task = (n: number) =>
    n === 0 ? Promise.reject(new Error("zero")) : promise.then(() => void (isOver = true));
  const failed = assertRejects(() => Array.fromAsync(inOrder([0, 1], 2, task)), Error, "zero");
  queueMicrotask(resolve);
  await failed;
  assertEquals(isOver, true);
});
