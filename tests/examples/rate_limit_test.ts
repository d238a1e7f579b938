import { assertEquals } from "@std/assert";
import { Cluster } from "@denamo/denamo";
import { readCart, setLine } from "./carts.ts";
import { isAllowed } from "./rate_limit.ts";

Deno.test("the rate limit rejects the requests beyond it, until its window ends", async () => {
  await using cluster = await Cluster.inProcess({ seed: 1 });
  await cluster.run(async () => {
    const client = await cluster.connect();
    const results = [];
    for (const waitMs of [0, 0, 0, 50_000, 11_000]) {
      await cluster.sleep(waitMs);
      results.push(await isAllowed(client, "eve", 2));
    }
    assertEquals(results, [true, true, false, false, true]);
  });
});

for (const [nodes, dead] of [[3, [0]], [5, [0]], [5, [0, 1]], [5, [0, 1, 2]]] as const) {
  Deno.test(`a cart behind the rate limit accepts every item while ${dead.length} of ${nodes} nodes die`, async () => {
    await using cluster = await Cluster.inProcess({ seed: nodes + dead.length, nodes });
    await cluster.run(async () => {
      const client = await cluster.connect();
      const users = Array.from({ length: 40 }, (_, index) => `user${index}`);
      const additions = Promise.allSettled(users.map(async (user, index) => {
        await cluster.sleep(index < 20 ? 0 : 100 * index);
        if (await isAllowed(client, user, 10)) await setLine(client, user, "1", "book");
      }));
      await cluster.sleep(1);
      for (const index of dead) cluster.kill(index);
      const failures = (await additions).filter(({ status }) => status === "rejected");
      assertEquals(failures, [], "the rate limit must not fail an addition");
      await cluster.heal();
      await cluster.sleep(30_000); // for the handoff of sloppy writes
      for (const user of users) assertEquals(await readCart(client, user), { 1: "book" });
    });
  });
}
