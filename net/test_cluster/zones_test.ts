import { assert, assertEquals, assertRejects, assertThrows } from "../../storage/util/testing/assert.ts";
import { Cluster, type ClusterOptions } from "./cluster.ts";

const OPTIONS = { seed: 1, zones: ["a", "b", "c"], roundTripMs: { a: { b: 20 }, c: { a: 60, b: 80 } } };

Deno.test("nodes take the zones in turn, and the round trips between zones stay after healing", async () => {
  await using cluster = await Cluster.inProcess({ ...OPTIONS, nodes: 4 });
  await cluster.run(async () => {
    await cluster.heal();
    for (const [index, ms] of [20, 0, 80, 20].entries()) {
      await using client = await cluster.connect({ zone: "b", to: [index] });
      const startMs = cluster.simulation!.now();
      const { members } = await client.admin("clusterState", {});
      assertEquals(Math.floor(cluster.simulation!.now() - startMs), ms);
      assertEquals(members.find(({ id }) => id === cluster.node(index).id)!.zone, "abca"[index]);
    }
  });
});

Deno.test("a zone is cut off with its clients, also later ones, until it is reconnected or healed", async () => {
  await using cluster = await Cluster.inProcess(OPTIONS);
  const reaches = (zone: string, index: number) =>
    cluster.connect({ zone, to: [index] }).then((client) => client.close()).then(() => true, () => false);
  await cluster.run(async () => {
    for (const end of [() => cluster.reconnect("a"), () => cluster.heal()]) {
      cluster.cutOff("a");
      assert(await reaches("a", 0) && await reaches("b", 2));
      assert(!await reaches("a", 1) && !await reaches("b", 0));
      await end();
      assert(await reaches("a", 1) && await reaches("b", 0));
    }
    assertThrows(() => cluster.cutOff("d"), RangeError, "there is no zone d; the zones are: a, b, c");
    await assertRejects(() => cluster.connect({ zone: "d" }), RangeError, "there is no zone d");
  });
});

Deno.test("a cluster forms across the longest round trips that it accepts", async () => {
  await using cluster = await Cluster.inProcess({ ...OPTIONS, roundTripMs: 500 });
  assertEquals(cluster.nodes.length, 3);
});

Deno.test("a layout of zones that is almost right is refused, and the error names the option", async () => {
  const cases: [ClusterOptions, string][] = [
    [{ zones: ["a"] }, '"seed"'],
    [{ seed: 1, roundTripMs: 20 }, "zones: expected"],
    [{ ...OPTIONS, roundTripMs: { a: { b: 20, c: 20 } } }, "roundTripMs.b.c"],
    [{ ...OPTIONS, roundTripMs: -1 }, "roundTripMs"],
    [{ ...OPTIONS, node: { zone: "a" } }, "node.zone"],
  ];
  for (const [options, text] of cases) await assertRejects(() => Cluster.inProcess(options), Error, text);
});

Deno.test("the nodes of a host share its name and its clock, and a fault of that clock hits them all", async () => {
  const faults = [{ kind: "clock-skew", atMs: 0, lastsMs: 900, nodes: [0], amount: 70, draw: 0 }] as const;
  await using cluster = await Cluster.inProcess({ seed: 1, hosts: ["a", "a"], faults });
  assertEquals(cluster.addresses, ["a.invalid:3001", "a.invalid:3002", "node3.invalid:3003"]);
  await cluster.run(() => cluster.sleep(100));
  assertEquals([1, 2, 3].map((number) => cluster.simulation!.clock(`node${number}`).skewMs), [70, 70, 0]);
});

Deno.test("a full disk is full for all nodes of its host, until the fault ends", async () => {
  const faults = [{ kind: "no-space", atMs: 0, lastsMs: 900, nodes: [0], amount: 0, draw: 0 }] as const;
  await using cluster = await Cluster.inProcess({ seed: 1, hosts: ["a", "a"], faults });
  const isLimited = (number: number) =>
    cluster.simulation!.environment(`node${number}`).disk.space(".") !== null;
  await cluster.run(() => cluster.sleep(100));
  assertEquals([1, 2, 3].filter(isLimited), [1, 2]);
  await cluster.run(() => cluster.sleep(900));
  assertEquals([1, 2, 3].filter(isLimited), []);
});
