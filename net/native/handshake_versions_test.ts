/**
 * Tests that a refused handshake says which side has the older protocol.
 *
 * @module
 */

import { ByteWriter } from "../../storage/util/byte_writer.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { PROTOCOL_VERSION } from "../../storage/util/protocol_version.ts";
import { assert, assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { Simulation } from "../../actors/simulated/simulation.ts";
import { cluster, dial } from "../testing/harness.ts";
import { Channel } from "../wire/channel.ts";
import { greet, HandshakeRefused } from "../wire/greet.ts";
import { HELLO, REFUSED } from "../wire/messages/handshake_messages.ts";
import { readMessage } from "../wire/messages/message.ts";

const { major, minor } = PROTOCOL_VERSION;

/** A frame of the first protocols. Its header has 14 bytes, because it lacks the time of sending. */
function oldFrame(message: number, ...body: number[]): Uint8Array {
  const content = Uint8Array.of(message, ...new Uint8Array(13), ...body);
  const frame = new ByteWriter(8 + content.length);
  frame.u32(content.length);
  frame.u32(crc32c(content));
  frame.bytes(content);
  return frame.result;
}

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

Deno.test("handshake: a hello with the old, shorter frame header is refused as too old", async () => {
  const { simulation } = await cluster(1);
  const connection = await dial(simulation, 1);
  await simulation.complete(connection.write(oldFrame(HELLO.number, ...encodeUtf8("DNMO"), 0, 2, 0, 1, 0)));
  const frame = await simulation.complete(
    new Channel(connection, simulation.environment("c").clock).receive(),
  );
  const { code, message } = readMessage(REFUSED, frame!);
  assertEquals(code, "version");
  assert(message.includes("the connecting side speaks 2.1: the connecting side is too old"), message);
});

Deno.test("handshake: a refusal with the old, shorter frame header means that the node is too old", async () => {
  const simulation = new Simulation({ seed: 1 });
  const listener = await simulation.complete(
    simulation.environment("n1").network.listen({ host: "n1", port: 3001 }),
  );
  const refusal = oldFrame(REFUSED.number, 0, ...encodeUtf8("this port speaks only denamo's own protocol"));
  const answered = listener.accept().then((connection) => connection.write(refusal));
  const channel = new Channel(await dial(simulation, 1), simulation.environment("c").clock);
  const error = await assertRejects(() => simulation.complete(greet(channel, null)), HandshakeRefused);
  await answered;
  assertEquals(error.refusal, "version");
  assert(
    error.message.includes(`the node at n1:3001 is too old for protocol ${major}.${minor}`),
    error.message,
  );
});
