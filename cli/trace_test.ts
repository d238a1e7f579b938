import { assertEquals } from "@std/assert";
import type { Span } from "../actors/runtime/tracing.ts";
import { paint } from "./paint.ts";
import { waterfall } from "./trace.ts";

function span(id: string, parentId: string | null, startMs: number, durationMs: number): Span {
  return {
    traceId: "t",
    id,
    parentId,
    name: id,
    node: "n",
    startMs,
    durationMs,
    attributes: {},
    error: null,
  };
}

Deno.test("trace view: if clock skew places a span outside its parent span, the span is moved inside", () => {
  const spans = [
    span("request", null, 100, 50),
    span("slow", "request", 130, 60), // ends later than the request, which did not wait for it
    span("ahead", "request", 500, 10), // on a machine whose clock is ahead
    span("behind", "request", 3, 10),
    span("sync", "behind", 5, 4),
  ];
  const lines = waterfall(paint(false), spans).trimEnd().split("\n").slice(1);
  const seen = lines.map((line) =>
    line.trim().split(/\s+/).filter((word) => /^[a-z]{2,}$|^[\d.]+$/.test(word))
  );
  assertEquals(seen, [
    ["request", "0.00", "50.00"],
    ["behind", "0.00", "10.00"],
    ["sync", "2.00", "4.00"],
    ["slow", "30.00", "60.00"],
    ["ahead", "40.00", "10.00"],
  ]);
});
