import { assert, assertEquals, assertNotEquals } from "../../../storage/util/testing/assert.ts";
import { MESSAGES } from "../../../net/testing/messages.ts";
import { planOf } from "../plans/plan.ts";
import { type Report, simulate } from "../simulate.ts";
import { READINGS } from "../../../net/test_cluster/instruments/tap.ts";
import { timelineOf, watch, type Watched } from "./timeline.ts";
import type { TimelineEvent } from "./timeline_events.ts";
import { fault } from "../planted/script.ts";
import { printTimeline } from "./timeline_text.ts";

const FAULTS = [
  "message-loss",
  "message-duplication",
  "message-reordering",
  "connection-reset",
  "two-way-partition",
  "kill",
  "pause",
  "join",
] as const;
const DRAWN = planOf(2, { nodes: 4, ops: 60, engine: "memory", faults: FAULTS });
/** Adds a long reordering fault, because the randomly generated ones may be too short to affect any message. */
const PLAN = { ...DRAWN, faults: [fault("message-reordering", "all", 0, 2_000, 0.1), ...DRAWN.faults] };
const eyes = watch();
const report = await simulate(PLAN, eyes);
const events = timelineOf(eyes, report);

function ofType<T extends TimelineEvent["type"]>(timeline: readonly TimelineEvent[], type: T) {
  return timeline.filter((event): event is Extract<TimelineEvent, { type: T }> => event.type === type);
}

/** The message types that are sent only in special cases, so the test does not require them in the timeline. */
const RARE = [
  "refused",
  "failed",
  "keep",
  "read-hint",
  "stored",
  "change",
  "changed",
  "apply",
  "applied",
  "notice",
  "renew",
  "renewed",
  "listed",
  "transact",
  "transacted",
];

/** Returns the parts of a history that are missing in its timeline. */
function lacking(timeline: readonly TimelineEvent[], { messages, lines }: Watched, of: Report): string[] {
  const calls = new Set(ofType(timeline, "call").map(({ id }) => id));
  const faults = new Set(ofType(timeline, "fault").map(({ atMs, text }) => `${atMs} ${text}`));
  const names = new Set(ofType(timeline, "message").map(({ message }) => message));
  const sizeOf = (sizes: readonly { readonly sizeBytes: number }[]) =>
    sizes.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  const sent = sizeOf(
    messages.filter(({ what }) => what !== "again").map(({ bytes }) => ({ sizeBytes: bytes.length })),
  );
  const told = sizeOf(ofType(timeline, "message").filter(({ fate }) => fate !== "again"));
  return [
    ...of.operations.filter(({ id }) => !calls.has(id)).map(({ id }) => `call #${id}`),
    ...of.faultLog.filter(({ atMs, what }) => !faults.has(`${atMs} ${what}`)).map(({ what }) => what),
    ...MESSAGES.map(({ name }) => name).filter((name) => !names.has(name) && !RARE.includes(name)),
    ...["connect", "accept", "end", "reset"].filter((name) => !names.has(name)),
    ...(names.has("bytes") ? ["what some bytes mean"] : []),
    ...(sent === told ? [] : [`${sent - told} bytes`]),
    ...(ofType(timeline, "log").length === lines.length ? [] : ["log lines"]),
  ];
}

Deno.test("timeline: it contains every call, fault, message type and byte of a history", () => {
  assert(report.operations.length >= 60 && report.faultLog.length >= 5, "too few calls or faults");
  assertEquals(lacking(events, eyes, report), []);
  const fates = new Set(ofType(events, "message").map(({ fate }) => fate));
  for (const fate of ["arrived", "lost", "stray", "again"] as const) assert(fates.has(fate), fate);
});

Deno.test("timeline: planted bugs: the timeline lacks a message type, a call or a fault; the test detects each gap", () => {
  for (const [number, { name }] of READINGS) {
    if (RARE.includes(name)) continue;
    const readings = new Map([...READINGS].filter(([other]) => other !== number));
    const lacks = lacking(timelineOf(eyes, report, readings), eyes, report);
    assert(lacks.includes(name) && lacks.includes("what some bytes mean"), `${name}: ${lacks}`);
  }
  const { operations, faultLog } = report;
  assertEquals(lacking(timelineOf(eyes, { ...report, operations: operations.slice(1) }), eyes, report), [
    "call #0",
  ]);
  const [first] = faultLog;
  assertEquals(lacking(timelineOf(eyes, { ...report, faultLog: faultLog.slice(1) }), eyes, report), [
    first!.what,
  ]);
});

Deno.test("timeline: events are sorted by time, and recording them does not change the history", async () => {
  const times = events.map(({ atMs }) => atMs);
  assertEquals(times, times.toSorted((a, b) => a - b));
  assertEquals((await simulate(PLAN)).traceHash, report.traceHash);
  assertNotEquals((await simulate({ ...PLAN, seed: 3 })).traceHash, report.traceHash);
});

