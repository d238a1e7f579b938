/** The state of a small cluster, for tests of the commands that show it. */

import type { ClusterState, NodeStatus } from "../../actors/messages/operator_protocol.ts";
import type { HealthReport } from "../../actors/admin_rules/health_report.ts";

/** Three members. */
export const MEMBERS = [1, 2, 3].map((index) => ({
  id: String(index).repeat(32),
  address: `127.0.0.1:300${index}`,
  zone: "default",
  weight: 1,
}));

/** Their cluster. The second member is suspect, and the third one is down. */
export const STATE: ClusterState = {
  cluster: "shop",
  clusterId: "c".repeat(32),
  ring: { epoch: 3, checksum: 7 },
  quorum: { n: 3, r: 2, w: 2, sloppy: true },
  underReplicated: false,
  members: MEMBERS.map((member, index) => ({
    ...member,
    liveness: (["alive", "suspect", "down"] as const)[index]!,
    owns: 256,
    incarnation: index,
    silentMs: [0, 800, 61_000][index]!,
  })),
};

/** The health report on a node without problems. */
export const WELL: HealthReport = { severity: "healthy", problems: [] };

/**
 * The report of the first member, as the oldest supported release sends it. If the compiler asks for a new field here,
 * make that field optional instead.
 */
export const STATUS: NodeStatus = {
  version: "0.1.0",
  node: "1".repeat(32),
  address: "127.0.0.1:3001",
  directory: "/data/3001",
  health: WELL,
  uptimeMs: 3_700_000,
  clockAheadMs: 3,
  lastBackupAtMs: null,
  syncs: { durations: { counts: new Array(15).fill(0), sumS: 0 }, oldestMs: 0 },
  roundTrips: [{ address: "127.0.0.1:3002", latencyMs: 0.5 }],
  plainHttp: null,
  incompatibilities: [],
  requestMemory: { maxBytes: 2 ** 26, usedBytes: 0, waiting: 0, refused: 0 },
  certificates: [],
  space: { freeBytes: 900, totalBytes: 1_000 },
  process: null,
  traces: null,
  access: { users: 2, ageMs: 1_000 },
  secrets: [],
  state: "serving",
  cluster: "shop",
  epoch: 3,
  members: 3,
  alive: 2,
  underReplicated: false,
  votes: false,
  moves: null,
  coordinator: {
    inFlight: 0,
    gets: 10,
    puts: 20,
    failures: { timeout: 2 },
    forwarded: 1,
    failovers: 0,
    readRepairs: 4,
    repairsLeft: 0,
    hinted: 3,
    sloppyPuts: 1,
  },
  hints: {
    count: 2,
    bytes: 2048,
    targets: [{ node: "3".repeat(32), count: 2, bytes: 2048 }],
    taken: 3,
    delivered: 1,
    outdated: 0,
    refused: 0,
    damage: 0,
    lossy: false,
    refusing: null,
    writerId: "4".repeat(32),
  },
  store: {
    engine: {
      engine: "memory",
      keys: 5,
      liveBytes: 2_000_000,
      diskBytes: 100,
      deadBytes: 40,
      files: 1,
      isThrottled: false,
      compactionDebtBytes: 60,
      damagedFiles: 0,
      writesPerSync: 3.25,
      refusing: "poisoned: a sync failed",
    },
    keys: 5,
    writerId: "a".repeat(32),
    incomplete: 0,
    awaited: 0,
    damage: 0,
    alarms: 1,
    trees: { unknown: 2, unreadKeys: 4, leaves: 9, wrong: 2 },
    outdated: 0,
    tombstones: { known: 7, collected: 3 },
    expiryLagMs: 0,
  },
  collection: {
    announced: 5,
    closed: 5,
    sealed: 5,
    isSure: true,
    leader: "1".repeat(32),
    activity: "waiting for members that are down or incomplete",
    backlog: "ok",
    waitedFor: ["3".repeat(32)],
  },
  repair: {
    missedKeys: [],
    partitions: 256,
    unknown: 1,
    oldestComparedMs: 61_000,
    exchanges: 3,
    failures: 4,
    keysRepaired: 5,
    bytesExchanged: 2048,
  },
  copies: { fetchedBytes: 0 },
  background: {
    maxBytesPerS: null,
    isPaused: false,
    bytesPerS: 64_000_000,
    spentBytes: 3_000_000,
    waiting: 0,
    p99Ms: 2.5,
  },
  messages: { deadLetters: 0, lostToPeers: 0 },
  connections: { clients: 1, peers: 2 },
  actors: [{ name: "coordinator", restarts: 1, waiting: 0, handled: 12345, refused: 0 }],
};
