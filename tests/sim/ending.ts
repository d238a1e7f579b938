/**
 * The end of a history. When everything has healed and settled, every key is read from all replicas, through every
 * node, and all nodes are asked for their state.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import { FEW } from "./checkers/ending_checkers.ts";
import { isTermKey } from "../../actors/dynamo/object/stored_key.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import type { Client } from "../../net/client/client.ts";
import type { Cluster } from "../../net/test_cluster/cluster.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import type { Ending, NodeView, ReplicaState, TreeState } from "./checkers/checkers.ts";
import { contentOf } from "./checkers/ending_checkers.ts";
import type { PortViews } from "./checkers/evidence.ts";
import { untilExpired } from "./checkers/expired.ts";
import type { History } from "./checkers/history.ts";
import { PAST_KEYS } from "./past.ts";
import { isLinearizable, keysOf, typeOf } from "./plans/key_types.ts";
import type { Plan } from "./plans/plan.ts";
import { type RedisStrings, stringsOf } from "./redis_strings.ts";
import { Caller } from "./workload.ts";

const FINAL_TIMEOUT_MS = 10_000;
/** The time limit for delivering all hints after healing. */
const HINTS_MS = 15_000;
const REPAIR_MS = 500;
/** How long to wait for nodes that still want to join. They ask again within this time. */
const LET_IN_MS = 20_000;
/** The time limit for filling staged members after healing. */
const FILL_MS = 30_000;
/** The time limit for collecting all tombstones after healing. */
const COLLECT_MS = 90_000;
/** The time limit for equal hash trees on all owners of a partition, and the time between two checks. */
const TREES_MS = 30_000;
const POLL_MS = 500;
/** The time limit for finding a bad sector, which a node must then watch for more than ten seconds. */
const BAD_SECTOR_MS = 20_000;
export const CONNECT_MS = 100;
/** After this time, everything that was under way when the faults healed is over. */
export const SETTLE_MS = 3_000;

/**
 * Wait until the cluster has settled. Then read every key from all replicas, through every member, and ask all
 * nodes and replicas for their state.
 */
export async function endingOf(
  plan: Plan,
  cluster: Cluster,
  history: History,
  stores: ReadonlyMap<number, Engine> = new Map(),
  judgesTrees = true,
): Promise<Ending> {
  const clients = await letEverybodyIn(plan, cluster, history);
  if (plan.hosts) await fillStagedIfNeeded(cluster, clients[0]!);
  await untilHintsAreBack(cluster, clients);
  const { quorum: { n } } = await clients[0]!.admin("clusterState", {});
  const trees = judgesTrees && await treesOf(clients, (ms) => cluster.sleep(ms));
  await untilExpired(plan, cluster, history, clients[0]!);
  // Without anti-entropy, replicas may stay different, and then they never agree on what to collect.
  if (judgesTrees) await untilCollected(cluster, clients);
  // First write through each member, to all replicas. A node that answers reads may still refuse writes.
  await writeThroughAll(plan, clients, history, "final", n);
  const ports: PortViews[] = [];
  const hasListings = history.operations.some(({ kind }) => kind === "list");
  for (const [index, client] of clients.entries()) {
    const strings = stringsOf(plan, cluster, () => [client.address], index);
    const caller = new Caller(`final${index}`, client, history, plan.quorum, strings);
    for (const key of [...keysOf(plan), "last"]) {
      const verb = typeOf(key) === "anytype" ? "MULTI reads" : index % 2 ? "get" : "GET";
      if (isLinearizable(key)) await caller.atomic!.call(verb, key, { isFinal: true });
      else await caller.get(key, { timeoutMs: FINAL_TIMEOUT_MS, quorum: n, isFinal: true });
    }
    if (strings && index === clients.length - 1) {
      ports.push(...await readAtPorts(keysOf(plan), client, strings, n));
    }
    if (hasListings) await caller.list({ timeoutMs: FINAL_TIMEOUT_MS, isFinal: true });
    strings?.close();
    await cluster.sleep(REPAIR_MS);
  }
  // The expirer may just have cleared a `set` that has lost to a delete, which leaves a new tombstone.
  if (judgesTrees) await untilCollected(cluster, clients);
  // The checker's own scans must not stop the nodes.
  for (const name of cluster.simulation!.machines) cluster.simulation!.disk(name).readMs = 0;
  const replicas = (await Promise.all(
    [...keysOf(plan), "last"].map((key) => replicaStates(cluster, clients[0]!, key)),
  )).flat();
  let nodes = await Promise.all(
    clients.map((client) => viewOf(client, stores.get(cluster.indexOf(client.address)))),
  );
  if (
    plan.faults.some(({ kind }) => kind === "nat-timeout") &&
    nodes.some(({ status }) => status.connections.clients > FEW)
  ) {
    // A NAT also drops the end of a connection that it has forgotten. The node must close it at its idle limit.
    await cluster.sleep(LIMITS.idleMs);
    nodes = await Promise.all(nodes.map(async (view, index) => {
      const { connections } = await clients[index]!.admin("status", {});
      return { ...view, status: { ...view.status, connections } };
    }));
  }
  await Promise.all(clients.map((client) => client.close()));
  return { nodes, replicas, ports, ...(trees && { trees }) };
}

