import { fake } from "../../actors/runtime/testing/fake.ts";
import { concatBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Channel } from "./channel.ts";
import { FrameWriter } from "./frames/frame_writer.ts";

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
  channel.open({ major: 8, minor: 0 }, {});
  channel.meter = { beforeRead: () => null, onTraffic() {}, onClose() {} };
  const reason = await channel.run((frame) => {
    writeFrame(channel.writer, frame.left);
    channel.flush();
  }, () => channel.flushed());
  assertEquals([reason, last], ["hung up", { read: 4_096, write: 4_096 }]);
});
