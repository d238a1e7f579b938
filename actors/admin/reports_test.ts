import { ringOf } from "../dynamo/ring/testing/rings.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { oneForOne, playOthers, stage } from "../runtime/testing/stage.ts";
import { RecentHistory } from "./recent_events.ts";
import type { Operator } from "./options.ts";
import type { NodeSummary } from "../messages/overview.ts";
import type { MemberState } from "../messages/operator_protocol.ts";
import type { Problem } from "../admin_rules/health_report.ts";
import { overview } from "./views.ts";
import { groupTransfers, type KnownCluster, Reports } from "./reports.ts";

/** Makes overviews, and remembers them. */
class Overviews extends Reports {
  readonly past = new RecentHistory(3_600);

  next(known: KnownCluster, nowMs: number, wallMs: number) {
    const now = this.overview(known, nowMs, wallMs);
    return { ...now, news: this.past.add(now) };
  }
}

const member = (id: string, liveness: MemberState["liveness"] = "alive"): MemberState => (
  { id, address: `${id}:3001`, zone: "z", weight: 1, owns: 4, liveness, incarnation: 0, silentMs: 0 }
);
const known = (...members: MemberState[]): KnownCluster => ({
  ...{ node: "a", cluster: "shop", clusterId: "0", ring: { epoch: 1, checksum: 1 }, underReplicated: false },
  ...{ quorum: { n: 3, r: 2, w: 2, sloppy: true }, members, change: null },
  emptyNode: {
    address: "127.0.0.1:3009",
    help: { purpose: "start an empty node", command: "denamo server -p 3009" },
  },
});
const summary = (more: Partial<NodeSummary> = {}): NodeSummary => ({
  ...{
    uptimeMs: 1_000,
    version: "1.0.0",
    totalBytes: 2,
    problems: [],
    reads: 0,
    writes: 0,
    failures: 0,
    p99Ms: null,
    repairs: 0,
    oldestComparedMs: 0,
    incompatibilities: [],
    dashboard: null,
  },
  ...{ keys: 1, diskBytes: 1, freeBytes: 1, hints: [], cpuMs: 0, residentBytes: 1, ...more },
});
const problem = (code: Problem["code"], member: string | null, message: string): Problem => (
  { code, member, severity: "degraded", message, forMs: 5, help: [] }
);

Deno.test("overview: rates are calculated from the counters of two reports, and stay right when a restart resets the counters", () => {
  const overviews = new Overviews();
  overviews.add("a", summary({ reads: 100, cpuMs: 50 }), 0);
  overviews.add("a", summary({ reads: 300, cpuMs: 150, uptimeMs: 3_000 }), 2_900); // this report arrived late
  assertEquals(overviews.next(known(member("a")), 2_000, 7).members[0]!.rates, {
    ...{ reads: 100, writes: 0, failures: 0, repairs: 0, cpu: 0.05 },
  });
  overviews.add("a", summary({ reads: 10, uptimeMs: 500 }), 4_000);
  const { sample, news } = overviews.next(known(member("a")), 4_000, 9);
  assertEquals(sample.reads, 20);
  assertEquals(news.map(({ text }) => text), ["a:3001 was restarted"]);
});

Deno.test("overview: a problem that several members report is shown once, and the worst problem comes first", () => {
  const overviews = new Overviews();
  const down = problem("member-down", "c:3001", "c:3001 is down");
  overviews.add("a", summary({ problems: [down] }), 0);
  const failing: Problem = { ...problem("no-quorum", null, "no key can be read"), severity: "failing" };
  overviews.add("b", summary({ problems: [{ ...down, forMs: 9 }, failing] }), 0);
  const { severity, problems } = overviews.next(known(member("a"), member("b"), member("c", "down")), 0, 0);
  assertEquals(severity, "failing");
  assertEquals(problems.map(({ code, by, forMs }) => [code, by, forMs]), [
    ["no-quorum", ["b:3001"], 5],
    ["member-down", ["a:3001", "b:3001"], 9],
  ]);
});