Deno.test("timeline: every client appears in the messages, and most calls send a request at their start time", () => {
  const parties = new Set(ofType(events, "message").flatMap(({ from, to }) => [from, to]));
  for (const { client } of report.operations) assert(parties.has(client), client);
  const calls = ofType(events, "call");
  const sent = ofType(events, "message").filter(({ group }) => group === "request");
  const direct = calls.filter(({ who, key, atMs }) =>
    sent.some((event) => event.from === who && event.key === key && event.atMs === atMs)
  );
  assert(direct.length > calls.length / 2, `${direct.length} of ${calls.length}`);
});

Deno.test("timeline: the text has two lines per call and one per fault, and says how many it leaves out", () => {
  const all = printTimeline(events, { all: true }).trimEnd().split("\n");
  const calls = ofType(events, "call");
  assertEquals(all.length, events.length + calls.filter(({ endMs }) => endMs !== null).length);
  const text = printTimeline(events).trimEnd().split("\n");
  const left = [...text.at(-1)!.matchAll(/(\d+) /g)].reduce((sum, [, count]) => sum + Number(count), 0);
  assertEquals(text.length - 1 + left, all.length);
  for (const { id } of calls) {
    assertEquals(text.filter((line) => line.includes(` #${id} `)).length, 2, `#${id}`);
  }
  assertEquals(text.filter((line) => line.slice(11, 13) === "!!").length, report.faultLog.length);
  assertEquals(text.filter((line) => line.includes("gossiper.gossip")), []);
});

Deno.test("timeline: a history that never settles can be printed, however long it is", () => {
  const many = Array(200_000).fill({ type: "log", atMs: 1, who: "node1", level: "warn", text: "again" });
  assertEquals(printTimeline(many).trimEnd().split("\n").length, many.length);
});

Deno.test("timeline: the text can be limited to a period of time, or to one key", () => {
  const timeOf = (line: string) => Number(line.slice(0, 10));
  const lines = printTimeline(events, { fromMs: 5_000, toMs: 9_000, all: true }).trimEnd().split("\n");
  assert(lines.length > 10 && lines.every((line) => timeOf(line) >= 5_000 && timeOf(line) <= 9_000));
  const keys = new Set(report.operations.map(({ key }) => key));
  const { key } = ofType(events, "message").find(({ message }) => message === "write")!;
  assert(key !== null && keys.size > 1);
  const about = printTimeline(events, { key });
  assert(about.includes(` write ${key} `) && about.includes(" !! "));
  for (const other of keys) {
    assertEquals(new RegExp(`(get|put|read|write) ${other}\\b`).test(about), other === key, other);
  }
});

const VIOLATED = {
  checker: "lost write",
  key: report.operations[3]!.key,
  detail: "#3 1.0..2.0 c0: put key0 = c0.1 -> ok; missing from #5 3.0..4.0 c1: get key0 -> []",
};

Deno.test("timeline: the calls involved in a violation are marked, and the violation is placed at the end of the last of these calls", () => {
  const timeline = timelineOf(eyes, { ...report, violations: [VIOLATED] });
  const violation = ofType(timeline, "violation")[0]!;
  const ends = [3, 5].map((id) => report.operations[id]!.endMs);
  assertEquals([violation.calls, violation.atMs], [[3, 5], Math.max(...ends)]);
  const marked = printTimeline(timeline).split("\n").filter((line) => line.slice(11, 13) === "XX");
  assertEquals(marked.length, 5);
  assert(marked.some((line) => line.includes("lost write: #3")));
});

Deno.test("timeline: the lines of the text are sorted by time, and their columns are aligned", () => {
  const shown: TimelineEvent[] = [
    { type: "fault", atMs: 5, who: ["node3"], text: "pause node3" },
    {
      ...{ type: "call", atMs: 12.5, endMs: 20, who: "c1", id: 4, text: "put key0 = c1.7, W 2", key: "key0" },
      ...{ outcome: "ok", result: "ok", isViolated: false },
    },
    {
      ...{
        type: "message",
        atMs: 13,
        endMs: 13.4,
        from: "node2",
        to: "node3",
        connection: 1,
        group: "replica",
      },
      ...{ message: "write", text: "", key: "key3", sizeBytes: 214, fate: "arrived", held: false },
    },
    {
      ...{
        type: "message",
        atMs: 14,
        endMs: 14.4,
        from: "node2",
        to: "node1",
        connection: 2,
        group: "replica",
      },
      ...{ message: "write", text: "", key: "key3", sizeBytes: 214, fate: "lost", held: false },
    },
    { type: "log", atMs: 15, who: "node1", level: "warn", text: "a peer left" },
  ];
  assertEquals(
    printTimeline(shown),
    [
      "     5.000 !! node3          pause node3",
      "    12.500    c1             #4 put key0 = c1.7, W 2",
      "    13.000    node2 > node3  write key3 (214 bytes, 0.4 ms)",
      "    14.000  ! node2 > node1  write key3 (214 bytes, LOST)",
      "    15.000    node1          warn: a peer left",
      "    20.000    c1             #4 put key0 = c1.7 -> ok (7.5 ms)",
      "",
    ].join("\n"),
  );
});
