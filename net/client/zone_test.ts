/** Tests of clients that prefer members in their own zone. */

import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { Client } from "./client.ts";
import type { ConnectOptions } from "./client_options.ts";
import { PROTOCOL_VERSION, type ProtocolVersion } from "../../storage/util/protocol_version.ts";
import { addressOf, keepReading, ringOf, TestNode } from "../testing/harness.ts";

const NEWER: ProtocolVersion = { ...PROTOCOL_VERSION, minor: PROTOCOL_VERSION.minor + 1 };
const ZONES = ["east", "west", "north"];

function zoneOf(node: number): string {
  return ZONES[node % 3]!;
}

/** A simulated cluster in three zones. */
class Zones {
  /** The nodes that the client has connected to, in order. */
  readonly dialled: string[] = [];
  readonly simulation = new Simulation({
    seed: 1,
    onMessage: ({ what, from, to }) => void (what === "connect" && from === "c" && this.dialled.push(to)),
  });
  readonly nodes: TestNode[] = [];

  /** Start nodes 1 to `count`. */
  static async start(count: number, versionOf: (node: number) => ProtocolVersion = () => PROTOCOL_VERSION) {
    const zones = new Zones();
    for (let i = 1; i <= count; i++) await zones.begin(i, count, versionOf(i));
    return zones;
  }

  /** Start node `i` of `count`, for the first time or again. */
  async begin(i: number, count: number, version: ProtocolVersion = PROTOCOL_VERSION): Promise<void> {
    const members = ringOf(count).members.map(({ address }, at) => ({ address, zone: zoneOf(at + 1) }));
    const node = new TestNode(i, this.simulation.environment(`n${i}`), { version });
    node.about = { refusing: null, members };
    this.nodes[i - 1] = await this.simulation.complete(node.start());
  }

  /** A client that is given the address of one node. */
  connect(node: number, options: ConnectOptions): Promise<Client> {
    const environment = this.simulation.environment("c");
    return this.simulation.complete(Client.connect(addressOf(node), { ...options, environment }));
  }

  /** Make 30 calls. Returns how many calls the nodes of each zone received. */
  async asked(client: Client): Promise<Record<string, number>> {
    for (const { seen } of this.nodes) seen.length = 0;
    for (let n = 0; n < 30; n++) await this.simulation.complete(client.set("k", "v"));
    const asked: Record<string, number> = {};
    for (const { number, seen } of this.nodes) {
      if (seen.length > 0) asked[zoneOf(number)] = (asked[zoneOf(number)] ?? 0) + seen.length;
    }
    return asked;
  }
}

Deno.test("a client sends all calls to members in its zone, whichever address it was given", async () => {
  const zones = await Zones.start(9);
  for (const node of [1, 2, 3]) {
    zones.dialled.length = 0;
    const client = await zones.connect(node, { zone: "west" });
    assertEquals(await zones.asked(client), { west: 30 });
    await zones.simulation.runFor(1_000);
    await zones.asked(client);
    const west = zones.nodes.filter(({ number }) => zoneOf(number) === "west");
    assertEquals(west.map(({ seen }) => seen.length), [10, 10, 10]);
    assertEquals(zones.dialled.sort(), [...new Set([`n${node}`, "n1", "n4", "n7"])].sort());
  }
});

Deno.test("a client uses other zones while no member in its own zone answers, and then returns to its own zone", async () => {
  const zones = await Zones.start(9);
  const client = await zones.connect(1, { zone: "west" });
  await zones.asked(client);
  for (const machine of ["n1", "n4", "n7"]) zones.simulation.killNode(machine);
  assertEquals((await zones.asked(client))["west"], undefined);
  await zones.begin(4, 9);
  for (let n = 0; n < 10; n++) { // a client in use looks for members of its zone every few seconds
    await zones.simulation.runFor(1_000);
    await zones.asked(client);
  }
  assertEquals(await zones.asked(client), { west: 30 });
});

Deno.test("a client uses other zones while the only member in its own zone hangs", async () => {
  const zones = await Zones.start(3);
  const client = await zones.connect(1, { zone: "west" });
  await zones.asked(client);
  zones.simulation.pauseNode("n1");
  await zones.asked(client); // the first call waits until the client gives up the node
  assertEquals((await zones.asked(client))["west"], undefined);
  zones.simulation.resumeNode("n1");
  await keepReading(zones.simulation, client, 10_000);
  assertEquals(await zones.asked(client), { west: 30 });
});

Deno.test("if the only member in its zone cannot serve a call, the client asks another zone", async () => {
  const zones = await Zones.start(3);
  const client = await zones.connect(1, { zone: "west" });
  await zones.asked(client);
  const failure = { ok: false, code: "unavailable", message: "", definite: true } as const;
  zones.nodes[0]!.answers = { get: () => failure, put: () => failure };
  const { west, ...others } = await zones.asked(client);
  assertEquals([west, Object.values(others).reduce((sum, count) => sum + count)], [3, 30]);
});

Deno.test("if no member is in a client's zone, the client spreads its calls over three nodes, like a client without a zone", async () => {
  const zones = await Zones.start(9);
  const client = await zones.connect(1, { zone: "south" });
  await zones.asked(client);
  await zones.simulation.runFor(1_000);
  await zones.asked(client);
  assertEquals(zones.nodes.map(({ seen }) => seen.length).filter((count) => count > 0), [10, 10, 10]);
});

Deno.test("a client finds the members of its zone if the nodes or the client speak a newer minor version", async () => {
  for (const [node, version] of [[NEWER, PROTOCOL_VERSION], [PROTOCOL_VERSION, NEWER]] as const) {
    const zones = await Zones.start(9, () => node);
    const client = await zones.connect(2, { zone: "west", protocolVersion: version });
    assertEquals(await zones.asked(client), { west: 30 });
  }
});