Deno.test("overview: a member that is down or silent shows no statistics, and the hints that it holds are not counted", () => {
  const overviews = new Overviews();
  const hints = [{ node: "c", count: 7, bytes: 70 }];
  for (const id of ["a", "b"]) overviews.add(id, summary({ hints }), 0);
  assertEquals(overviews.next(known(member("a"), member("b")), 1_000, 0).sample.hints, 14);
  const { members, sample } = overviews.next(known(member("a"), member("b", "down")), 1_000, 0);
  assertEquals([members[1]!.summary, sample.hints], [null, 7]);
  assertEquals(overviews.next(known(member("a"), member("b")), 60_000, 0).sample.hints, 0);
});

Deno.test("overview: a report is overdue once its member misses a later request or is suspect, and then counts in no rate", () => {
  const overviews = new Overviews();
  const report = (atMs: number) =>
    overviews.add("a", summary({ uptimeMs: atMs, reads: atMs, p99Ms: 4 }), atMs);
  const seen = (liveness: MemberState["liveness"] = "alive") => {
    const { members, sample } = overviews.next(known(member("a", liveness)), 9_000, 0);
    return [members[0]!.overdueMs, sample.reads, sample.p99Ms, sample.partial?.counted];
  };
  report(1_000);
  report(4_000);
  overviews.miss("a", 3_000);
  assertEquals(seen(), [undefined, 1_000, 4, undefined]);
  assertEquals(seen("suspect"), [5_000, 0, null, 0]);
  overviews.miss("a", 6_000);
  assertEquals(seen(), [5_000, 0, null, 0]);
  report(9_000);
  assertEquals(seen(), [undefined, 1_000, 4, undefined]);
});

Deno.test("overview: a problem does not count as solved because its member has stopped reporting", () => {
  const overviews = new Overviews();
  overviews.add("b", summary({ problems: [problem("disk-full", null, "the store takes no writes")] }), 0);
  overviews.next(known(member("a"), member("b")), 0, 0);
  const { news } = overviews.next(known(member("a"), member("b", "down")), 0, 0);
  assertEquals(news.map(({ text }) => text), ["b:3001 is down"]);
});

Deno.test("overview: a sample has the figures of each member that reports, unless the cluster is large", () => {
  const overviews = new Overviews();
  const members = [..."abcdefghi"].map((id, ordinal) => ({ ...member(id), ordinal }));
  overviews.add("a", summary({ p99Ms: 4 }), 0);
  overviews.add("c", summary(), 0);
  overviews.add("c", summary({ uptimeMs: 2_000, reads: 5, failures: 1, repairs: 2 }), 0);
  const { sample } = overviews.next(known(...members.slice(0, 8)), 0, 0);
  assertEquals(sample.members, { 0: [0, 4, 0, 0], 2: [6, null, 0, 2] });
  assertEquals(overviews.next(known(...members), 0, 0).sample.members, undefined);
});

Deno.test("overview: each change in the cluster is reported once", () => {
  const overviews = new Overviews();
  const moves = { since: 2, leaving: [], isGone: false, copying: 1, settling: 0, bytesLeft: 1, away: [] };
  const change = { ...moves, joining: ["c"], hintsLeft: null, flows: [] };
  const full = problem("disk-full", null, "the store takes no writes");
  const steps: [KnownCluster, readonly Problem[], string[]][] = [
    [known(member("a"), member("b")), [], []],
    [known(member("a"), member("b", "suspect")), [], ["b:3001 does not answer"]],
    [known(member("a"), member("b", "down")), [], ["b:3001 is down"]],
    [known(member("a"), member("b")), [full], ["b:3001 is alive again", "the store takes no writes"]],
    [known(member("a"), member("b")), [], ["solved: the store takes no writes"]],
    [{ ...known(member("a"), member("b"), member("c")), change }, [], ["c:3001 has begun to join"]],
    [known(member("a"), member("b"), member("c")), [], ["the membership change is complete"]],
    [known(member("a"), member("c")), [], ["b:3001 is no longer a member"]],
    [known(member("a"), member("c")), [], []],
  ];
  for (const [state, problems, expected] of steps) {
    overviews.add("a", summary({ problems }), 0);
    assertEquals(overviews.next(state, 0, 0).news.map(({ text }) => text), expected);
  }
  assertEquals(overviews.past.news.length, steps.flatMap(([, , expected]) => expected).length);
});

