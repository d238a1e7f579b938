/**
 * Generates bulk loads from a seed, and runs them against a simulated cluster whose disks cannot keep up.
 *
 * The stores are small, so that a few thousand writes fill their backlogs. The speed of the disks is scaled down to
 * match: a slow disk needs about a second to write a memtable, as a real disk of 25 MB/s does.
 */

import { MAX_KEYS } from "../../../net/redis/client/gather.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { openEngine } from "../../../storage/open.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { ClusterInternals } from "../../sim/small_nodes.ts";
import { nodeName, onStage, type Stage, statusOf } from "./stage.ts";

/**
 * The share of its disk's speed that a store sustains. A small `lsm` writes a byte to the log and to level 0, and about
 * three more times in compactions. `bitcask` writes it twice, and a hint. `memory` has the same kind of log.
 */
const SUSTAINED_SHARES = { lsm: 1 / 5, bitcask: 1 / 3, memory: 1 / 3 };
/** The manual's limit: a load keeps at most so many seconds of the sustained rate in flight. */
const IN_FLIGHT_S = 2;
/** A write takes about this much of the disk besides its value. */
const OVERHEAD_BYTES = 150;
/** The writes that one `setMany` or one pipeline keeps in flight at most. */
const WINDOWS = { native: 128, redis: MAX_KEYS };
export const PORTS = ["native", "redis"] as const;
/** Each node gets this many memtables of writes. */
const LOAD_MEMTABLES = 40;
/** The throttle alone must not cause these problems. */
const ALARMS = ["requests-fail", "overloaded", "store-failing"];

type Port = typeof PORTS[number];

export interface BulkCase {
  readonly seed: number;
  readonly nodes: number;
  readonly engine: keyof typeof SUSTAINED_SHARES;
  readonly port: Port;
  readonly valueBytes: number;
  /** All other sizes of a store follow from this one, also for `bitcask`. */
  readonly memtableBytes: number;
  /** The speed of the slowest disk. */
  readonly diskBytesPerS: number;
  /** So many nodes have a disk that is four times as fast. */
  readonly fastNodes: number;
  readonly loaders: number;
  /** The writes that each loader keeps in flight. */
  readonly depth: number;
  /** If set, each loader keeps overwriting this many keys of its own. */
  readonly keysPerLoader?: number;
  /** The timeout of a native load. If it is short, the load may fail its own writes, but never those of others. */
  readonly timeoutMs?: number;
  /** Further clients that keep writing values of the load's size, all to the same key. */
  readonly sharedKey?: { readonly port: Port; readonly clients: number };
}

export interface BulkResult {
  /** How often an engine has made a write wait. */
  refused: number;
  /** The rate of each store, as a share of the slowest disk's speed. */
  diskShare: number;
  /** How long each write of the bystanders took. */
  readonly bystanderMs: number[];
}

function maxInFlight(
  { engine, diskBytesPerS, valueBytes }: Pick<BulkCase, "engine" | "diskBytesPerS" | "valueBytes">,
): number {
  return IN_FLIGHT_S * SUSTAINED_SHARES[engine] * diskBytesPerS / (valueBytes + OVERHEAD_BYTES);
}

export function drawCase(seed: number): BulkCase {
  const random = new SimulatedRandom(`${seed}/bulk`);
  const logUniform = (min: number, max: number) => Math.round(min * (max / min) ** random.next());
  const nodes = random.pick([1, 3, 5]);
  const engine = random.pick(["lsm", "lsm", "bitcask"] as const);
  const port = random.pick(PORTS);
  const valueBytes = logUniform(100, 1_000_000);
  const writeBytes = valueBytes + OVERHEAD_BYTES;
  const memtableBytes = Math.min(logUniform(40, 120) * writeBytes, 1_000_000 + 2 * writeBytes);
  const memtableMs = logUniform(50, 1_300);
  // The slowest disk still has room for a few writes of the load, and for those of the bystanders.
  const diskBytesPerS = Math.max(Math.round(1_000 * memtableBytes / memtableMs), 10 * writeBytes, 100_000);
  const inFlight = Math.floor(random.between(0.5, 1) * maxInFlight({ engine, diskBytesPerS, valueBytes }));
  const usualDepth = random.pick([1, 8, WINDOWS[port], WINDOWS[port]]);
  const fastNodes = random.chance(0.3) ? random.integer(nodes) : 0;
  const clients = random.chance(0.4) ? Math.min(2 + random.integer(15), Math.floor(inFlight / 2)) : 0;
  const sharedKey = { port: random.pick(PORTS), clients };
  const depth = Math.min(inFlight - clients, usualDepth);
  const loaders = Math.min(32, Math.floor((inFlight - clients) / depth));
  const cluster = { seed, nodes, engine, memtableBytes, diskBytesPerS, fastNodes };
  const loadShape = { port, valueBytes, loaders, depth };
  return {
    ...cluster,
    ...loadShape,
    ...random.chance(0.4) && { keysPerLoader: depth * random.pick([1, 1, 2, 8]) },
    ...clients > 1 && { sharedKey },
    ...port === "native" && random.chance(0.6) && { timeoutMs: logUniform(1_000, 8_000) },
  };
}

