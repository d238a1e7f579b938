import { CASES, WELL } from "../../../actors/admin/testing/health_cases.ts";
import { findProblems } from "../../../actors/admin/problems.ts";
import { begun, following, id, member, ringOf } from "../../../actors/dynamo/ring/testing/rings.ts";
import type { Ring } from "../../../actors/dynamo/ring/ring.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { groupProblems } from "./advice.js";
import { hintsInWords, thinned } from "./charts.js";
import { replicasInWords, upToDate } from "./replicas.js";
import { extendHistory, NO_HISTORY } from "./history.js";
import { otherDashboards } from "./source.js";
import { copiesInWords, marksOf, movesOf } from "./ring.js";
import { stepsOf } from "./slow.js";
import { FakeCluster } from "./testing/fake_cluster.ts";
import { actionOf } from "./health.js";

Deno.test("dashboard: a command that is suggested to fix a problem gets a button if the dashboard can run it", () => {
  const commands = CASES.flatMap(([, change]) => findProblems({ ...WELL, ...change }))
    .flatMap(({ help }) => help.map(({ command }) => command));
  const verbs = (isButton: boolean) =>
    new Set(
      commands.filter((command) => (actionOf(command) !== null) === isButton).map((command) =>
        command.split(" ")[1]
      ),
    );
  assertEquals(verbs(true), new Set(["force-remove", "cancel", "restore-votes"]));
  assertEquals(actionOf("denamo force-remove --machine 10.0.0.4 -p 3001")?.member, "10.0.0.4");
  assert(!verbs(false).has("cancel"));
  assertEquals(actionOf('denamo force-remove "[::1]:3003" -p 3001')?.member, "[::1]:3003");
  assertEquals(actionOf("denamo force-remove 127.0.0.1:3003 -p 3001")?.member, "127.0.0.1:3003");
});

Deno.test("dashboard: each piece of advice is given once, with a command for each member, also on several machines", () => {
  const absences = [4, 5].map((member) => ({ member, downMs: 60_000 }));
  const { problems, members } = new FakeCluster({ members: 10, absences }, 0).next();
  const groups = groupProblems(problems, members.map(({ address }) => address));
  assertEquals(groups.map(({ problems }) => problems[0]!.code), ["no-quorum", "member-down"]);
  assertEquals(groups[1]!.message, "10.0.0.14:3001 and 10.0.0.15:3001 are down");
  assertEquals(groups.map(({ steps }) => steps.map(({ commands }) => commands.length)), [[], [2, 2, 2]]);
});

Deno.test("dashboard: no command is lost when problems are joined", () => {
  const problems = CASES.flatMap(([, change]) => findProblems({ ...WELL, ...change }))
    .map((problem) => ({ ...problem, forMs: 0, by: [WELL.address] }));
  const steps = groupProblems(problems, WELL.ring.members.map(({ address }) => address))
    .flatMap(({ steps }) => steps);
  assertEquals(
    new Set(steps.flatMap(({ commands }) => commands.map(({ command }) => command))),
    new Set(problems.flatMap(({ help }) => help.map(({ command }) => command))),
  );
});

Deno.test("dashboard: a replacement at another address gets the letter and colour of the member, and the others keep theirs", () => {
  const marks = ({ members }: Ring, ...numbers: number[]) => numbers.map((i) => marksOf(members).get(id(i)));
  // With eight members, the ring has a ninth while the replacement lasts.
  const ring = ringOf(8);
  const before = marks(ring, 1, 2, 3, 8);
  assertEquals(before.map((mark) => mark.letter), ["A", "B", "C", "H"]);
  const change = { kind: "replace", id: id(2), member: member(9) } as const;
  assertEquals(marks(begun(ring, change), 1, 9, 3, 8), before);
  assertEquals(marks(following(ring, change), 1, 9, 3, 8), before);
});

