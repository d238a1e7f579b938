import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Cluster } from "../test_cluster/cluster.ts";

Deno.test("many calls with one signal share one listener, which aborts them all and is removed", async () => {
  const node = { partitions: 4, quorum: { n: 1, r: 1, w: 1 }, storage: { engine: "memory" } } as const;
  await using cluster = await Cluster.inProcess({ nodes: 1, seed: 1, node });
  await cluster.run(async () => {
    const client = await cluster.connect();
    await using _held = await client.lock("lock");
    const controller = new AbortController();
    const { signal } = controller;
    const [add, remove] = [signal.addEventListener.bind(signal), signal.removeEventListener.bind(signal)];
    let listeners = 0;
    signal.addEventListener = (...how: Parameters<typeof add>) => (listeners++, add(...how));
    signal.removeEventListener = (...how: Parameters<typeof add>) => (listeners--, remove(...how));
    // Half of these calls wait for an earlier call on their key.
    const write = () => Array.from({ length: 40 }, (_, n) => client.set(`${n % 20}`, "v", { signal }));
    await Promise.all(write());
    assertEquals(listeners, 0);
    const calls: Promise<unknown>[] = [...write(), client.lock("lock", { signal })];
    await Promise.resolve();
    assertEquals(listeners, 1);
    controller.abort();
    const codes = await Promise.all(calls.map((call) => call.then(() => "ok", ({ code }) => code)));
    // The writes that were sent wait for their answers.
    assertEquals([codes, listeners], [[...Array(20).fill("ok"), ...Array(21).fill("aborted")], 0]);
  });
});