type Pair = readonly [key: string, value: string];

/** A client of either port. Its methods throw if a call fails or is sloppy. */
interface BulkClient {
  write(pairs: readonly Pair[]): Promise<void>;
  read(keys: readonly string[]): Promise<unknown[]>;
}

async function connect(
  { cluster, world }: Stage,
  port: BulkCase["port"],
  index: number,
  timeoutMs: number = LIMITS.defaultDeadlineMs,
): Promise<BulkClient> {
  if (port === "native") {
    // Every second client knows only one node, which then forwards the writes of keys that it does not own.
    const client = await cluster.connect(index % 2 === 1 ? { to: [index] } : {});
    const strictly = <T extends { readonly sloppy: boolean }>(results: T[]) => {
      assertEquals(results.filter(({ sloppy }) => sloppy).length, 0, "calls were sloppy");
      return results;
    };
    return {
      async write(pairs) {
        if (timeoutMs >= LIMITS.defaultDeadlineMs) strictly(await client.setMany(pairs, { timeoutMs }));
        else await Promise.allSettled(pairs.map(([key, value]) => client.set(key, value, { timeoutMs })));
      },
      read: async (keys) => strictly(await client.getMany(keys)).map((result) => result.text()),
    };
  }
  const endpoint = { host: `${nodeName(index)}.invalid`, port: PORT };
  const client = await RedisClient.connect(world.environment("redis").network, endpoint);
  return {
    async write(pairs) {
      const answers = await client.pipeline(pairs.map((pair) => ["SET", ...pair]));
      const errors = answers.filter((answer) => answer !== "OK");
      assert(errors.length === 0, `${errors.length} of ${pairs.length} SETs have failed: ${errors[0]}`);
    },
    read: (keys) => client.pipeline(keys.map((key) => ["GET", key])),
  };
}

async function assertStored(client: BulkClient, pairs: readonly Pair[]): Promise<void> {
  const values = await client.read(pairs.map(([key]) => key));
  const missed = pairs.filter(([, value], at) => values[at] !== value);
  assertEquals(missed.map(([key]) => key), [], "keys were not read back");
}

function sizesOf({ engine, memtableBytes }: BulkCase) {
  if (engine !== "lsm") {
    const segmentBytes = Math.ceil(memtableBytes / 8);
    return { segmentBytes, deadBytes: segmentBytes, owedBytes: 10 * memtableBytes };
  }
  return {
    memtableBytes,
    flushBytes: memtableBytes,
    waitingBytes: 4 * memtableBytes,
    levelBytes: 4 * memtableBytes,
    tableBytes: Math.ceil(memtableBytes / 4),
    sliceBytes: Math.ceil(memtableBytes / 32),
    compressFrom: Infinity,
  };
}

/** A real batch of repair has at most 512 KiB, a tenth of a small node's memtable. It must shrink with the stores. */
function repairBatchKeys({ memtableBytes, valueBytes }: BulkCase): number {
  return Math.ceil(memtableBytes / 10 / (valueBytes + OVERHEAD_BYTES));
}

function withCounts(engine: Engine, result: BulkResult): Engine {
  const write: Engine["write"] = (changes) => {
    try {
      return engine.write(changes);
    } catch (error) {
      result.refused++;
      throw error;
    }
  };
  return withChanges(engine, { write });
}

function mayFail({ timeoutMs = Infinity }: BulkCase): boolean {
  return timeoutMs < LIMITS.defaultDeadlineMs;
}

/** Writes the share of one loader. Returns the final value of each key. */
async function load(bulkCase: BulkCase, client: BulkClient, loader: number): Promise<Pair[]> {
  const { nodes, engine, port, valueBytes, memtableBytes, loaders, depth, keysPerLoader } = bulkCase;
  const loadBytes = LOAD_MEMTABLES * memtableBytes * Math.max(1, nodes / 3);
  const length = Math.ceil(loadBytes / (valueBytes + OVERHEAD_BYTES) / loaders);
  // A log has a backlog only if its keys are overwritten.
  const keyCount = Math.min(length, keysPerLoader ?? (engine === "lsm" ? length : Math.ceil(length / 8)));
  const pairs = Array.from(
    { length },
    (_, n): Pair => [`${n % keyCount}:${loader}`, `${n}:${loader}`.padEnd(valueBytes, ".")],
  );
  const fillsWindow = depth === WINDOWS[port] && !mayFail(bulkCase);
  const batchLength = fillsWindow ? keyCount : depth;
  for (let at = 0; at < length; at += batchLength) await client.write(pairs.slice(at, at + batchLength));
  return pairs.slice(-keyCount);
}

