/**
 * Tests failure detection during the transfer of large values. A hung node must not count as alive just because its
 * kernel still accepts data, and a node that is slowly receiving a value must not count as dead.
 */

import { SimulatedStream } from "../../../storage/env/simulated/stream.ts";
import { transferMs } from "../../../actors/calls/timeouts.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { nodeName, onStage, replicasOf } from "../helpers/stage.ts";

testWithSubstitutes(
  "beside four writes of 1 MB a second, small increments do not wait for a member that hangs",
  () =>
    onStage({ nodes: 3, node: { partitions: 1 } }, async ({ cluster, world, sleep }) => {
      const [leader, other] = await replicasOf(await cluster.connect(), "count") as [number, number];
      const writer = await cluster.connect({ to: [other] });
      const counter = await cluster.connect({ to: [other] });
      await sleep(3_000);
      await counter.increment("count");
      world.pauseNode(nodeName(leader));
      // A real kernel goes on taking megabytes for a process that hangs.
      substituteMethod(
        SimulatedStream.prototype,
        "write",
        (write) =>
          function (this: SimulatedStream, bytes) {
            const isHung = this.parts.flow.to === nodeName(leader);
            return isHung ? sleep(2).then(() => bytes.length) : write.call(this, bytes);
          },
      );
      const writes: Promise<unknown>[] = [];
      const increments: Promise<number>[] = [];
      for (let n = 0; n < 16; n++) {
        writes.push(writer.put(`large${n}`, new Uint8Array(1_000_000)));
        await sleep(250);
        if (n === 0) continue; // the leader has answered a moment ago, so a change would still go to it
        const since = world.now();
        increments.push(counter.increment("count").then(() => world.now() - since, () => Infinity));
      }
      const tookMs = await Promise.all(increments);
      assert(tookMs.every((ms) => ms < 2_000), `${tookMs.map(Math.round)}`);
      await Promise.all(writes);
      world.resumeNode(nodeName(leader));
    }),
);

testWithSubstitutes(
  "nodes that read a value for seconds at 1 MiB a second count as alive, for the client and for their peers",
  () =>
    onStage({ nodes: 3, node: { partitions: 1 } }, async ({ cluster, sleep }) => {
      const writer = await cluster.connect({ to: [0] });
      const reader = await cluster.connect({ to: [0] });
      await sleep(3_000);
      substituteMethod(
        SimulatedStream.prototype,
        "write",
        (write) =>
          async function (this: SimulatedStream, bytes) {
            const part = bytes.subarray(0, 32 * 1024);
            await sleep(transferMs(part.length));
            return await write.call(this, part);
          },
      );
      let closed = 0;
      substituteMethod(SimulatedStream.prototype, "close", (close) =>
        function (this: SimulatedStream) {
          closed++;
          close.call(this);
        });
      let isWritten = false;
      const writes = Promise.all(
        ["a", "b"].map((key) => writer.put(key, new Uint8Array(3 << 20), { w: 3, timeoutMs: 30_000 })),
      ).finally(() => isWritten = true);
      while (!isWritten) await Promise.all([reader.get("small", { timeoutMs: 30_000 }), sleep(250)]);
      await writes;
      assertEquals(closed, 0);
    }),
);
