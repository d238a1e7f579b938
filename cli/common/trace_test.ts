import { assert, assertEquals, assertMatch } from "@std/assert";
import { fake } from "../../actors/runtime/testing/fake.ts";
import type { Span } from "../../actors/runtime/tracing.ts";
import { paint, width } from "./paint.ts";
import { run } from "../run.ts";
import { CliWorld } from "../testing/world.ts";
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

Deno.test("trace view: lines stay within 90 columns, even with long attributes, long errors, or steps that outlast the request", () => {
  const answers = [1, 2, 3, 4, 5].map((n) => `127.0.0.1:300${n} ok`);
  const text = waterfall(paint(true), [
    {
      ...span("write", null, 0, 10),
      attributes: { answers },
      error: "too few replicas ".repeat(9) + "answered",
    },
    { ...span("create the version as a hint", "write", 9, 500), node: "127.0.0.1:3001" },
  ]);
  assert(text.split("\n").every((line) => width(line) <= 90), text);
  assertMatch(text, /write .*3005 ok.*answered.*create the version/s);
});

Deno.test("--trace: the answer comes first, and a member that hangs delays the trace by only a second", async () => {
  for (const line of ["put -k a -v b", "get -k a", "del -k a"]) {
    const { environment, clock } = fake();
    const members = [{ address: "well:1" }, { address: "hung:1" }];
    const admin = { ring: { members }, trace: [span("replica", null, 0, 1)] };
    const world = new CliWorld({ environment, admin });
    const connect = world.connect.bind(world);
    world.connect = (address) => address === "hung:1" ? new Promise(() => {}) : connect(address);
    const ended = run([...line.split(" "), "--trace"], world);
    while (world.stdout === "") await clock.advance(1);
    assertEquals(world.stderr, "");
    await clock.advance(1_200);
    await ended;
    assertMatch(world.stderr, /replica .*\nhung:1 does not answer: the trace lacks its steps\n$/s);
  }
});
