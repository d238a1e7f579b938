import { HexCache } from "./hex_cache.ts";
import { assertEquals } from "./testing/assert.ts";

Deno.test("a HexCache tells apart ids that differ in any one byte, even if they share a slot", () => {
  const cache = new HexCache(24, 2);
  const zeros = new Uint8Array(24);
  for (let at = 0; at < zeros.length; at++) {
    for (const id of [zeros, zeros.with(at, 8), zeros]) {
      assertEquals(cache.read(Uint8Array.of(9, ...id, 9), 1), id.toHex());
    }
  }
});
