/**
 * A call must cost about the same during faults and maintenance as in a healthy, idle cluster. Otherwise a cluster
 * loses capacity just when it needs it most, and no benchmark of a healthy cluster would reveal that.
 *
 * Each test takes a cluster through several states, and measures the costs of each kind of call in each state. No cost
 * may exceed twice its value in the healthy cluster, unless `EXCEPTIONS` gives a reason. Each measured call is the
 * first of its kind on its key since the key was last written, because in a large store even a cost that is paid only
 * once per key persists for days. Costs that are paid once per partition, such as starting a new leader term, are
 * excluded.
 *
 * Background work is paused, so that it is not counted and each state lasts until the test ends it.
 */

import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { storeDirectory } from "../../../storage/engine/engines.ts";
import type { Client } from "../../../net/client/client.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { indexOf, nodeName, onStage, others, type Stage, statusOf } from "../helpers/stage.ts";
import { backUp, lose, parts, putBack } from "../helpers/backups.ts";
import {
  type CallCost,
  CALLS,
  CostMeter,
  type CostsByCall,
  type MeteredCall,
  UNITS,
} from "../helpers/cost_meter.ts";

/** A cell may be this many times its cost at rest. */
const MAX_FACTOR = 2;
/** A read at rest writes nothing, so no factor applies. It may write this share of what a write does. */
const MAX_WRITE_SHARE = 0.15;

interface CostException {
  readonly rows: readonly string[];
  readonly call: MeteredCall;
  readonly max: Partial<CallCost>;
  readonly reason: string;
}

/** The cells that may cost more. The manual's page "Performance" names them, too. */
const EXCEPTIONS: readonly CostException[] = [
  {
    reason: "Read repair writes the copy that the member lacks, once for each key.",
    rows: [
      "a member has returned, new keys",
      "after a rolling restart, new keys",
      "a member is incomplete, old keys",
    ],
    call: "plain read",
    max: { syncs: 1.3, bytes: 350 },
  },
  {
    reason:
      "Unequal answers are not final. Besides the read repair, the leader may write the key again, once.",
    rows: ["a member has returned, new keys", "after a rolling restart, new keys"],
    call: "atomic read",
    max: { messages: 11, syncs: 3, bytes: 800 },
  },
  {
    reason: "Two or three copies came late, so after a new term the leader must write the key again, once.",
    rows: [
      "after a join, new keys",
      "after a replacement, new keys",
      "after a leave, new keys",
      "after two replacements, old keys",
    ],
    call: "atomic read",
    max: { messages: 14, syncs: 3.5, bytes: 1_000 },
  },
  {
    reason:
      "Only one of the owners that stay can answer. That is no majority of the new list, so every read writes.",
    rows: ["a join with a member down, old keys", "a join with a member down, new keys"],
    call: "atomic read",
    max: { messages: 14, syncs: 3.5, bytes: 1_000 },
  },
];

const PARTITIONS = 8;
/** Each state has its own keys that were last written at rest. No test has more than two states. */
const OLD_TAGS = [findTags("first", 5), findTags("second", 5)] as const;
const TERM_TAGS = findTags("term", 1);
const SLOW = { timeoutMs: 40_000 };

/** Returns `count` hash tags of each partition. An empty partition would move in spite of the pause. */
function findTags(name: string, count: number): string[] {
  const tags = Array.from({ length: 1_000 }, (_, n) => `{${name} ${n}}`);
  const byPartition = Map.groupBy(tags, (tag) => partitionOf(storedKeyOf(encodeUtf8(tag)), PARTITIONS));
  assertEquals(byPartition.size, PARTITIONS);
  return [...byPartition.values()].flatMap((found) => found.slice(0, count));
}

/** Measures the states of one cluster. */
class CostTable {
  readonly rows = new Map<string, CostsByCall>();
  #states = 0;

  constructor(readonly stage: Stage, readonly meter: CostMeter) {}

  /** Writes all keys, and adds the row "at rest". */
  async begin(): Promise<void> {
    await using client = await this.stage.cluster.connect();
    for (const write of [CALLS["plain write"], CALLS["atomic write"]]) {
      await Promise.all(OLD_TAGS.flat().map((tag) => write(client, tag)));
    }
    await this.#addRows(running(this.stage), { "at rest": OLD_TAGS[0] });
  }

