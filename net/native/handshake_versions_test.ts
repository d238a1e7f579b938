/**
 * Tests that a refused handshake says which side has the older protocol.
 *
 * @module
 */

import { PROTOCOL_VERSION } from "../../storage/util/protocol_version.ts";
import { assert, assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { cluster, dial } from "../testing/harness.ts";
import { Channel } from "../wire/channel.ts";
import { greet, HandshakeRefused } from "../wire/greet.ts";
import { WELCOME } from "../wire/messages/handshake_messages.ts";

const { major, minor } = PROTOCOL_VERSION;

Deno.test("handshake: if the major versions differ, the refusal names the side that is too old", async () => {
  const { simulation } = await cluster(1);
  for (
    const [theirs, older] of [[major - 1, "the connecting side"], [major + 1, "the node at n1:3001"]] as const
  ) {
    const channel = new Channel(await dial(simulation, 1), simulation.environment("c").clock);
    const greeting = simulation.complete(greet(channel, null, { major: theirs, minor: 2 }));
    const { message } = await assertRejects(() => greeting, HandshakeRefused);
    const words =
      `n1:3001 speaks protocol ${major}.${minor}, and the connecting side speaks ${theirs}.2: ${older} is too old`;
    assert(message.includes(words), message);
  }
});

Deno.test("handshake: a node refuses protocol 9.1, and accepts 9.2", async () => {
  const { simulation } = await cluster(1);
  const greetAs = async (minor: number) => {
    const channel = new Channel(await dial(simulation, 1), simulation.environment("c").clock);
    await simulation.complete(greet(channel, null, { major: 9, minor }));
    return channel.writer.minor;
  };
  await assertRejects(
    () => greetAs(1),
    HandshakeRefused,
    "the connecting side is too old; upgrade nodes and clients one release at a time",
  );
  assertEquals(await greetAs(2), 2);
});

Deno.test("handshake: the connecting side refuses a node that welcomes it with protocol 9.1", async () => {
  const { simulation, nodes } = await cluster(1);
  const { network, clock } = simulation.environment("n2");
  const listener = await simulation.complete(network.listen({ host: "n2", port: 3001 }));
  const connection = await dial(simulation, 2);
  const oldNode = new Channel((await simulation.complete(listener.accept()))!, clock);
  oldNode.send(WELCOME, { number: 0 }, { version: { major: 9, minor: 1 }, nodeInfo: nodes[0]!.nodeInfo });
  const greeting = simulation.complete(
    greet(new Channel(connection, simulation.environment("c").clock), null),
  );
  await assertRejects(
    () => greeting,
    HandshakeRefused,
    "the node at n1:3001 is too old; upgrade nodes and clients one release at a time",
  );
});

Deno.test("handshake: protocol 8 was never released, and a node refuses each of its minor versions", async () => {
  const { simulation } = await cluster(1);
  for (const minor of [0, 1, 2]) {
    const channel = new Channel(await dial(simulation, 1), simulation.environment("c").clock);
    const greeting = simulation.complete(greet(channel, null, { major: 8, minor }));
    await assertRejects(() => greeting, HandshakeRefused, "the connecting side is too old");
  }
});
