import { createRing } from "../dynamo/ring/ring.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import type { CoordinatorOptions } from "./coordinator.ts";
import { PeerTable } from "./peer_table.ts";
import type { CoordinatorProtocol } from "../messages/coordinator_protocol.ts";
import type { NodeContext } from "../messages/directory.ts";

/** The first of three members, whose clock stands at 0. */
function firstOfThree() {
  const ids = ["a", "b", "c"].map((name) => name.repeat(32));
  const members = ids.map((id) => ({ id, address: `${id[0]}:1`, zone: "z", weight: 1 }));
  const seed = { clusterId: "00".repeat(16), cluster: "c", n: 1, partitions: 1, member: members[0]! };
  const ring = { ...createRing(seed), members };
  const context = { environment: { clock: { now: () => 0 } }, ref: () => ({}) };
  const peers = new PeerTable(
    { node: ids[0]! } as CoordinatorOptions,
    context as unknown as NodeContext<CoordinatorProtocol>,
    ring,
    () => false,
  );
  return { peers, ids, members, ring };
}

Deno.test("nodes: a request is repeated after four times the usual latency of the fastest remote replica, but after 500 ms at the latest", () => {
  const { peers, ids } = firstOfThree();
  const [self, fast, slow] = ids as [string, string, string];
  for (let i = 0; i < 200; i++) {
    peers.onAnswer(fast, -10);
    peers.onAnswer(slow, -300);
  }
  assertEquals([ids, [self, slow], [self]].map((some) => Math.round(peers.timeoutMs(some))), [40, 500, 0]);
});

Deno.test("nodes: a new ring makes the coordinator forget everything about nodes that are not in it", () => {
  const { peers, ids, members, ring } = firstOfThree();
  for (const id of ids) {
    peers.latencies.observe(id, 8, 0);
    peers.lost.add(id);
    peers.onLiveness(id, "down");
  }
  peers.setRing({ ...ring, members: members.slice(0, 2) });
  assertEquals(ids.map((id) => peers.latencies.of(id, 0)), [8, 8, 0]);
  assertEquals(ids.map((id) => peers.isLost(id, 0)), [true, true, false]);
  assertEquals(ids.map((id) => peers.isDown(id)), [false, true, false]);
  assertEquals(peers.nameOf(ids[1]!), "b:1");
});
