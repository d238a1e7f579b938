import fc from "fast-check";
import { assert, assertEquals } from "./testing/assert.ts";
import { Slab } from "./slab.ts";

Deno.test("slab: take() returns zeroed arrays of the requested size that share no bytes", () => {
  fc.assert(fc.property(fc.array(fc.nat({ max: 40 })), (sizes) => {
    const slab = new Slab(64, 32);
    const pieces = sizes.map((size, index) => {
      const piece = slab.take(size);
      assert(piece.every((byte) => byte === 0));
      return piece.fill(index + 1);
    });
    assertEquals(pieces.map((piece) => piece.length), sizes);
    pieces.forEach((piece, index) => assert(piece.every((byte) => byte === ((index + 1) & 255))));
  }));
});