Deno.test("overview: a cancelled change is never reported as complete, and its members as still there", () => {
  const moves = { since: 2, copying: 1, settling: 0, bytesLeft: 1, away: [], hintsLeft: null, flows: [] };
  const settling = { ...moves, joining: [], leaving: [], isGone: false };
  const all = known(member("a"), member("b"));
  const cases = [
    [{ leaving: ["b"], isGone: true }, all, "the removal of b:3001 has begun", "b:3001 is still a member"],
    [{ leaving: ["b"] }, all, "b:3001 has begun to leave", "b:3001 is still a member"],
    [{ joining: ["b"] }, known(member("a")), "b:3001 has begun to join", "b:3001 is no longer a member"],
  ] as const;
  for (const [change, after, begun, outcome] of cases) {
    // Partitions that had already moved may still be settling after the cancellation.
    for (const rest of [null, settling]) {
      const overviews = new Overviews();
      overviews.next(after, 0, 0);
      overviews.next({ ...all, ring: { epoch: 2, checksum: 2 }, change: { ...settling, ...change } }, 0, 0);
      const cancelled = { ...after, ring: { epoch: 3, checksum: 3 }, cancelEpoch: 3 };
      overviews.next({ ...cancelled, change: rest }, 0, 0);
      overviews.next(cancelled, 0, 0);
      assertEquals(overviews.past.news.map(({ text }) => text), [
        begun,
        "a membership change was cancelled",
        outcome,
      ]);
    }
  }
});

Deno.test("overview: a node remembers a limited number of measurements, and of changes in the cluster", () => {
  const overviews = new Overviews();
  for (let at = 0; at < 5_000; at++) {
    overviews.next(known(member("a"), member("b", at % 2 === 0 ? "alive" : "down")), at, at);
  }
  const { samples, news } = overviews.past;
  assert(samples.length <= 3_960 && samples.length >= 3_600, `${samples.length}`);
  assert(news.length <= 550 && news.length >= 500, `${news.length}`);
  assertEquals(samples.at(-1)!.atMs, 4_999);
});

Deno.test("overview: moving partitions are counted for each pair of old and new owner", () => {
  const transfers = [["a", "b"], ["a", "b"], [null, "b"]] as const;
  assertEquals(groupTransfers(transfers.map(([from, to], partition) => ({ partition, from, to }))), [
    { from: "a", to: "b", partitions: 2 },
    { from: null, to: "b", partitions: 1 },
  ]);
});

Deno.test("overview: in a large cluster, few members are asked at a time, and all of them in turn", () => {
  const members = Array.from({ length: 40 }, (_, index) => member(`m${index}`));
  const reports = new Reports();
  const asked = new Set<string>();
  for (let round = 1; round <= 4; round++) {
    const chosen = reports.choose(members, round);
    assert(chosen.length <= 10);
    chosen.forEach((id) => asked.add(id));
  }
  assertEquals(asked.size, 40);
});

Deno.test("overview: a member that hangs does not delay the reports of the others", async () => {
  const ring = ringOf(3);
  const [own, second, third] = ring.members.map(({ id }) => id) as [string, string, string];
  const news = ring.members.map(({ id: node }) => ({ node, liveness: "alive", incarnation: 0, silentMs: 0 }));
  const actor = (name: string, handlers: object): ActorSpec<never> => (
    { name, start: () => handlers as never }
  );
  const operator: ActorSpec<never> = {
    name: "operator",
    reentrant: true,
    start(context) {
      const options = {
        node: own,
        member: ring.members[0],
        flags: {},
        seeds: [],
        quorum: { r: 2, w: 2, sloppy: true },
        addresses: { of: () => "" },
        current: () => ({ ring }),
      };
      const self = { context, options, ringManager: context.ref("ring_manager") } as unknown as Operator;
      return { summary: () => summary(), overview: () => overview(self, new Reports()) } as never;
    },
  };
  const { system, clock } = await stage(
    oneForOne(
      actor("ring_manager", { current: () => ({ ring }) }),
      actor("gossiper", { describe: () => news }),
      operator,
    ),
    own,
  );
  playOthers(system, ({ to }) => to.node === third ? undefined : summary());
  const found = system.ref<{ overview: [object, { members: { id: string; summary: object | null }[] }] }>(
    "operator",
  )
    .ask("overview", {}, { timeoutMs: 5_000 });
  await clock.advance(1_000);
  const answered = (await found).members.filter(({ summary }) => summary !== null).map(({ id }) => id);
  assertEquals(answered, [own, second]);
  await system.stop();
});
