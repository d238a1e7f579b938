/**
 * A healthy cluster of three members, and a test case for every problem.
 *
 * @module
 */

import { createRing, type Ring } from "../../dynamo/ring/ring.ts";
import type { MemberSettings } from "../../messages/operator_protocol.ts";
import type { HealthInputs } from "../health_inputs.ts";

/** The members, with their ids and addresses. */
export const MEMBERS = [1, 2, 3].map((digit) => ({
  id: String(digit).repeat(32),
  address: `127.0.0.1:300${digit}`,
  zone: "z",
  weight: 1,
}));
const [A, B, C] = MEMBERS.map(({ id }) => id) as [string, string, string];

const seed = { clusterId: "0".repeat(32), cluster: "shop", n: 3, partitions: 4, member: MEMBERS[0]! };

/** A ring in which each member owns each partition. */
export const RING: Ring = {
  ...createRing(seed),
  members: MEMBERS,
  owners: [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 1, 2]],
};

const SETTINGS: MemberSettings = {
  zone: "z",
  weight: 1,
  r: 2,
  w: 2,
  respCluster: null,
};

/** The health inputs of the first member when everything is well. */
export const WELL: HealthInputs = {
  node: A,
  address: MEMBERS[0]!.address,
  directory: "/data/3001",
  flags: {},
  ring: RING,
  quorum: { r: 2, w: 2, sloppy: true },
  reach: new Map([[B, "alive"], [C, "alive"]]),
  demotionReasons: new Map(),
  notReachedBy: new Set(),
  isStopping: false,
  asks: null,
  writesBlocked: false,
  isConfirmed: true,
  isMoved: false,
  hasLostVote: false,
  reports: new Map(),
  settings: new Map([[A, SETTINGS], [B, SETTINGS]]),
  refusing: { store: null, others: null },
  space: { freeBytes: 2 ** 30, totalBytes: 2 ** 31 },
  storeBytes: 2 ** 30,
  certificates: [{ setting: "http.certificate", subject: "CN=node1", expiresMs: 100 * 86_400_000 }],
  wallMs: 0,
  damagedFiles: 0,
  incomplete: new Set(),
  hints: [],
  clockAheadMs: 3,
  seeds: [],
  isPaused: false,
  isShedding: false,
  requests: { answered: 100, failed: { timeout: 1 } },
};

const LONE: Ring = createRing(seed);
const LEAVING = { since: 1, joining: [], leaving: [B], gone: [], moves: [] };
/** The third member has copied a partition, whose two former owners still count for its quorums. */
const GROWN = {
  ...LEAVING,
  joining: [C],
  leaving: [],
  moves: [{ partition: 0, others: [0, 1], phase: "settling" as const }],
};
const NO_VOTE = {
  code: "no-vote",
  member: null,
  severity: "degraded",
  message: "",
  forMs: 9,
  help: [],
} as const;
const mebibytes = (count: number) => count * 2 ** 20;

