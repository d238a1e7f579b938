import { assertEquals } from "../../storage/util/testing/assert.ts";
import { classifyPeer, type PeerCondition, type PeerSignals } from "./peer_condition.ts";
import { LAGGING_MS, LATENCY_WINDOW_MS, PEER_TIMEOUT_MS } from "./timeouts.ts";

const NOW = 100_000;
const WELL: PeerSignals = {
  latency: { averageMs: 1 },
  priority: {},
  heardAt: NOW,
  transferredAt: -Infinity,
  oldestProbeAt: null,
};
const LATE = { latency: { averageMs: LAGGING_MS } };
const SLOW = { priority: { demotionReason: "slow" } } as const;
const SLOW_DISK = { priority: { demotionReason: "slow-disk" } } as const;

interface Situation {
  /** The other members that respond, including this node. Default: two healthy ones. */
  readonly others?: readonly Partial<PeerSignals>[];
  readonly isDistant?: boolean;
  readonly isThrottled?: boolean;
}

// deno-fmt-ignore
const CASES: readonly [peer: string, signals: Partial<PeerSignals>, situation: Situation, expected: PeerCondition][] = [
  ["answers promptly", {}, {}, "healthy"],
  ["answers just in time", { latency: { averageMs: LAGGING_MS - 1 } }, {}, "healthy"],
  ["is far away, but answers in time", { priority: { distanceMs: 300 } }, {}, "healthy"],
  ["is starting", { priority: { demotionReason: "starting" } }, {}, "healthy"],
  ["answers late", LATE, {}, "starved"],
  ["answers late while stores throttle", LATE, { isThrottled: true }, "starved"],
  ["answers late and blames its disk", { ...LATE, ...SLOW_DISK }, {}, "starved"],
  ["has owed a probe for almost a second", { oldestProbeAt: NOW - PEER_TIMEOUT_MS + 1 }, {}, "healthy"],
  ["has owed a probe for a second", { oldestProbeAt: NOW - PEER_TIMEOUT_MS }, {}, "starved"],
  ["answers late just after a large message", { ...LATE, transferredAt: NOW - LATENCY_WINDOW_MS + 1 }, {}, "healthy"],
  ["answers late long after a large message", { ...LATE, transferredAt: NOW - LATENCY_WINDOW_MS }, {}, "starved"],
  ["answers late from far away", { ...LATE, priority: { distanceMs: 300 } }, {}, "distant"],
  ["answers a distant node late", LATE, { isDistant: true }, "distant"],
  ["answers late, as all others do", LATE, { others: [{}, LATE] }, "healthy"],
  ["answers late, as one of four others does", LATE, { others: [{}, {}, {}, LATE] }, "starved"],
  ["answers late, and is the only peer left", LATE, { others: [{}] }, "healthy"],
  ["announces a slow process", SLOW, {}, "stalling"],
  ["announces a slow disk", SLOW_DISK, {}, "slow-disk"],
  ["announces a slow disk beside a late member", SLOW_DISK, { others: [{}, LATE] }, "slow-disk"],
  ["announces a slow disk while stores throttle", SLOW_DISK, { isThrottled: true }, "healthy"],
  ["announces a slow disk, as most members do", SLOW_DISK, { others: [{}, SLOW] }, "healthy"],
];

for (
  const [title, signals, { others = [{}, {}], isDistant = false, isThrottled = false }, expected] of CASES
) {
  Deno.test(`peer condition: a peer that ${title} is ${expected}`, () => {
    const peer = { ...WELL, ...signals };
    const condition = classifyPeer(peer, {
      responsive: () => [peer, ...others.map((other) => ({ ...WELL, ...other }))],
      isDistant: () => isDistant,
      isThrottled: () => isThrottled,
    });
    assertEquals(condition, expected);
  });
}
