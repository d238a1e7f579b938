/**
 * Tests that nodes form a cluster if they have only IPv6 addresses, are addressed by host name, or are behind a
 * forwarded port.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { freePorts, newSecret, Scratch, until } from "../helpers/harness.ts";

const secrets = [newSecret()];

/** Start two nodes, the second one with `seed` as its seed. Check that they form a cluster and store a value. */
async function meet(seed: string, first: NodeOptions, second: NodeOptions): Promise<void> {
  using scratch = new Scratch();
  const start = (name: string, options: NodeOptions) =>
    Node.start({
      partitions: 4,
      logLevel: "silent",
      secrets,
      storage: { path: `${scratch.path}/${name}`, reserveBytes: 0 },
      ...options,
    });
  await using _first = await start("first", first);
  await using _second = await start("second", { ...second, seeds: [seed] });
  await using client = await Client.connect(seed, { secrets });
  await until("both reach each other", async () => {
    const { members, alive, connections } = await client.admin("status", {});
    return members === 2 && alive === 2 && connections.peers === 1;
  });
  await client.set("k", "v", { w: 2, sloppy: false });
  assertEquals((await client.get("k", { r: 2, sloppy: false })).text(), "v");
}

Deno.test("machines: two nodes that have only IPv6 addresses form a cluster", async () => {
  const [first, second] = freePorts(2) as [number, number];
  await meet(`[::1]:${first}`, { host: "::1", port: first }, { host: "::1", port: second });
});

Deno.test("machines: two nodes that are reached by host names form a cluster", async () => {
  const [first, second] = freePorts(2) as [number, number];
  const named = (port: number) => ({ host: "127.0.0.1", port, advertise: `localhost:${port}` });
  await meet(`localhost:${first}`, named(first), named(second));
});

Deno.test("machines: a node behind a forwarded port forms a cluster with another node", async () => {
  const [inside, outside, other] = freePorts(3) as [number, number, number];
  using door = Deno.listen({ hostname: "127.0.0.1", port: outside });
  void forward(door, inside);
  await meet(
    `127.0.0.1:${outside}`,
    { port: inside, advertise: `127.0.0.1:${outside}` },
    { port: other },
  );
});

/** Forward all connections to a local port, in both directions. */
async function forward(door: Deno.TcpListener, port: number): Promise<void> {
  for await (const outer of door) {
    const inner = await Deno.connect({ hostname: "127.0.0.1", port }).catch(() => null);
    if (inner === null) outer.close();
    else {
      void Promise.allSettled([
        outer.readable.pipeTo(inner.writable),
        inner.readable.pipeTo(outer.writable),
      ]);
    }
  }
}
