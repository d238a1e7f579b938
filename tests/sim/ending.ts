/**
 * The final phase of a history. After all faults have healed and the cluster has settled, it reads every key from all
 * replicas through every node, and collects the state of all nodes for the checkers.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import { FEW } from "./checkers/ending_checkers.ts";
import { isInternalKey } from "../../actors/dynamo/object/stored_key.ts";
import { hasLoss, lossPath } from "../../actors/node/lost_data.ts";
import { REQUEST } from "../../cli/common/with_retries.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import type { Client } from "../../net/client/client.ts";
import type { Cluster } from "../../net/test_cluster/cluster.ts";
import { SIMULATED_PATH } from "../../net/test_cluster/machine.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import type { Ending, NodeView, ReplicaState, TreeState } from "./checkers/checkers.ts";
import { hasMetConflict } from "./checkers/conflicts.ts";
import { contentOf } from "./checkers/ending_checkers.ts";
import type { Leftovers, PortViews } from "./checkers/evidence.ts";
import { untilExpired } from "./checkers/expired.ts";
import type { History } from "./checkers/history.ts";
import { CLOSING_KEYS, entriesOf, findLeftovers } from "./leftovers.ts";
import { BANK } from "./audits/clerks.ts";
import { PAST_KEYS } from "./past.ts";
import { isLinearizable, keysOf, listedPrefixOf, typeOf } from "./plans/key_types.ts";
import type { Plan } from "./plans/plan.ts";
import { type RedisStrings, stringsOf } from "./redis_strings.ts";
import { TransactionCaller } from "./transaction_caller.ts";
import { Caller } from "./workload.ts";

const FINAL_TIMEOUT_MS = 10_000;
/** How long to wait, after the faults have healed, for all hints to be delivered. */
const HINTS_MS = 15_000;
const REPAIR_MS = 500;
/** How long to wait for nodes that have not managed to join yet. They retry within this time. */
const LET_IN_MS = 20_000;
/** How long to wait for a rebalance to move data to staged members (nodes that have joined but own nothing yet). */
const FILL_MS = 30_000;
/** How long to wait, after the faults have healed, for all tombstones to be collected. */
const COLLECT_MS = 90_000;
/** How long to wait for anti-entropy to make the hash trees of each partition's owners equal. */
const TREES_MS = 30_000;
const POLL_MS = 500;
/**
 * How long to wait for the nodes to rebuild SSTables with bad sectors. A node must first find the sector, and then see
 * it fail for more than ten seconds.
 */
const BAD_SECTOR_MS = 20_000;
export const CONNECT_MS = 100;
/** How long the cluster gets to finish the work that was in flight when the faults healed. */
export const SETTLE_MS = 3_000;

/**
 * Waits until the cluster has settled. Then reads every key from all replicas through every member, and returns the
 * final state of all nodes and replicas.
 */
