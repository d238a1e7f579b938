import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { LargeWrites } from "./large_writes.ts";

const HALF = LIMITS.largeWriteBytes / 2;

Deno.test("large writes: they begin in the order of their arrival, as room becomes free", () => {
  const writes = new LargeWrites<string>();
  const sizes = { a: HALF, b: HALF / 2, c: HALF, d: HALF / 2 };
  const admitted = Object.entries(sizes).map(([name, size]) => writes.admit(name, size, false));
  assertEquals(admitted, [true, true, false, false], "d would fit, but must not overtake c");
  assertEquals([writes.end("b"), writes.end("b"), writes.end("a")], [["c"], [], ["d"]]);
});

Deno.test("large writes: small writes and forwarded writes never wait", () => {
  const writes = new LargeWrites<string>();
  for (const name of ["a", "b", "c"]) writes.admit(name, HALF, false);
  assertEquals([writes.admit("small", 100, false), writes.admit("forwarded", HALF, true)], [true, true]);
  assertEquals([writes.end("small"), writes.end("a"), writes.end("forwarded")], [[], [], ["c"]]);
});

Deno.test("large writes: a write that gives up waiting lets the next one begin, and never begins itself", () => {
  const writes = new LargeWrites<string>();
  const sizes = { a: HALF, b: HALF / 2, c: HALF, d: HALF / 2 };
  for (const [name, size] of Object.entries(sizes)) writes.admit(name, size, false);
  assertEquals([writes.end("c"), writes.end("a")], [["d"], []]);
});