/** Read the keys that only atomic calls write: with a plain read of `r` replicas, and at the Redis port. */
export async function readAtPorts(
  keys: readonly string[],
  client: Client,
  strings: RedisStrings,
  r: number,
): Promise<PortViews[]> {
  const views: PortViews[] = [];
  for (const key of keys.filter((key) => isLinearizable(key) || typeOf(key) === "string")) {
    const { values } = await client.get(key, { r, timeoutMs: FINAL_TIMEOUT_MS });
    const native = values.map((value) => new TextDecoder().decode(value)); // a collection is no valid UTF-8
    views.push({ key, native, redis: (await strings.get(key)).texts() });
  }
  return views;
}

/** Write a key through each of these clients, to `w` replicas. */
async function writeThroughAll(
  { quorum }: Plan,
  clients: readonly Client[],
  history: History,
  name: string,
  w: number,
): Promise<void> {
  for (const [index, client] of clients.entries()) {
    const caller = new Caller(`${name}${index}`, client, history, quorum);
    const asked = { timeoutMs: FINAL_TIMEOUT_MS, quorum: w, informed: false, isFinal: true };
    await caller.write("last", `${name}${index}`, asked);
  }
}

/**
 * Connect to all members. While a cluster has no data, every member must agree to a join, and a member
 * that has lost its vote cannot agree. So if a node still waits to join, write something and give the
 * node time (1760005093).
 */
async function letEverybodyIn(plan: Plan, cluster: Cluster, history: History): Promise<Client[]> {
  const clients = await connectToMembers(cluster);
  const isIn = () => clients.length === cluster.addresses.length;
  if (isIn()) return clients;
  const { quorum: { n } } = await clients[0]!.admin("clusterState", {});
  await writeThroughAll(plan, clients.slice(0, 1), history, "first", n);
  for (let waitedMs = 0; waitedMs < LET_IN_MS && !isIn(); waitedMs += POLL_MS) {
    await cluster.sleep(POLL_MS);
    await Promise.all(clients.map((client) => client.close()));
    clients.splice(0, clients.length, ...await connectToMembers(cluster));
  }
  await cluster.sleep(SETTLE_MS); // partitions move to the new member
  return clients;
}

/**
 * A cancelled rebalance leaves its members staged. If a removal has left fewer than N others, rebalance again, as
 * `status` advises, and wait for the end.
 */
async function fillStagedIfNeeded(cluster: Cluster, client: Client): Promise<void> {
  for (let waitedMs = 0; waitedMs < FILL_MS; waitedMs += POLL_MS) {
    const { members } = await client.admin("ring", {});
    if (!members.some(({ isStaged }) => isStaged)) return;
    const { moves, underReplicated } = await client.admin("status", {});
    if (moves === null && !underReplicated) return;
    if (moves === null) await client.admin("rebalance", { confirmed: true }, { timeoutMs: FILL_MS });
    await cluster.sleep(POLL_MS);
  }
}

/** Ask all owners for their hash trees, until owners of the same partition agree or the time is over. */
async function treesOf(
  clients: readonly Client[],
  sleep: (ms: number) => Promise<void>,
): Promise<TreeState[]> {
  for (let waitedMs = 0;; waitedMs += POLL_MS) {
    const trees: TreeState[] = [];
    for (const client of clients) {
      const [{ node }, { partitions }] = await Promise.all([
        client.admin("status", {}),
        client.admin("partitions", {}),
      ]);
      trees.push(...partitions.map(({ partition, keys, digest }) => ({ node, partition, keys, digest })));
    }
    const isKnown = trees.every(({ digest }) => digest !== null);
    const owners = Map.groupBy(trees, ({ partition }) => partition).values();
    const isOne = (some: readonly TreeState[]) => new Set(some.map(({ digest }) => digest)).size === 1;
    if (isKnown && owners.every(isOne) || waitedMs >= TREES_MS) return trees;
    await sleep(POLL_MS);
  }
}

