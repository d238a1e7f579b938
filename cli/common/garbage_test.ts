import { addTlsGarbage } from "../../net/sockets/tls_garbage.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { garbageCheck, ownHeap } from "./garbage.ts";

const MIB = 1024 * 1024;

/** Adds 1,000 MiB of garbage to the live data of a node with 400 MiB. */
function churn(liveMiB: number) {
  let [sizeMiB, maxMiB, collections] = [liveMiB, 0, 0];
  const collect = () => void (collections++, sizeMiB = liveMiB);
  const check = garbageCheck(() => 400 * MIB, { sizeBytes: () => sizeMiB * MIB, collect });
  for (let n = 0; n < 1_000; n++) {
    maxMiB = Math.max(maxMiB, ++sizeMiB);
    check();
  }
  return { maxMiB, collections };
}

Deno.test("garbage: it is collected when the process outgrows the node's memory, and not before", () => {
  assertEquals(churn(100), { maxMiB: 321, collections: 4 });
});

Deno.test("garbage: live data above the node's memory does not cause a collection at every check", () => {
  assertEquals(churn(2_000), { maxMiB: 2_251, collections: 4 });
});

Deno.test("garbage: the process counts its buffers and can free them, without a flag at its start", () => {
  const heap = ownHeap();
  const kept = [new Uint8Array(256 * MIB)];
  heap.collect();
  const beforeBytes = heap.sizeBytes();
  kept.length = 0;
  heap.collect();
  heap.collect(); // waits until the first collection has freed its buffers
  assert(heap.sizeBytes() < beforeBytes - 200 * MIB);
});

Deno.test("garbage: the native buffers of closed TLS sockets count, although V8 does not know them", () => {
  const heap = ownHeap();
  const beforeBytes = heap.sizeBytes();
  for (let count = 0; count < 100_000; count++) addTlsGarbage({}, MIB);
  assertEquals(Math.round((heap.sizeBytes() - beforeBytes) / (1024 * MIB)), 6);
});
