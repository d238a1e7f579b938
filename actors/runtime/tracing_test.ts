import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { FakeClock } from "./testing/fake.ts";
import { parseTraceparent, traceIdOf, Tracer } from "./tracing.ts";

function traceIdsOf(process: string): string[] {
  const tracer = new Tracer({ node: "n", process, clock: new FakeClock() });
  tracer.sample = 1;
  return Array.from({ length: 100 }, () => traceIdOf(tracer.begin()!));
}

Deno.test("a sampler that looks at any one bit of the trace ids keeps about half of the traces", () => {
  const ids = traceIdsOf("1").map((id) => BigInt(`0x${id}`));
  for (let bit = 0n; bit < 128n; bit++) {
    const kept = ids.filter((id) => id >> bit & 1n).length;
    assert(kept >= 30 && kept <= 70, `bit ${bit} is set in ${kept} of 100 ids`);
  }
});

Deno.test("trace ids depend only on the process, and two processes share none", () => {
  assertEquals(traceIdsOf("1"), traceIdsOf("1"));
  assertEquals(new Set([...traceIdsOf("1"), ...traceIdsOf("2")]).size, 200);
});

Deno.test("a traceparent of a later version may have further fields, but one of version 00 may not", () => {
  const fields = `${"1".repeat(32)}-${"2".repeat(16)}-01`;
  const expected = fields.replaceAll("-", "");
  for (const text of [`00-${fields}`, `01-${fields}`, `01-${fields}-more`]) {
    assertEquals(parseTraceparent(text)?.toHex(), expected, text);
  }
  for (const text of [`00-${fields}-more`, `01-${fields}more`, `ff-${fields}`]) {
    assertEquals(parseTraceparent(text), null, text);
  }
});
