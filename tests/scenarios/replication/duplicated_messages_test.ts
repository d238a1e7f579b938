/**
 * The network delivers a request or a response twice. The duplicate must have no effect, even if it arrives after the
 * write was deleted or refused, and two different writes must never be mistaken for duplicates of each other.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { planOf } from "../../sim/plans/plan.ts";
import { simulate } from "../../sim/simulate.ts";
import { assertNoViolations, call, SMALL } from "../helpers/saved_plans.ts";
import { failureOf, nodeName, onStage, replicasOf } from "../helpers/stage.ts";

Deno.test("if the network duplicates a write, the copy that arrives after a delete is ignored (seed 40324)", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const writer = await cluster.connect({ to: [0], environment: world.environment("writer") });
    const other = await cluster.connect({ to: [1] });
    world.network.link("writer", nodeName(0)).duplicateRate = 1;
    await writer.put("k", "once");
    world.network.cut("writer", nodeName(0)); // the duplicate of the write is held back
    assertEquals((await other.get("k")).texts(), ["once"]);
    for (let n = 0; n < 40; n++) await other.put("k", `${n}`, { context: (await other.get("k")).context });
    await other.delete("k", { context: (await other.get("k")).context });
    world.network.reconnect("writer", nodeName(0));
    await sleep(1_000);
    assertEquals((await other.get("k", { r: 3 })).texts(), []);
  }));

for (const link of ["from the client", "from node to node"] as const) {
  Deno.test(`a refused write stays refused if the network duplicates the request ${link} (seeds 6000392, 6000911)`, () =>
    // Without a reserve, the first write reaches the engines, and fails there.
    onStage({ nodes: 3, node: { storage: { reserveBytes: 0 } } }, async (stage) => {
      const { cluster, world, sleep } = stage;
      const setCapacity = (bytes: number) => {
        for (const index of [0, 1, 2]) world.disk(nodeName(index)).faults.capacityBytes = bytes;
      };
      const [first, second] = await replicasOf(await cluster.connect(), "k");
      const environment = world.environment("writer");
      const writer = await cluster.connect({ to: [first!], environment });
      setCapacity(0);
      assert(!(await failureOf(writer.put("k", "fills the disks", { w: 3 }))).definite);
      await sleep(100);
      const [from, to] = link === "from the client" ? ["writer", first!] : [nodeName(first!), second!];
      world.network.link(from, nodeName(to)).duplicateRate = 1;
      const failure = failureOf(writer.put("k", "refused"));
      await sleep(1);
      world.network.cut(from, nodeName(to)); // the duplicate of the write is held back
      assert((await failure).definite);
      setCapacity(Infinity);
      await sleep(3_000);
      world.heal();
      await sleep(1_000);
      assertEquals((await writer.get("k", { r: 3 })).texts(), ["fills the disks"]);
    }));
}

Deno.test("two different writes with the same request id are both stored", () =>
  onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const random = { next: () => 0.5, integer: () => 0, bytes: (size: number) => new Uint8Array(size) };
    const connect = (name: string) =>
      cluster.connect({ to: [0], environment: { ...world.environment(name), random } });
    await (await connect("one")).put("a", "first");
    await (await connect("two")).put("b", "second"); // the same random numbers give the same request id
    const client = await cluster.connect();
    assertEquals((await client.get("a")).texts(), ["first"]);
    assertEquals((await client.get("b")).texts(), ["second"]);
  }));

Deno.test("a simulated history that failed in the past now succeeds: a duplicated answer is not taken for the answer to a repeated request (seed 47602175)", () =>
  assertNoViolations({
    ...SMALL,
    seed: 47602175,
    timeoutMs: 2000,
    clients: [
      [],
      [],
      ([
        ["get", 2995],
        ["get", 3610],
        ["put", 3957],
        ["put", 4036],
        ["get", 4977],
        ["get", 5220],
        ["get", 5567],
        ["put", 5861],
      ] as const).map(call),
    ],
    faults: [
      { kind: "majority-partition", atMs: 2779, lastsMs: 4483, nodes: [1], amount: 0.7095, draw: 1493491858 },
      { kind: "cluster-power-cut", atMs: 3347, lastsMs: 20, nodes: [], amount: 0.2745, draw: 1942489204 },
      { kind: "pause", atMs: 6823, lastsMs: 2739, nodes: [0], amount: 0.934, draw: 742033942 },
      { kind: "message-duplication", atMs: 7416, lastsMs: 2261, nodes: [], amount: 0.02487, draw: 112956997 },
      { kind: "message-delay", atMs: 9152, lastsMs: 762, nodes: [], amount: 193.1, draw: 1400231375 },
    ],
    forMs: 9152,
  }));

Deno.test("without a fault, no write takes effect twice", async () => {
  for (const replaces of [false, true]) {
    const { operations } = await simulate({ ...planOf(1, { faults: [] }), replaces });
    assertEquals(operations.filter(({ isTwice, outcome }) => isTwice || outcome !== "ok"), []);
  }
});
