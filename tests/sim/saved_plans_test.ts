/** Bugs that the simulator found. Each plan is the smallest one that still showed the bug. */

import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import type { CapturedPacket } from "../../storage/env/simulated/links.ts";
import { type Change, EngineError } from "../../storage/engine/engine.ts";
import { explainRun } from "./checkers/explain.ts";
import { Resent } from "./checkers/resent.ts";
import { replacementScope, replaceMethod } from "../../net/test_cluster/instruments/methods.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { type Plan, type PlannedCall, planOf } from "./plans/plan.ts";
import { simulate } from "./simulate.ts";
import { openEngine } from "../../storage/open.ts";
import { opening } from "../../net/test_cluster/instruments/engines.ts";

const SMALL = {
  nodes: 3,
  members: 3,
  engine: "memory",
  quorum: { n: 1, r: 1, w: 1 },
  sloppy: false,
  hintBytes: 0,
  keys: 1,
} as const;

function call([kind, atMs]: readonly [PlannedCall["kind"], number]): PlannedCall {
  return { kind, atMs, key: 0, informed: false, quorum: 0, sizeBytes: 0 };
}

const PLANS: Readonly<Record<string, Plan>> = {
  "a node that is killed during its start does not end the process that starts next": {
    ...SMALL,
    seed: 982718873,
    timeoutMs: 1000,
    clients: [],
    faults: [
      { kind: "bit-flip", atMs: 56, lastsMs: 11, nodes: [0], amount: 0.1485, draw: 1345046474 },
      { kind: "misdirected-read", atMs: 56, lastsMs: 10, nodes: [0], amount: 0.2378, draw: 1247809682 },
    ],
    forMs: 56,
  },
  "a duplicated answer is not taken for the answer to a repeated request": {
    ...SMALL,
    seed: 47602175,
    timeoutMs: 2000,
    clients: [
      [],
      [],
      ([["get", 2995], ["get", 3610], ["put", 3957], ["put", 4036], ["get", 4977], ["get", 5220], [
        "get",
        5567,
      ], ["put", 5861]] as const).map(call),
    ],
    faults: [
      { kind: "majority-partition", atMs: 2779, lastsMs: 4483, nodes: [1], amount: 0.7095, draw: 1493491858 },
      { kind: "cluster-power-cut", atMs: 3347, lastsMs: 20, nodes: [], amount: 0.2745, draw: 1942489204 },
      { kind: "pause", atMs: 6823, lastsMs: 2739, nodes: [0], amount: 0.934, draw: 742033942 },
      { kind: "message-duplication", atMs: 7416, lastsMs: 2261, nodes: [], amount: 0.02487, draw: 112956997 },
      { kind: "message-delay", atMs: 9152, lastsMs: 762, nodes: [], amount: 193.1, draw: 1400231375 },
    ],
    forMs: 9152,
  },
};

for (const [name, plan] of Object.entries(PLANS)) {
  Deno.test(`a simulated history that failed in the past now succeeds: ${name} (seed ${plan.seed})`, async () => {
    const report = await simulate(plan);
    assertEquals(report.violations.length, 0, explainRun(report));
  });
}

Deno.test("after one member has left, a new node can join through a remaining member (seed 6000731)", async () => {
  const change = { lastsMs: 1, amount: 0, draw: 1 };
  const faults = [
    { ...change, kind: "leave", atMs: 1_000, nodes: [0] },
    { ...change, kind: "join", atMs: 4_000, nodes: [3] },
  ] as const;
  const clients = [([["put", 500]] as const).map(call)];
  const plan = {
    ...SMALL,
    seed: 1,
    nodes: 4,
    quorum: { n: 2, r: 1, w: 2 },
    timeoutMs: 1_000,
    clients,
    faults,
  };
  const report = await simulate({ ...plan, forMs: 8_000 });
  assertEquals([report.violations, report.figures.joins], [[], 1]);
});

Deno.test("the checkers tolerate that a late retry creates a second version of a write that was already acknowledged (seed 7000222)", async () => {
  using _ = replacementScope();
  const firstAttemptMs = new Map<string | null, number>();
  replaceMethod(Resent.prototype, "onCreated", (original) =>
    function (this: Resent, write, atMs) {
      const value = write.value && decodeUtf8(write.value);
      if (!write.attempt && !firstAttemptMs.has(value)) firstAttemptMs.set(value, atMs);
      original.call(this, write, atMs);
    });
  // Puts wait at a paused node, and succeed through another one. Then the node wakes up, and makes its own versions.
  const keys = 12;
  const report = await simulate({
    ...SMALL,
    seed: 1,
    nodes: 5,
    members: 5,
    quorum: { n: 3, r: 2, w: 2 },
    keys,
    timeoutMs: 5_000,
    clients: Array.from(
      { length: keys },
      (_, key) => [call(["get", 500]), call(["put", 1_010])].map((planned) => ({ ...planned, key })),
    ),
    faults: [{ kind: "pause", atMs: 1_000, lastsMs: 2_500, nodes: [0], amount: 0, draw: 1 }],
    forMs: 5_000,
  });
  assertEquals(report.violations.length, 0, explainRun(report));
  const late = report.operations.filter(({ outcome, value, endMs }) =>
    outcome === "ok" && (firstAttemptMs.get(value) ?? 0) > endMs
  );
  assert(late.length > 0, "no version was created after its write was acknowledged");
  assert(late.every(({ isTwice }) => isTwice));
});

const LARGE = 100_000;
const BUSY_MS = 300;

/** Stores that refuse all writes as `overloaded` for a moment after a large one. Clients should try again. */
function busyStores(nowMs: () => number): typeof openEngine {
  return async (name, options) => {
    const engine = await openEngine(name, options);
    let freeAt = 0;
    return new Proxy(engine, {
      get(target, property) {
        const value: unknown = Reflect.get(target, property);
        if (property !== "write") return typeof value === "function" ? value.bind(target) : value;
        return (changes: readonly Change[]) => {
          if (nowMs() < freeAt) throw new EngineError("overloaded", "too much waits for the disk");
          if (changes.some(({ record }) => (record?.length ?? 0) > LARGE)) freeAt = nowMs() + BUSY_MS;
          return target.write(changes);
        };
      },
    });
  };
}

Deno.test("a store that is busy after a large write is not reported as unwritable (seed 920072)", async () => {
  const large = { ...call(["put", 1_000]), sizeBytes: 2 * LARGE };
  const plan: Plan = {
    ...SMALL,
    quorum: { n: 3, r: 3, w: 1 },
    keys: 3,
    seed: 920072,
    timeoutMs: 2_000,
    clients: [[large, { ...call(["put", 3_000]), key: 1 }, { ...call(["put", 3_100]), key: 2 }]],
    faults: [],
    forMs: 4_000,
  };
  let nowMs = 0;
  const onMessage = ({ sentMs }: CapturedPacket) => void (nowMs = sentMs);
  const report = await simulate(plan, { internals: opening("data", busyStores(() => nowMs)), onMessage });
  assertEquals(report.violations, [], explainRun(report));
});

Deno.test("without a fault, no write takes effect twice", async () => {
  for (const replaces of [false, true]) {
    const { operations } = await simulate({ ...planOf(1, { faults: [] }), replaces });
    assertEquals(operations.filter(({ isTwice, outcome }) => isTwice || outcome !== "ok"), []);
  }
});