/** For each case, the codes of the problems, the worst first, and the inputs that differ from {@link WELL}. */
export const CASES: readonly (readonly [codes: readonly string[], change: Partial<HealthInputs>])[] = [
  [["member-down"], { reach: new Map([[B, "alive"], [C, "down"]]) }],
  [["member-down"], { reach: new Map([[B, "alive"], [C, "suspect"]]) }],
  [["disk-slow", "member-slow"], {
    demotionReasons: new Map([[A, "slow-disk"], [B, "slow"], [C, "starting"]]),
  }],
  [["member-down"], { demotionReasons: new Map([[C, "slow"]]), reach: new Map([[C, "down"]]) }],
  [["member-unreachable"], { reach: new Map([[B, "alive"], [C, "unreachable"]]) }],
  [["no-quorum", "member-down", "member-down", "no-majority"], {
    reach: new Map([[B, "down"], [C, "down"]]),
  }],
  [["stopping"], { isStopping: true }],
  [["not-joined"], { ring: LONE, asks: { seeds: ["10.0.0.2:3001"], refusal: null } }],
  [["not-joined"], {
    ring: LONE,
    asks: {
      seeds: ["127.0.0.1:3002"],
      refusal: { by: "127.0.0.1:3002", code: "address-taken", message: "127.0.0.1:3001 is a member's" },
    },
  }],
  [["not-joined"], {
    ring: LONE,
    asks: {
      seeds: ["127.0.0.1:3002"],
      refusal: {
        by: "127.0.0.1:3002",
        code: "mismatch",
        message: "start that node with --cluster shop",
        setting: { flag: "cluster", value: "shop" },
      },
    },
  }],
  [["not-reached"], { notReachedBy: new Set([B, C]) }],
  [["overloaded"], { isShedding: true, requests: { answered: 10, failed: { overloaded: 90 } } }],
  [["requests-fail"], { requests: { answered: 10, failed: { "quorum-unmet": 90 } } }],
  [["writes-held-up"], { writesBlocked: true }],
  [["unconfirmed"], { isConfirmed: false }],
  [["disk-full"], { refusing: { store: "full: no space left", others: "full: no space left" } }],
  [["disk-low"], { space: { freeBytes: mebibytes(20), totalBytes: mebibytes(200) } }],
  [["certificate-expires"], { wallMs: 90 * 86_400_000 }],
  [["store-failing"], { failingStores: { hints: "flushing fails: permission denied" } }],
  [["store-failing"], { refusing: { store: "exhausted: too many open files", others: null } }],
  [["member-failing"], { demotionReasons: new Map([[C, "failing-store"]]) }],
  [["job-failing"], { failingJobs: ["the scrub fails: input/output error"] }],
  [["poisoned"], { refusing: { store: "poisoned: a sync failed", others: null } }],
  [["no-quorum", "disk-full", "under-replicated"], {
    ring: LONE,
    reach: new Map(),
    refusing: { store: "full: no space left", others: null },
  }],
  [["catching-up"], { uncompared: 3 }],
  [["data-lost", "under-replicated"], { ring: LONE, reach: new Map(), lossMarker: "/data/lost-data" }],
  [["data-lost"], { reports: new Map([[B, [{ ...NO_VOTE, code: "data-lost" }]]]) }],
  [["under-replicated"], { ring: { ...RING, change: GROWN } }],
  [["damaged"], { damagedFiles: 2 }],
  [["incomplete"], { incomplete: new Set([1, 2]) }],
  [["no-quorum", "member-down", "incomplete"], {
    incomplete: new Set([1, 2]),
    reach: new Map([[B, "alive"], [C, "down"]]),
  }],
  [["member-down", "change-waits"], {
    ring: { ...RING, change: LEAVING },
    reach: new Map([[B, "alive"], [C, "down"]]),
  }],
  [["member-down", "change-waits"], {
    reach: new Map([[B, "down"], [C, "alive"]]),
    ring: { ...RING, change: LEAVING },
  }],
  [["member-down", "hints-full"], {
    hints: [{ node: C, count: 9, bytes: mebibytes(250) }],
    reach: new Map([[B, "alive"], [C, "down"]]),
  }],
  [["member-down"], {
    reach: new Map([[B, "alive"], [C, "down"]]),
    refusals: new Map([[C, { code: "secret", message: "the two nodes have different secrets" }]]),
  }],
  [["hints-stuck"], { hints: [{ node: C, count: 9, bytes: 90 }] }],
  [["unconfirmed"], { isConfirmed: false, isMoved: true }],
  [["no-vote"], { hasLostVote: true }],
  [["no-vote"], { reports: new Map([[B, [NO_VOTE]]]) }],
  [["no-voting-majority", "no-vote", "no-vote"], { hasLostVote: true, reports: new Map([[B, [NO_VOTE]]]) }],
  [["rebalance-needed"], { settings: new Map([[A, { ...SETTINGS, zone: "y" }]]) }],
  [["rebalance-needed"], { settings: new Map([[A, SETTINGS], [B, { ...SETTINGS, weight: 2 }]]) }],
  [["settings-differ"], { settings: new Map([[A, SETTINGS], [B, { ...SETTINGS, r: 3, w: 1 }]]) }],
  [["collection-behind"], {
    collection: { backlog: "growing", tombstones: 900_000, activity: "", waitedFor: [] },
  }],
  [["collection-behind"], {
    collection: { backlog: "stalled", tombstones: 5_000, activity: "", waitedFor: [] },
  }],
  [["expiry-behind"], { expiryLagMs: 600_000 }],
  [["keys-held"], { overdueKeys: 2 }],
  [["oversized-partition"], { oversized: { partition: 2, keys: 40_000, meanKeys: 3 } }],
  [["clock-off"], { clockAheadMs: -60_000 }],
  [["paused"], { isPaused: true }],
  [["under-replicated"], { ring: LONE, reach: new Map() }],
];