Deno.test("dashboard: a replica is shown as outdated if it lacks a write that another replica has", () => {
  const replica = (answer: string, ...version: string[]) => ({ answer, version });
  const [a, b, c] = ["a:2 b:1", "a:2", "a:1 b:1"].map((version) => replica("found", ...version.split(" ")));
  assertEquals(upToDate([a!, b!, c!]), [true, false, false]);
  assertEquals(upToDate([a!, replica("missing"), replica("silent")]), [true, false, null]);
  assertEquals(upToDate([replica("missing"), replica("missing")]), [true, true]);
});

Deno.test("dashboard: when members are down, it shows the percentage of keys that have unavailable replicas", () => {
  const members = ["a", "b", "c", "d"].map((id) => ({ id, address: id, zone: "z" }));
  const ring = { members, owners: [[0, 1, 2], [1, 2, 3], [2, 3, 0], [3, 0, 1]] };
  const say = (...away: string[]) => copiesInWords(ring, new Set(away));
  assertEquals(say(), "All 3 replicas of every key are available.");
  assertEquals(say("a"), "For 75 % of the keys, only 2 of 3 replicas are available.");
  assertEquals(say("a", "b", "c"), "For 25 % of the keys, no replica is available.");
});

Deno.test("dashboard: if a partition gets an additional owner, the page shows that all other owners send data to it", () => {
  const flows = [{ from: "a", to: "b", partitions: 1 }, { from: null, to: "c", partitions: 3 }];
  const moves = movesOf({ flows, bytes: 80 }, true, ["a", "b", "c"]);
  assertEquals(moves.map(({ from, to, amount }) => [from, to, amount]), [
    ["a", "b", 20],
    ["a", "c", 30],
    ["b", "c", 30],
  ]);
});

Deno.test("dashboard: each step of a traced request is shown below its parent step, even if the clocks of the nodes differ", () => {
  const span = (id: string, parentId: string | null, node: string, startMs: number, durationMs: number) => (
    { traceId: "t", id, parentId, name: id, node, startMs, durationMs, attributes: {}, error: null }
  );
  const steps = stepsOf([
    span("replica", "root", "n2", 9_000, 4), // this clock is far ahead
    span("disk", "replica", "n2", 9_001, 2),
    span("version", "root", "n1", 101, 3),
    span("root", null, "n1", 100, 10),
  ]);
  assertEquals(steps.map(({ span, depth, fromMs }) => [span.id, depth, fromMs]), [
    ["root", 0, 0],
    ["version", 1, 1],
    ["replica", 1, 6],
    ["disk", 2, 7],
  ]);
});

Deno.test("dashboard: it explains why there are no hints only if the cluster has no fallbacks and no hints", () => {
  const explains = (members: number, hints: number) => {
    const overview = new FakeCluster({ members, absences: [{ member: 2, downMs: 60_000 }] }, 0).next();
    return hintsInWords({ hints }, overview).includes("No fallback");
  };
  assertEquals([explains(3, 0), explains(4, 0), explains(3, 1)], [true, false, false]);
});

Deno.test("dashboard: a chart point that combines samples shows their average count and highest latency", () => {
  const samples = Array.from({ length: 3_600 }, (_, index) => (
    {
      atMs: 2_000 * index,
      reads: index % 2,
      writes: 1,
      failures: 0,
      p99Ms: index === 7 ? 90 : null,
      hints: 0,
      repairs: 0,
      members: { 2: [index % 2, index % 20, 0, 0] },
    }
  ));
  const some = thinned(samples, { fromMs: 0, toMs: 7_200_000 });
  assert(some.length <= 182 && some.length >= 179);
  assertEquals([some[0]!.reads, some[0]!.writes, some[0]!.p99Ms, some[1]!.p99Ms], [0.5, 1, 90, null]);
  assertEquals(some[0]!.members, { 2: [0.5, 19, 0, 0] });
  assertEquals(thinned(samples, { fromMs: 0, toMs: 20_000 }).length, 11);
});

