import { assertEquals } from "../../storage/util/testing/assert.ts";
import { needsPause } from "./rereader.ts";

Deno.test("the first pass needs no pause", () => {
  assertEquals(needsPause(1, null), false);
});

Deno.test("while the passes halve, only one of at most 256 keys gets a pause", () => {
  assertEquals(
    [needsPause(256, 1_000), needsPause(257, 1_000), needsPause(500, 1_000)],
    [true, false, false],
  );
});

Deno.test("once the passes no longer halve, one of at most 10,000 keys gets a pause", () => {
  assertEquals(
    [needsPause(501, 1_000), needsPause(10_000, 1_000), needsPause(10_001, 1_000)],
    [true, true, false],
  );
});