export async function endingOf(
  plan: Plan,
  cluster: Cluster,
  history: History,
  stores: ReadonlyMap<number, Engine> = new Map(),
  judgesTrees = true,
): Promise<Ending> {
  const clients = await letEverybodyIn(plan, cluster, history);
  await rebalanceIfNeeded(plan, cluster, clients[0]!);
  await untilHintsAreBack(cluster, clients);
  const { quorum: { n } } = await clients[0]!.admin("clusterState", {});
  const hasTransactions = plan.clients.flat().some(({ kind }) => kind === "transaction");
  const leftovers = hasTransactions && await leftoversOf(plan, cluster, history, clients, stores);
  const keys = [...keysOf(plan), ...hasTransactions ? CLOSING_KEYS : [], "last"];
  const trees = judgesTrees && await treesOf(clients, (ms) => cluster.sleep(ms));
  await untilExpired(plan, cluster, history, clients[0]!);
  // Wait for tombstone collection only if anti-entropy is expected to work. Without it, replicas may stay different,
  // and then they never agree on which tombstones to collect.
  if (judgesTrees) await untilCollected(cluster, clients);
  // Before the reads, write to all replicas through each member, because a node that serves reads may still reject
  // writes.
  await writeThroughAll(plan, clients, history, "final", n);
  const ports: PortViews[] = [];
  const hasListings = history.operations.some(({ kind }) => kind === "list");
  for (const [index, client] of clients.entries()) {
    const strings = stringsOf(plan, cluster, () => [client.address], index);
    const caller = new Caller(`final${index}`, client, history, plan.quorum, strings);
    for (const key of keys) {
      const verb = typeOf(key) === "anytype" ? "MULTI reads" : index % 2 ? "get" : "GET";
      const isAtomic = isLinearizable(key) || typeOf(key) === "overwritten";
      const read = isAtomic
        ? await caller.atomic!.call(verb, key, { isFinal: true })
        : await caller.get(key, { timeoutMs: FINAL_TIMEOUT_MS, quorum: n, isFinal: true });
      if (hasMetConflict(read)) await caller.atomic!.call("get", key, { isFinal: true });
    }
    if (strings && index === clients.length - 1) {
      ports.push(...await readAtPorts(keysOf(plan), client, strings, n));
    }
    const query = { prefix: listedPrefixOf(plan) };
    if (hasListings) await caller.list({ query, timeoutMs: FINAL_TIMEOUT_MS, isFinal: true });
    strings?.close();
    await cluster.sleep(REPAIR_MS);
  }
  // Wait for tombstone collection again. The expirer may just have cleared the value of a `set` that was superseded by
  // a delete, and that creates a new tombstone.
  if (judgesTrees) await untilCollected(cluster, clients);
  turnOffReadLatency(cluster);
  const replicas = (await Promise.all(
    keys.map((key) => replicaStates(cluster, clients[0]!, key)),
  )).flat();
  let nodes = await Promise.all(
    clients.map((client) => viewOf(client, stores.get(cluster.indexOf(client.address)))),
  );
  if (
    plan.faults.some(({ kind }) => kind === "nat-timeout") &&
    nodes.some(({ status }) => status.connections.clients > FEW)
  ) {
    // A NAT that has forgotten a connection also drops the packet that closes it. Wait until the node has closed such
    // connections at its idle timeout, and then count its connections again.
    await cluster.sleep(LIMITS.idleMs);
    nodes = await Promise.all(nodes.map(async (view, index) => {
      const { connections } = await clients[index]!.admin("status", {});
      return { ...view, status: { ...view.status, connections } };
    }));
  }
  if (plan.audits?.length && nodes.some(({ status }) => status.coordinator.inFlight > 0)) {
    // An export's read whose reply was lost has been answered by another node, but stays in flight until its deadline.
    await cluster.sleep(REQUEST.timeoutMs);
    nodes = await Promise.all(nodes.map(async (view, index) => {
      const { coordinator } = await clients[index]!.admin("status", {});
      return { ...view, status: { ...view.status, coordinator } };
    }));
  }
  await Promise.all(clients.map((client) => client.close()));
  return { nodes, replicas, ports, ...(trees && { trees }), ...(leftovers && { leftovers }) };
}

/** Keeps the simulator's own scans of the stores from blocking the nodes. */
function turnOffReadLatency({ simulation }: Cluster): void {
  for (const name of simulation!.machines) simulation!.disk(name).readMs = 0;
}

function leftoversOf(
  plan: Plan,
  cluster: Cluster,
  history: History,
  clients: readonly Client[],
  stores: ReadonlyMap<number, Engine>,
): Promise<Leftovers> {
  turnOffReadLatency(cluster);
  const { atomic } = new Caller(
    "closing",
    clients[0]!,
    history,
    plan.quorum,
    stringsOf(plan, cluster, () => [], 0),
  );
  const storesOfMembers = () => clients.map(({ address }) => stores.get(cluster.indexOf(address))!);
  return findLeftovers(cluster, new TransactionCaller(atomic!), storesOfMembers);
}

/**
 * Reads each key that only atomic calls write in two ways, so that a checker can compare the results: with a native
 * read of `r` replicas, and over the Redis port.
 */
export async function readAtPorts(
  keys: readonly string[],
  client: Client,
  strings: RedisStrings,
  r: number,
): Promise<PortViews[]> {
  const views: PortViews[] = [];
  for (const key of keys.filter((key) => isLinearizable(key) || typeOf(key) === "string")) {
    const { values } = await client.get(key, { r, timeoutMs: FINAL_TIMEOUT_MS });
    const native = values.map((value) => new TextDecoder().decode(value)); // may be invalid UTF-8 (a collection)
    const redis = await strings.get(key).then((found) => found.texts(), (error: Error) => {
      if (!hasMetConflict({ error: error.message })) throw error;
      return [error.message];
    });
    views.push({ key, native, redis });
  }
  return views;
}

/** Writes the key "last" through each of these clients, and waits for `w` replicas to acknowledge each write. */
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
 * Returns a client for each member, after giving pending joins a chance to complete. While a cluster has no data, every
 * member must approve a join, and a member that has lost its voting state cannot approve. So if a node is still waiting
 * to join, this writes a key and waits for the node.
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
  await cluster.sleep(SETTLE_MS); // give partitions time to move to the new member
  return clients;
}