/** Writes the shared key from all its clients while `isLoading`, and checks that a client's last value remains. */
async function writeSharedKey(stage: Stage, bulkCase: BulkCase, isLoading: () => boolean): Promise<void> {
  const { seed, nodes, valueBytes, sharedKey } = bulkCase;
  if (sharedKey === undefined) return;
  const lastValues = await Promise.all(Array.from({ length: sharedKey.clients }, async (_, writer) => {
    const client = await connect(stage, sharedKey.port, (seed + writer) % nodes);
    let value = "";
    for (let n = 0; n === 0 || isLoading(); n++) {
      value = `${n}:${writer}`.padEnd(valueBytes, ".");
      await client.write([["shared", value]]);
      // Different pauses let the writes arrive at all stages of the write before them.
      await stage.sleep(20 + 30 * writer);
    }
    return value;
  }));
  const reader = await connect(stage, sharedKey.port, 0);
  const [stored] = await reader.read(["shared"]);
  assert(lastValues.includes(stored as string), "the shared key has an old value");
}

/** Throws if a call fails or is sloppy, if a key is not read back, or if a bystander misses its own write. */
export async function playCase(bulkCase: BulkCase): Promise<BulkResult> {
  const { seed, nodes, engine, port, memtableBytes, diskBytesPerS, fastNodes, loaders, depth } = bulkCase;
  const inFlight = loaders * depth + (bulkCase.sharedKey?.clients ?? 0);
  assert(inFlight <= maxInFlight(bulkCase), "the load exceeds the manual's limit");
  const result: BulkResult = { refused: 0, diskShare: 0, bystanderMs: [] };
  const internals: ClusterInternals = {
    tuning: { exchangeSizes: { batchKeys: repairBatchKeys(bulkCase) } },
    async openEngine(name, options) {
      return withCounts(await openEngine(name, { ...options, ...sizesOf(bulkCase) }), result);
    },
  };
  // A short pipeline is no bulk load, so by default it would have only one of its writes in flight.
  const order = depth < WINDOWS.redis && { ordered: false };
  const node = { storage: { engine }, resp: { port: PORT, ...order } };
  await onStage({ seed, nodes, internals, node }, async (stage) => {
    const { clock } = stage.world.environment("redis");
    await stage.sleep(3_000);
    for (let index = 0; index < nodes; index++) {
      stage.world.disk(nodeName(index)).faults.writeBytesPerS = diskBytesPerS * (index < fastNodes ? 4 : 1);
      // Otherwise one batch of repair, which is a moment's work for a real disk, would take seconds.
      await using admin = await stage.cluster.connect({ to: [index] });
      await admin.admin("background", {
        set: { maxBytesPerS: Math.ceil(diskBytesPerS / 8), isPaused: false },
      });
    }
    const beganAt = clock.now();
    let running = loaders;
    const loads = Array.from({ length: loaders }, async (_, loader) => {
      const client = await connect(stage, port, (seed + loader) % nodes, bulkCase.timeoutMs);
      const pairs = await load(bulkCase, client, loader);
      result.diskShare = 1_000 * LOAD_MEMTABLES * memtableBytes / (clock.now() - beganAt) / diskBytesPerS;
      running--;
      if (!mayFail(bulkCase)) await assertStored(client, pairs.toReversed());
    });
    const bystanders = PORTS.map(async (port) => {
      const client = await connect(stage, port, nodes - 1);
      for (let n = 0; running > 0; n++) {
        const pair: Pair = [`${port}:${n % 50}`, `${n}`];
        const sentAt = clock.now();
        await client.write([pair]);
        result.bystanderMs.push(clock.now() - sentAt);
        await assertStored(client, [pair]);
        await stage.sleep(300);
      }
    });
    const watchHealth = async () => {
      while (running > 0 && !mayFail(bulkCase)) {
        const { severity, problems } = (await statusOf(stage, nodes - 1)).health;
        const isAlarmed = severity === "failing" || problems.some(({ code }) => ALARMS.includes(code));
        assert(!isAlarmed, problems.map(({ message }) => message).join("; "));
        await stage.sleep(3_000);
      }
    };
    await Promise.all([
      ...loads,
      ...bystanders,
      writeSharedKey(stage, bulkCase, () => running > 0),
      watchHealth(),
    ]);
  });
  return result;
}
