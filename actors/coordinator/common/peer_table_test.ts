import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { PEER_TIMEOUT_MS, PROBE_MS, RECOVERY_MS } from "../../calls/timeouts.ts";
import type { PeerTable } from "./peer_table.ts";
import { operationStage, ringOf } from "../testing/operation_stage.ts";

const ALL = ["a", "b", "c", "d"];

/** The table of node a, after one probe of each named node. */
function begin(tookMs: Record<string, number> = {}) {
  const stage = operationStage("a", ringOf(ALL));
  for (const [node, ms] of Object.entries(tookMs)) stage.peers.onProbed(node, -ms);
  return { ...stage, rank: (nodes: string) => stage.peers.rank([...nodes]).join("") };
}

Deno.test("peers: this node ranks first, and then the others by their speed", () => {
  assertEquals(begin({ b: 140, c: 20, d: 1 }).rank("bcda"), "adcb");
});

Deno.test("peers: equally fast nodes share the requests, and a slow one gets none", () => {
  const { messenger } = begin({ b: 20, c: 25, d: 140 });
  const list = messenger.preferenceListOf(Uint8Array.of(1));
  assertEquals(new Set(Array.from({ length: 6 }, () => messenger.nextOrder(list)[1])), new Set("bc"));
});

Deno.test("peers: a fast node ranks last while it is down, lost, disconnected, demoted or silent", () => {
  const failures: ((peers: PeerTable) => void)[] = [
    (peers) => peers.onLiveness("b", "down"),
    (peers) => peers.detectLoss("b", 0),
    (peers) => peers.onBroken("b"),
    (peers) => peers.onLeaderPriority("b", { demotionReason: "slow" }),
    (peers) => peers.onProbe("b", true),
  ];
  for (const failure of failures) {
    const { peers, time, rank } = begin({ b: 1, c: 20 });
    time.now += PEER_TIMEOUT_MS;
    failure(peers);
    time.now += 100;
    assertEquals(rank("bc"), "cb", `${failure}`);
    peers.onLiveness("b", "alive");
    peers.onLeaderPriority("b", {});
    peers.onHeard("b");
    assertEquals(rank("cb"), "bc", `${failure}`);
  }
});

Deno.test("peers: a node that has refused a write ranks behind its equals for a while, but before a far node", () => {
  const { peers, time, rank } = begin({ b: 20, c: 20, d: 140 });
  peers.onWriteRefused("b");
  assertEquals(rank("dbc"), "cbd");
  time.now += RECOVERY_MS;
  assertEquals(rank("dbc"), "bcd");
});

Deno.test("peers: a burst of quick answers does not make a slow node fast, but steady ones do", () => {
  const { peers, time, rank } = begin({ b: 500, c: 1 });
  const answerEvery = (ms: number) => {
    for (let n = 0; n < 100; n++) peers.onProbed("b", (time.now += ms) - 1);
    return rank("bc");
  };
  assertEquals([answerEvery(1), answerEvery(PROBE_MS)], ["cb", "bc"]);
});

Deno.test("peers: a pause of this process makes no peer slow or lost, before or after the overdue beat", () => {
  const { peers, time } = begin({ b: 1 });
  assertEquals(peers.onBeat(), 0);
  time.now = 5_000;
  for (const lateMs of [5_001 - PROBE_MS, 0]) {
    time.now++;
    peers.onProbed("b", 0);
    assertEquals([peers.latencyMs("b"), peers.detectLoss("c", 0), peers.onBeat()], [1, false, lateMs]);
  }
  for (; time.now < 5_000 + PEER_TIMEOUT_MS; time.now += PROBE_MS) peers.onBeat();
  assertEquals(peers.detectLoss("c", 0), true);
});

Deno.test("peers: a beat probes the nodes that are in use or silent, and one idle node", () => {
  const { peers } = begin();
  const beat = (answering: string) => {
    const due = peers.toProbe();
    for (const node of due) peers.onProbe(node, true);
    for (const node of answering) peers.onProbed(node, 0);
    return due.join("");
  };
  peers.onRequest("d");
  assertEquals([beat("d"), beat("bc"), beat("")], ["dc", "cb", ""]);
});

Deno.test("peers: a request is repeated after four times the latency of the fastest remote replica, but after 500 ms at the latest", () => {
  const { peers } = begin({ b: 10, c: 300 });
  assertEquals(["abc", "ac", "a"].map((some) => peers.resendMs([...some])), [40, 500, 0]);
});

Deno.test("peers: a new ring makes the table forget everything about nodes that are not in it", () => {
  const { peers, messenger, time } = begin({ b: 8, c: 8 });
  time.now += PEER_TIMEOUT_MS;
  for (const node of ALL) {
    peers.detectLoss(node, 0);
    peers.onLiveness(node, "down");
  }
  messenger.setRing(ringOf(["a", "b"]));
  const known = [..."abc"].map((node) => [peers.latencyMs(node), peers.isLost(node), peers.isDown(node)]);
  assertEquals(known, [[0, false, false], [8, true, true], [0, false, false]]);
});

Deno.test("peers: a process that is held up again and again still finds a hung peer lost", () => {
  const { peers, time } = begin();
  for (let beat = 0; beat <= PEER_TIMEOUT_MS / PROBE_MS; beat++) {
    time.now = 3 * PROBE_MS * beat;
    peers.onBeat();
  }
  assertEquals(peers.detectLoss("b", 0), true);
});

Deno.test("peers: reads that begin together ask the same peer, and later ones ask the other", async () => {
  const { messenger, peers } = operationStage("a", ringOf(["a", "b", "c"]));
  const list = messenger.preferenceListOf(Uint8Array.of(1));
  const askTogether = () =>
    Promise.resolve([1, 2, 3, 4].map(() => messenger.nextReadOrder(list)[1]).join(""));
  assertEquals([await askTogether(), await askTogether()], ["bbbb", "cccc"]);
  assertEquals(messenger.nextReadOrder(list)[1], "b");
  peers.onBroken("b");
  assertEquals(await askTogether(), "cccc");
});