  /**
   * Adds two rows for the present state. Old keys were last written at rest, and new keys in the test's first state.
   *
   * @param nodes the nodes that get the calls
   */
  async add(state: string, nodes = running(this.stage)): Promise<void> {
    const oldTags = OLD_TAGS[this.#states++]!;
    await this.#addRows(nodes, { [`${state}, old keys`]: oldTags, [`${state}, new keys`]: OLD_TAGS[0] });
  }

  async #addRows(nodes: readonly number[], tagsByRow: Record<string, readonly string[]>): Promise<void> {
    const { stage, stage: { cluster, until, sleep } } = this;
    await setPaused(stage, true, nodes);
    const clients = await Promise.all(nodes.map((index) => cluster.connect({ to: [index] })));
    await sleep(2_000); // until the nodes agree on the leaders
    await until(() => takeTerms(clients[0]!));
    await sleep(500);
    for (const [row, tags] of Object.entries(tagsByRow)) {
      this.rows.set(row, await this.meter.measure(stage, clients, tags));
    }
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** Lets the leader of each partition take its term. Returns whether all have. */
async function takeTerms(client: Client): Promise<boolean> {
  const results = await Promise.allSettled(TERM_TAGS.map((tag) => client.increment(tag)));
  return results.every(({ status }) => status === "fulfilled");
}

function running({ cluster }: Stage): number[] {
  return cluster.addresses.map(indexOf);
}

async function setPaused(stage: Stage, isPaused: boolean, nodes: readonly number[] = running(stage)) {
  for (const index of nodes) {
    await using operator = await stage.cluster.connect({ to: [index] });
    await operator.admin("background", { set: { isPaused, maxBytesPerS: null } });
  }
}

async function startPaused(stage: Stage, index: number): Promise<void> {
  await stage.cluster.start(index);
  await setPaused(stage, true, [index]);
}

async function killAndAwaitGossip(stage: Stage, index: number): Promise<void> {
  stage.cluster.kill(index);
  await stage.until(async () => (await statusOf(stage, 0)).alive === running(stage).length);
}

/** Resumes the background work until the cluster has `members` nodes, which all serve and know of no moves. */
async function finishBackgroundWork(stage: Stage, members: number): Promise<void> {
  await setPaused(stage, false);
  await stage.until(() => running(stage).length === members);
  for (const index of running(stage)) {
    await stage.until(async () => {
      const { state, moves } = await statusOf(stage, index);
      return state === "serving" && moves === null;
    });
  }
}

async function beginJoin(stage: Stage, index: number): Promise<void> {
  await startPaused(stage, index);
  await using joiner = await stage.cluster.connect({ to: [index] });
  assert((await joiner.admin("join", { known: stage.cluster.node(0).address }, SLOW)).ok);
}

async function beginReplacement(stage: Stage, lost: number, index: number): Promise<void> {
  const old = stage.cluster.node(lost).id;
  await killAndAwaitGossip(stage, lost);
  await startPaused(stage, index);
  await using joiner = await stage.cluster.connect({ to: [index] });
  assert((await joiner.admin("replace", { known: stage.cluster.node(0).address, old }, SLOW)).ok);
}

/** Measures a membership change that has begun, and the cluster of `members` nodes just after it. */
async function addChange(table: CostTable, change: string, members: number): Promise<void> {
  await table.add(`during ${change}`);
  assert((await statusOf(table.stage, 0)).moves !== null);
  await finishBackgroundWork(table.stage, members);
  await table.add(`after ${change}`);
}

function findExcesses(rows: ReadonlyMap<string, CostsByCall>): string[] {
  const atRest = rows.get("at rest")!;
  const excesses: string[] = [];
  for (const [row, costs] of rows) {
    for (const call of Object.keys(CALLS) as MeteredCall[]) {
      const exception = EXCEPTIONS.find((listed) => listed.rows.includes(row) && listed.call === call);
      for (const unit of UNITS) {
        const usualMax = Math.max(
          MAX_FACTOR * atRest[call][unit],
          MAX_WRITE_SHARE * atRest["plain write"][unit],
        );
        const max = exception?.max[unit] ?? usualMax;
        const cost = costs[call][unit];
        if (cost > max) excesses.push(`${row}, ${call}: ${cost.toFixed(2)} ${unit}, above ${max.toFixed(2)}`);
      }
    }
  }
  return excesses;
}

function formatRows(rows: ReadonlyMap<string, CostsByCall>): string {
  const line = (name: string, cells: string[]) =>
    name.padEnd(36) + cells.map((cell) => cell.padStart(16)).join("");
  const cell = ({ messages, syncs, bytes }: CallCost) =>
    `${messages.toFixed(1)} ${syncs.toFixed(1)} ${bytes.toFixed(0).padStart(4)}`;
  const lines = [...rows].map(([row, costs]) => line(row, Object.values(costs).map(cell)));
  return [line(UNITS.join(", "), Object.keys(CALLS)), ...lines].join("\n");
}

function testCosts(
  when: string,
  nodes: number,
  play: (table: CostTable, stage: Stage) => Promise<void>,
): void {
  Deno.test(`${when}, only the listed calls cost more than twice as much as at rest`, () => {
    const meter = new CostMeter();
    const options = {
      nodes,
      machines: nodes + 2,
      node: { partitions: PARTITIONS },
      onMessage: meter.onMessage,
    };
    return onStage(options, async (stage) => {
      // With random delays, the seed would decide which owners count as the fastest.
      Object.assign(stage.world.network.faults, { delayMinMs: 0.1, delayMaxMs: 0.1 });
      for (const index of others(options.machines)) {
        Object.assign(stage.world.disk(nodeName(index)).faults, { syncMinMs: 0.25, syncMaxMs: 0.25 });
      }
      const table = new CostTable(stage, meter);
      await table.begin();
      await play(table, stage);
      const excesses = findExcesses(table.rows);
      assert(excesses.length === 0, [...excesses, formatRows(table.rows)].join("\n"));
    });
  });
}

// A fourth node is the fallback, so these costs include hints.
testCosts("while a member hangs", 4, async (table, { world }) => {
  world.pauseNode(nodeName(1));
  await table.add("a member hangs", others(4, 1));
  world.resumeNode(nodeName(1));
});

testCosts("while a member is down or has just returned", 4, async (table, stage) => {
  await killAndAwaitGossip(stage, 1);
  await table.add("a member is down");
  await startPaused(stage, 1);
  await table.add("a member has returned");
});

testCosts("while a member's disk is full", 4, async (table, stage) => {
  stage.world.disk(nodeName(1)).faults.capacityBytes = 0;
  await table.add("a disk is full");
  assertMatch((await statusOf(stage, 1)).state, /^full/);
  // The stale copies stay, so even a small share of reads that write would never end.
  const { bytes } = table.rows.get("a disk is full, new keys")!["atomic read"];
  assert(bytes < 30, `an atomic read writes ${bytes} bytes`);
});

testCosts("while a member is incomplete or has just been refilled", 3, async (table, stage) => {
  stage.cluster.kill(1);
  const disk = stage.world.disk(nodeName(1));
  disk.restore(parts(disk.snapshot(), storeDirectory("data", "lsm"))[1]);
  await startPaused(stage, 1);
  await table.add("a member is incomplete");
  assertEquals((await statusOf(stage, 1)).state, "incomplete");
  await finishBackgroundWork(stage, 3);
  await table.add("a member is refilled");
});

testCosts("during or just after a join", 3, async (table, stage) => {
  await beginJoin(stage, 3);
  await addChange(table, "a join", 4);
});

testCosts("while a member is down during a join", 3, async (table, stage) => {
  await beginJoin(stage, 3);
  await stage.until(async () => (await statusOf(stage, 0)).alive === 4);
  await killAndAwaitGossip(stage, 1);
  await table.add("a join with a member down");
});

testCosts("during or just after a replacement", 3, async (table, stage) => {
  await beginReplacement(stage, 1, 3);
  await addChange(table, "a replacement", 3);
});

testCosts("after two replacements", 3, async (table, stage) => {
  for (const lost of [1, 2]) {
    await beginReplacement(stage, lost, lost + 2);
    await finishBackgroundWork(stage, 3);
  }
  await table.add("after two replacements");
});

testCosts("during or just after a leave", 4, async (table, stage) => {
  await using leaver = await stage.cluster.connect({ to: [3] });
  assert((await leaver.admin("leave", {}, SLOW)).ok);
  await addChange(table, "a leave", 3);
});

testCosts("during or just after a rolling restart", 3, async (table, stage) => {
  for (const index of others(3)) {
    await stage.cluster.stop(index);
    if (index === 1) await table.add("during a rolling restart");
    await stage.cluster.start(index);
    await finishBackgroundWork(stage, 3);
  }
  await table.add("after a rolling restart");
});

testCosts("after a restore of the whole cluster", 3, async (table, stage) => {
  await setPaused(stage, false);
  for (const index of others(3)) await backUp(stage, index);
  for (const index of others(3)) lose(stage, index);
  for (const index of others(3)) await putBack(stage, index, true);
  await Promise.all(others(3).map((index) => stage.cluster.start(index)));
  await finishBackgroundWork(stage, 3);
  await table.add("after a restore");
});
