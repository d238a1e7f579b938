import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { PEER_TIMEOUT_MS, PROBE_MS } from "../../calls/timeouts.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import type { KeyCall } from "../../messages/coordinator_protocol.ts";
import type { Keep } from "../../messages/key_requests.ts";
import { operationStage, OWNERS, ringOf } from "../testing/operation_stage.ts";
import { AWAITED_WRITES } from "./missed_writes.ts";
import { Replication } from "./replication.ts";

const [SELF, SECOND, THIRD] = OWNERS;
const FALLBACK = "d4".repeat(16);
const CALL = { key: Uint8Array.of(1), deadline: Infinity } as KeyCall;
const VERSION = { object: Uint8Array.of(2), gcRound: 0, isStored: true, fallbackFor: null };

type Stage = ReturnType<typeof operationStage> & { readonly fullQueues: NodeId[] };

function silentFor(silentMs: number): (stage: Stage) => void {
  return ({ peers, time }) => {
    peers.onProbe(THIRD, true);
    time.now = silentMs;
  };
}

/** What has happened to the third owner before the write, and whether it gets a hint. */
const CASES: readonly [state: string, prepare: (stage: Stage) => unknown, isAbsent: boolean][] = [
  ["is healthy", () => {}, false],
  ["has just been probed", silentFor(PROBE_MS), false],
  ["has been silent for almost a second", silentFor(PEER_TIMEOUT_MS - 1), false],
  ["has been silent for a second", silentFor(PEER_TIMEOUT_MS), true],
  ["has lost its connection", ({ peers }) => peers.onBroken(THIRD), true],
  ["is down", ({ peers }) => peers.onLiveness(THIRD, "down"), true],
  ["answers, but has a full queue", ({ fullQueues }) => fullQueues.push(THIRD), true],
];

/** Replicates a write that the first two owners acknowledge. Returns the targets of its hints and missed keys. */
function replicate(fallbacks: readonly NodeId[], prepare: (stage: Stage) => unknown) {
  const hints: Keep[] = [];
  const fullQueues: NodeId[] = [];
  const stage = operationStage(SELF, ringOf(OWNERS, fallbacks), (kind, { node }, body) => {
    if (kind === "keep") hints.push(body as Keep);
    return !fullQueues.includes(node);
  });
  prepare({ ...stage, fullQueues });
  const replication = new Replication(stage.messenger, CALL, 1, { kind: "sloppy", needed: 2 }, VERSION);
  replication.onAnswer(SELF, { ok: true });
  assertEquals(replication.conclude(), null);
  assertEquals(stage.missedKeys.counts(), []);
  replication.onAnswer(SECOND, { ok: true });
  assertEquals([replication.conclude(), replication.quorum.isSloppy], ["enough", false]);
  return {
    hinted: hints.map(({ target }) => target),
    listed: stage.missedKeys.counts().map(({ node }) => node),
  };
}

for (const code of ["overloaded", "unavailable", "unreadable", "wrong-epoch", "collected"] as const) {
  const isListed = code !== "wrong-epoch" && code !== "collected";
  Deno.test(`replication: the refusal ${code} lists ${isListed ? "the" : "no"} key, before or after the quorum`, () => {
    for (const isLate of [false, true]) {
      const { messenger, missedKeys } = operationStage(SELF, ringOf(OWNERS, []), () => true);
      const refusal = { ok: false, code, definite: true } as const;
      const replication = new Replication(messenger, CALL, 1, { kind: "sloppy", needed: 2 }, VERSION);
      if (!isLate) replication.onAnswer(THIRD, refusal);
      for (const owner of [SELF, SECOND]) replication.onAnswer(owner, { ok: true });
      assertEquals(replication.conclude(), "enough");
      if (isLate) messenger.missedWrites.onAnswer(1, THIRD, refusal);
      assertEquals(missedKeys.counts(), isListed ? [{ node: THIRD, count: 1 }] : []);
    }
  });
}

Deno.test("replication: a write stops waiting for an owner that has answered, or after many newer writes", () => {
  const { messenger: { missedWrites }, missedKeys } = operationStage(SELF, ringOf(OWNERS, []), () => true);
  const last = 2 * AWAITED_WRITES;
  for (let id = 0; id <= last; id++) missedWrites.awaitAnswers(id, encodeUtf8(`${id}`), [SECOND, THIRD]);
  const listsKey = (id: number, owner: NodeId) => {
    const before = JSON.stringify(missedKeys.counts());
    missedWrites.onAnswer(id, owner, { ok: false, code: "overloaded", definite: true });
    return JSON.stringify(missedKeys.counts()) !== before;
  };
  missedWrites.onAnswer(last, SECOND, { ok: true });
  assertEquals([listsKey(last, SECOND), listsKey(last, THIRD)], [false, true]);
  assertEquals([listsKey(0, THIRD), listsKey(AWAITED_WRITES, THIRD)], [false, true]);
});

for (const [state, prepare, isAbsent] of CASES) {
  Deno.test(`replication: an owner that ${state} gets ${isAbsent ? "a hint or a missed key" : "neither"}`, () => {
    const expected = isAbsent ? [THIRD] : [];
    assertEquals(replicate([], prepare), { hinted: [], listed: expected });
    const { hinted, listed } = replicate([FALLBACK], prepare);
    assertEquals([...hinted, ...listed], expected);
  });
}
