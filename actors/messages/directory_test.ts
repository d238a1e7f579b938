/** The type checker runs the first half of this test: it reports each `@ts-expect-error` line that compiles. */

import { assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import type { Ref } from "../runtime/messages.ts";
import { ActorSystem } from "../runtime/system.ts";
import { fake } from "../runtime/testing/fake.ts";
import type { NodeActor, NodeDirectory, PortName, ReplyAddress } from "./directory.ts";
import type { GossiperProtocol } from "./gossiper_protocol.ts";
import type { RebalancerProtocol } from "./ring_protocol.ts";

Deno.test("the directory refuses a wrong name, a wrong message and a wrong protocol at compile time", async () => {
  const node = "n1";
  const system = new ActorSystem<NodeDirectory>({ node, environment: fake().environment });
  const actor: NodeActor<RebalancerProtocol> = { name: "rebalancer", start: () => ({ drive() {} }) };
  const intensity = { restarts: 0, withinMs: 1 };
  await system.start({ name: "root", strategy: "one-for-one", intensity, children: [actor] });

  // @ts-expect-error: no actor has this name
  system.ref("rebalanser");
  // @ts-expect-error: no actor has this name, on any node
  system.ref({ node, actor: "rebalanser" });
  // @ts-expect-error: no actor has this name
  assertThrows(() => system.crash("rebalanser"));
  // @ts-expect-error: the gossiper has no such message
  system.ref("gossiper").tell("drive", {});
  // @ts-expect-error: the message has another body
  system.ref("gossiper").tell("outlive", { startNumber: "2" });
  // @ts-expect-error: the rebalancer has another protocol
  system.ref("rebalancer") satisfies Ref<GossiperProtocol>;
  // @ts-expect-error: the gossiper has another protocol
  ({ ...actor, name: "gossiper" }) satisfies NodeActor<RebalancerProtocol>;
  // @ts-expect-error: the gossiper cannot receive an answer
  ({ node, actor: "gossiper" }) satisfies ReplyAddress;
  // @ts-expect-error: the actor `leader` serves no clients
  "leader" satisfies PortName;

  assertEquals(system.ref("rebalancer").tell("drive", {}), "sent");
  assertEquals(system.ref({ node, actor: "rebalancer" }).tell("drive", {}), "sent");
  await system.stop();
});