/** Healing leaves bad sectors to the nodes. Wait until no table has one, or the time is over. */
export async function untilTablesAreRebuilt(cluster: Cluster): Promise<void> {
  const world = cluster.simulation!;
  const hasBadTable = (name: string) => world.disk(name).brokenFiles().some((path) => path.endsWith(".sst"));
  for (
    let waitedMs = 0;
    waitedMs < BAD_SECTOR_MS && [...world.machines].some(hasBadTable);
    waitedMs += POLL_MS
  ) {
    await cluster.sleep(POLL_MS);
  }
}

/** Wait until all hints are delivered, or the time is over. */
async function untilHintsAreBack(cluster: Cluster, clients: readonly Client[]): Promise<void> {
  for (let waitedMs = 0; waitedMs < HINTS_MS; waitedMs += CONNECT_MS) {
    const statuses = await Promise.all(clients.map((client) => client.admin("status", {})));
    if (statuses.every(({ hints }) => hints.count === 0)) return;
    await cluster.sleep(CONNECT_MS);
  }
}

/** Wait until all tombstones are collected, or the time is over. */
async function untilCollected(cluster: Cluster, clients: readonly Client[]): Promise<void> {
  for (let waitedMs = 0; waitedMs < COLLECT_MS; waitedMs += POLL_MS) {
    const statuses = await Promise.all(clients.map((client) => client.admin("status", {})));
    if (statuses.every(({ store }) => store.tombstones.known === 0)) return;
    await cluster.sleep(POLL_MS);
  }
}

/**
 * Connect to each node that belongs to the same cluster as the first one. A node that never joined has a cluster
 * of its own.
 */
async function connectToMembers(cluster: Cluster): Promise<Client[]> {
  const all = await Promise.all(
    cluster.addresses.map((address) => cluster.connect({ to: [cluster.indexOf(address)] })),
  );
  const states = await Promise.all(all.map((client) => client.admin("clusterState", {})));
  const isMember = (_: unknown, index: number) => states[index]!.clusterId === states[0]!.clusterId;
  const clients = all.filter(isMember);
  await Promise.all(all.filter((client) => !clients.includes(client)).map((client) => client.close()));
  return clients;
}

/** Ask a node about itself and its cluster. */
async function viewOf(client: Client, store: Engine | undefined): Promise<NodeView> {
  const [status, state, ring] = await Promise.all([
    client.admin("status", {}),
    client.admin("clusterState", {}),
    client.admin("ring", {}),
  ]);
  if (store === undefined) return { status, state, ring };
  // The keys are counted one by one, because an engine may count a key once for each file that holds it.
  const engine = { ...status.store.engine, keys: keysIn(store) };
  return { status: { ...status, store: { ...status.store, engine } }, state, ring };
}

/** Counts the keys of clients. A partition may also hold the key of its term, and keys of the past. */
function keysIn(store: Engine): number {
  let keys = 0;
  for (const partition of store.partitions()) {
    let after: Uint8Array | undefined;
    for (let done = false; !done;) {
      const bounds = { partition, limit: 100, limitBytes: 1 << 20, ...(after && { after }) };
      const page = store.scan({ ...bounds, onDamaged: () => {} }); // unreadable records do not count
      keys += page.entries.filter(({ key }) =>
        !isTermKey(key) && !PAST_KEYS.includes(decodeUtf8(key))
      ).length;
      after = page.entries.at(-1)?.key;
      done = page.done || after === undefined;
    }
  }
  return keys;
}

/**
 * Ask all replicas what they hold of a key. If they differ, ask once more a second later: perhaps the members were just
 * removing old metadata, and not every replica had done it yet (seed 7301329). The repair of the last read may also
 * have crossed that removal and restored the metadata on some replicas (383153881), and so may anti-entropy
 * (789178605). No read has seen that difference yet, so if the replicas have equal siblings, the key is read once more.
 */
async function replicaStates(cluster: Cluster, client: Client, key: string): Promise<ReplicaState[]> {
  const ask = async () => {
    const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 5_000 });
    return replicas.map(({ node, answer, version, siblings }) => ({ key, node, answer, version, siblings }));
  };
  const areEqual = (states: readonly ReplicaState[]) => new Set(states.map(contentOf)).size <= 1;
  const first = await ask();
  if (areEqual(first)) return first;
  await cluster.sleep(1_000);
  const second = await ask();
  const haveEqualSiblings = areEqual(second.map((state) => ({ ...state, version: [] })));
  if (areEqual(second) || !haveEqualSiblings) return second;
  await client.get(key, { r: second.length, timeoutMs: FINAL_TIMEOUT_MS });
  await cluster.sleep(REPAIR_MS);
  return await ask();
}