/**
 * A cancelled rebalance leaves new members staged, without any partitions, and a cancelled leave may leave partitions
 * with too few owners. If keys then have fewer than N copies, this starts a rebalance, as `status` advises an operator
 * to, and waits for it to end. Without a cancellation, too few owners are a bug, which must reach the checkers.
 */
async function rebalanceIfNeeded(plan: Plan, cluster: Cluster, client: Client): Promise<void> {
  const hasCancel = plan.faults.some(({ kind }) => kind === "cancel-change");
  if (!plan.hosts && !hasCancel) return;
  let isNeeded = false;
  for (let waitedMs = 0; waitedMs < FILL_MS; waitedMs += POLL_MS) {
    const { members, owners } = await client.admin("ring", {});
    const lacksOwners = owners.some(({ length }) => length < Math.min(plan.quorum.n, members.length));
    const hasStaged = members.some(({ isStaged }) => isStaged);
    isNeeded ||= hasStaged || (hasCancel && lacksOwners);
    if (!isNeeded) return;
    const { moves, underReplicated } = await client.admin("status", {});
    if (moves === null && !underReplicated) return;
    if (moves === null) await client.admin("rebalance", { confirmed: true }, { timeoutMs: FILL_MS });
    await cluster.sleep(POLL_MS);
  }
}

/**
 * Polls the hash trees of all nodes until the owners of each partition agree or the wait times out, and returns them.
 */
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

/**
 * Waits until no SSTable has a bad sector, or the wait times out. Healing the faults does not repair bad sectors, so
 * the nodes must rebuild the affected tables themselves.
 */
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

/** Removes the markers of lost data, as an operator would, and lets the members that had one finish leaving. */
export async function acceptLosses(cluster: Cluster): Promise<void> {
  const world = cluster.simulation!;
  for (const address of cluster.addresses) {
    const { disk } = world.environment(`node${cluster.indexOf(address) + 1}`);
    if (hasLoss(disk, SIMULATED_PATH)) disk.remove(lossPath(SIMULATED_PATH));
  }
  await cluster.sleep(SETTLE_MS);
}

/** Waits until all hints are delivered, or {@link HINTS_MS} has passed. */
async function untilHintsAreBack(cluster: Cluster, clients: readonly Client[]): Promise<void> {
  for (let waitedMs = 0; waitedMs < HINTS_MS; waitedMs += CONNECT_MS) {
    const statuses = await Promise.all(clients.map((client) => client.admin("status", {})));
    if (statuses.every(({ hints }) => hints.count === 0)) return;
    await cluster.sleep(CONNECT_MS);
  }
}

/** Waits until all tombstones are collected, or {@link COLLECT_MS} has passed. */
async function untilCollected(cluster: Cluster, clients: readonly Client[]): Promise<void> {
  for (let waitedMs = 0; waitedMs < COLLECT_MS; waitedMs += POLL_MS) {
    const statuses = await Promise.all(clients.map((client) => client.admin("status", {})));
    if (statuses.every(({ store }) => store.tombstones.known === 0)) return;
    await cluster.sleep(POLL_MS);
  }
}

/**
 * Connects to each node that is in the same cluster as the first node. This skips nodes that never joined, because each
 * of them forms a cluster of its own.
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

/** Returns a node's status, and its view of the cluster and the ring. */
async function viewOf(client: Client, store: Engine | undefined): Promise<NodeView> {
  const [status, state, ring] = await Promise.all([
    client.admin("status", {}),
    client.admin("clusterState", {}),
    client.admin("ring", {}),
  ]);
  if (store === undefined) return { status, state, ring };
  // Count the keys by scanning the store, because the engine's statistics may count a key once per file that holds it.
  const engine = { ...status.store.engine, keys: keysIn(store) };
  return { status: { ...status, store: { ...status.store, engine } }, state, ring };
}

/**
 * Counts the keys that the workload has written. Skips the internal keys of terms and ledgers, the keys that
 * existed before the workload began (`past.ts`), and those of the bank.
 */
function keysIn(store: Engine): number {
  const isOther = (name: string) => PAST_KEYS.includes(name) || name.includes(BANK);
  const isCounted = (key: Uint8Array) => !isInternalKey(key) && !isOther(decodeUtf8(key));
  return entriesOf(store).filter(({ key }) => isCounted(key)).toArray().length;
}

/**
 * Returns each replica's copy of a key. If the copies differ, asks again a second later, because the members may have
 * been in the middle of removing old version metadata.
 *
 * Read repair or anti-entropy may also race with that removal, and restore the
 * metadata on some replicas. So if the copies still differ, but only in their metadata, one more read gets the chance
 * to repair them.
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
