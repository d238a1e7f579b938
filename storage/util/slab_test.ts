import * as fc from "fast-check";
import { assert, assertEquals } from "./testing/assert.ts";
import { Slab } from "./slab.ts";

Deno.test("slab: take() returns zeroed arrays of the requested size that share no bytes", async () => {
  await fc.assert(fc.property(fc.array(fc.nat({ max: 40 })), (sizes) => {
    const slab = new Slab(64, 32);
    const chunks = sizes.map((size, index) => {
      const chunk = slab.take(size);
      assert(chunk.every((byte) => byte === 0));
      return chunk.fill(index + 1);
    });
    assertEquals(chunks.map((chunk) => chunk.length), sizes);
    chunks.forEach((chunk, index) => assert(chunk.every((byte) => byte === ((index + 1) & 255))));
  }));
});