Deno.test("dashboard: a replica that gives no answer is no evidence that a key is missing or deleted", () => {
  const say = (...answers: string[]) =>
    replicasInWords(answers.map((answer) => (
      { answer: answer === "deleted" ? "found" : answer, siblings: [{ tombstone: answer === "deleted" }] }
    )));
  assertEquals(say("silent", "silent"), "No replica answered.");
  assertEquals(say("silent", "incomplete"), "No replica can tell whether it has this key.");
  assertEquals(say("missing", "missing"), "No replica has this key.");
  assertEquals(say("deleted", "missing"), "This key was deleted.");
  const rest = "Nothing is known about 1 replica.";
  assertEquals(say("missing", "silent"), `1 of 2 replicas does not have this key. ${rest}`);
  assertEquals(say("deleted", "unreadable"), `1 of 2 replicas has a tombstone. ${rest}`);
  assertEquals(say("found", "found", "silent"), `2 of 3 replicas have it. ${rest}`);
});

Deno.test("dashboard: another member gets a link only if the link leads to that member", () => {
  const ways = (here: string, address: string, ...dashboards: string[]) => {
    const members = dashboards.map((dashboard, id) => ({
      id,
      address,
      liveness: "alive",
      summary: { dashboard },
    }));
    return otherDashboards({ node: 0, members }, here).map(({ link, tunnel }: Record<string, string>) =>
      link ?? tunnel
    );
  };
  const [first, second] = ["http://127.0.0.1:9001/", "http://127.0.0.1:9002/"];
  assertEquals(ways(first, "127.0.0.1:3002", first, second), [second]);
  assertEquals(ways("http://localhost:81/", "127.0.0.1:3002", first, second), []);
  assertEquals(ways("http://localhost:81/", "node2:3001", first, first), ["ssh -L 81:127.0.0.1:9001 node2"]);
  assertEquals(ways("https://proxy/", "node2:3001", first, first), []);
  assertEquals(ways("https://proxy/", "node2:3001", "https://proxy/", "https://proxy/"), []);
  assertEquals(ways(first, "node2:3001", "https://node1:9001/", "https://node2:9001/"), [
    "https://node2:9001/",
  ]);
});

Deno.test("dashboard: the history takes each event once, has a gap where nothing was measured, and is of one cluster", () => {
  const at = (seconds: number, more = {}) => ({ atMs: 1_000 * seconds, reads: seconds, ...more });
  const overview = (sample: object, news: object[] = [], clusterId = "a") => ({ clusterId, sample, news });
  const reads = ({ samples }: { samples: { reads: number | null }[] }) => samples.map(({ reads }) => reads);
  const news = [at(6, { text: "b is down" })];
  const first = extendHistory(NO_HISTORY, overview(at(6), news), { samples: [at(3), at(6)], news });
  assertEquals([reads(first), first.news], [[3, 6], news]);
  const resumed = extendHistory(first, overview(at(12)), { samples: [at(3), at(6), at(9)], news });
  assertEquals([reads(resumed), resumed.news], [[3, 6, 9, 12], news]);
  const unmeasured = at(60, { partial: { counted: 0, members: 3 } });
  const restarted = extendHistory(resumed, overview(at(63)), { samples: [unmeasured], news: [] });
  assertEquals([reads(restarted), restarted.news.length], [[3, 6, 9, 12, null, null, 63], 2]);
  assertEquals(extendHistory(restarted, overview(at(66), [], "b"), null).samples, [at(66)]);
});

Deno.test("dashboard: the charts invent no figures for a short restart of the node", () => {
  const measured = { atMs: 3_000, reads: 5, hints: 2, members: { 0: [5, 4, 2, 1] } };
  const before = extendHistory(NO_HISTORY, { clusterId: "a", sample: measured, news: [] }, null);
  // A rate needs two reports, so the first sample of a node has zeros in place of rates.
  const partial = { counted: 0, members: 1 };
  const sample = { atMs: 9_000, reads: 0, hints: 7, members: { 0: [0, 4, 7, 0] }, partial };
  const after = extendHistory(before, { clusterId: "a", sample, news: [] }, { samples: [], news: [] });
  assertEquals(
    after.samples.map(({ reads, hints, members }: typeof sample) => [reads, hints, members?.[0]]),
    [
      [5, 2, [5, 4, 2, 1]],
      [null, null, undefined],
      [null, 7, [null, 4, 7, null]],
    ],
  );
});
