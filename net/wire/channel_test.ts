import { fake } from "../../actors/runtime/testing/fake.ts";
import { since, struct, u8 } from "../../storage/util/binary.ts";
import { concatBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { replaced } from "../../storage/util/testing/replaced.ts";
import { Channel } from "./channel.ts";
import { FrameWriter } from "./frames/frame_writer.ts";
import { message, readMessage } from "./messages/message.ts";

function writeFrame(writer: FrameWriter, sizeBytes: number): void {
  writer.begin(1, 1, 0);
  writer.bytes(new Uint8Array(sizeBytes));
  writer.end();
}

Deno.test("after large frames, a client's channel goes back to small buffers in both directions", async () => {
  const client = new FrameWriter(LIMITS.frameBytes);
  for (const sizeBytes of [60_000, 60_000, 5_000, 1]) writeFrame(client, sizeBytes);
  let input = concatBytes(...client.take());
  const last = { read: 0, write: 0 };
  const channel: Channel = new Channel({
    remote: { host: "c", port: 1 },
    async read(into) {
      await channel.flushed();
      last.read = into.buffer.byteLength;
      const part = input.subarray(0, into.length);
      into.set(part);
      input = input.subarray(part.length);
      return part.length || null;
    },
    write(bytes) {
      last.write = bytes.buffer.byteLength;
      return Promise.resolve(bytes.length);
    },
    closeWrite() {},
    close() {},
  }, fake().clock);
  channel.open({ major: 9, minor: 0 }, {});
  channel.meter = { beforeRead: () => null, onTraffic() {}, onClose() {} };
  const reason = await channel.run((frame) => {
    writeFrame(channel.writer, frame.left);
    channel.flush();
  }, () => channel.flushed());
  assertEquals([reason, last], ["closed by peer", { read: 4_096, write: 4_096 }]);
});

Deno.test("a channel sends and expects a new field only if the agreed minor version has it", async () => {
  const later = message(1, "later", struct({ added: since(1, u8, 0), kept: u8 }));
  for (const [minor, added] of [[0, 0], [1, 7]] as const) {
    const written = Promise.withResolvers<Uint8Array>();
    const loopback = new Channel({
      remote: { host: "c", port: 1 },
      read: (into) => written.promise.then((bytes) => (into.set(bytes), bytes.length)),
      write: (bytes) => (written.resolve(bytes.slice()), Promise.resolve(bytes.length)),
      closeWrite() {},
      close() {},
    }, fake().clock);
    loopback.open({ major: 9, minor }, {});
    loopback.send(later, { number: 1 }, { added: 7, kept: 8 });
    await loopback.flushed();
    assertEquals(readMessage(later, (await loopback.receive())!), { added, kept: 8 });
  }
});

Deno.test("a channel sends its frames although fake timers have replaced queueMicrotask", async () => {
  let writes = 0;
  const channel = new Channel({
    remote: { host: "c", port: 1 },
    read: () => Promise.resolve(null),
    write(bytes) {
      writes++;
      return Promise.resolve(bytes.length);
    },
    closeWrite() {},
    close() {},
  }, fake().clock);
  channel.open({ major: 9, minor: 0 }, {});
  using _frozen = replaced(globalThis, "queueMicrotask", () => {});
  channel.sendHeartbeat();
  await channel.flushed();
  assertEquals(writes, 1);
});
