/**
 * A node with the smallest allowed memory setting has short queues and small memtables. It must still handle concurrent
 * reads and writes of values of the maximum size, and keep serving small writes meanwhile.
 */

import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { onStage } from "../helpers/stage.ts";

Deno.test("least memory: twelve clients write and read the largest values at once, and small writes go on", () =>
  onStage({ nodes: 3, node: { memoryBytes: LIMITS.minMemoryBytes } }, async ({ cluster, sleep }) => {
    const value = new Uint8Array(LIMITS.valueBytes);
    const small = await cluster.connect();
    let isDone = false;
    const large = Promise.all(Array.from({ length: 12 }, async (_, n) => {
      const client = await cluster.connect();
      await client.set(`large ${n}`, value);
      assertEquals((await client.get(`large ${n}`)).bytes()?.length, value.length);
    })).finally(() => isDone = true);
    for (let n = 0; !isDone; n++) await Promise.all([small.set(`small ${n}`, "v"), sleep(10)]);
    await large;
  }));
