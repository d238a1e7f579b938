/** Connects the actors of a node with each other and with its journal. */

import { Access } from "../admin/access.ts";
import { PeerTable } from "../coordinator/peer_table.ts";
import { Backups } from "../admin/backups.ts";
import { backupFiles, type BackupSource } from "./backup.ts";
import { joinRequestStore, loadRounds, loadVote, roundsFact, saveVote } from "./data_directory.ts";
import type { ProcessStart } from "../dynamo/gossip/facts.ts";
import type { NodeJournal } from "./node_journal.ts";
import { expiryBudget, type Reclaimer } from "./reclaimer.ts";
import type { Reserve } from "../../storage/env/reserve.ts";
import type { Settings } from "./options.ts";
import { type EngineOpener, openHintStore, openStore } from "./stores.ts";
import { SecretFile } from "./secret_file.ts";
import type { NodeParts } from "./tree.ts";
import type { NodeStatus } from "../messages/operator_protocol.ts";
import { Budget } from "../runtime/budget.ts";
import { GcRounds, NO_ROUNDS } from "../dynamo/recovery/gc_rounds.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { ActorSystem } from "../runtime/system.ts";
import { processMetrics } from "../../storage/env/real/process.ts";
import { depart, end, NodeState, REMOVED } from "./state.ts";
import type { OperatorOptions } from "../admin/options.ts";
import { ownFlags } from "../admin/server_command.ts";
import * as passwords from "../../storage/env/real/passwords.ts";
import { Tracer } from "../runtime/tracing.ts";
import { EngineError } from "../../storage/engine/engine.ts";
import type { NodeDirectory, NodeSystem } from "../messages/directory.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { ProtocolVersion } from "../../storage/util/protocol_version.ts";
import type { Tuning } from "./tuning.ts";

/** The version of this release, as in deno.json. */
export const VERSION = "0.1.0";

/** The key under which the node's journal stores the table of users. */
const USERS = "users";

const OLDER_COPY = "the directory is an older copy: this node fetches all data again, and no longer votes";
const MISSED_ROUND = "tombstones were collected without this joining node: it fetches all data again";

/** The objects that the actors of a node share. */
export interface NodeServices {
  readonly settings: Settings;
  readonly env: Environment;
  readonly isSimulated: boolean;
  readonly journal: NodeJournal;
  readonly tuning: Tuning;
  readonly openEngine: EngineOpener | undefined;
  readonly reserve: Reserve;
  readonly budget: Budget;
  readonly gcRounds: GcRounds;
  readonly access: Access;
  /** Only the coordinator gets the table. The other actors get it as a `PeerView`. */
  readonly peers: PeerTable;
  readonly state: NodeState;
  readonly tracer: Tracer;
  readonly system: NodeSystem;
}

/** The parts of a node that use the network. `net/server/socket_actors.ts` provides them. */
export interface NetworkActors
  extends Pick<NodeParts, "peers" | "listeners">, Pick<OperatorOptions, "dashboard" | "others"> {
  readonly secrets: Omit<OperatorOptions["secrets"], "save">;
  /** Called with the duration of each client request, for the metrics. */
  onRequest(elapsedMs: number): void;
  /** Called for each expired key that this node has deleted, for the metrics. */
  readonly onExpired: () => void;
  status(): Pick<NodeStatus, "openHttp" | "certificates" | "traces">;
}

/** Reads a node's identity, ring and users from its journal, and creates the objects that its actors share. */
export function createServices(
  prepared: Pick<
    NodeServices,
    "settings" | "env" | "isSimulated" | "journal" | "reserve" | "tuning" | "openEngine"
  >,
  start: { readonly address: string; readonly ring: Ring; readonly version: ProtocolVersion },
  authority: () => string | null,
): NodeServices {
  const { settings, env, journal } = prepared;
  const state = new NodeState(settings, env, journal, start.address, start.ring, start.version, {
    onMoved: (member) => dial(system, member),
    onOlderCopy: () => onOlderCopy(services),
  });
  const { nodeId: node, bootId, address } = state.facts;
  const members = () => state.ring.members.map(({ id }) => id);
  const { trust } = state;
  const gcRounds = new GcRounds({
    node,
    members,
    trust,
    known: loadRounds(journal, state.ring) ?? NO_ROUNDS,
    save: (rounds) => trust.save([roundsFact(state.ring, rounds)]),
  });
  const budget = new Budget(env.clock);
  const tracer = new Tracer({ node: address, process: bootId, clock: env.clock });
  const system: NodeSystem = new ActorSystem<NodeDirectory>({ node, environment: env, tracer });
  const save = async (users: Uint8Array) => {
    try {
      await journal.set(USERS, users);
      return true;
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      env.log.error("the users cannot be saved", { why: error.message });
      return false;
    }
  };
  const access = new Access({ node, members, saved: journal.get(USERS), save, passwords, authority });
  const peers = new PeerTable(node, env.clock);
  const services: NodeServices = { ...prepared, peers, state, gcRounds, budget, tracer, system, access };
  return services;
}

export function createParts(services: NodeServices, networkActors: NetworkActors): NodeParts {
  const { settings, access, budget, gcRounds, state, reserve, env, tuning } = services;
  const { wallMs, facts: { nodeId: node } } = state;
  const { conflicts, quorum } = settings;
  const ring = () => state.ring;
  return {
    ...storeOptions(services),
    peers: networkActors.peers,
    listeners: networkActors.listeners,
    gossiper: gossiperOptions(services),
    expirer: { wallMs, budget: expiryBudget(budget, reserve, env.clock) },
    refiller: { node, budget, exchangeSteps: tuning.exchangeSteps },
    antiEntropy: { node, ring, budget, exchangeSteps: tuning.exchangeSteps },
    handoff: { node, ring, budget },
    rebalancer: { node, ring },
    collector: { node, ring, gcRounds, gcEveryMs: tuning.gcEveryMs, gcWaitMs: tuning.gcWaitMs },
    access,
    coordinator: {
      peers: services.peers,
      isReady: () => wallMs() !== null && state.trust.now.isConfirmed,
      isDiskSlow: () => false,
      onExpired: networkActors.onExpired,
      conflicts,
      wallMs,
      budget: {
        observe(elapsedMs) {
          budget.observe(elapsedMs);
          networkActors.onRequest(elapsedMs);
        },
        trySpend: (sizeBytes) => budget.trySpend(sizeBytes),
      },
      gcRounds,
      quorum,
      onReach: (reached, needed) => state.isCutOff = reached < needed,
    },
    keyLister: { node, ring, r: quorum.r, conflicts, wallMs },
    operator: operatorOptions(services, networkActors),
  };
}

function storeOptions(
  services: NodeServices,
): Pick<NodeParts, "ringManager" | "replicaStore" | "hintStore"> {
  const { settings: { conflicts }, journal, gcRounds, state } = services;
  const { trust, wallMs, facts: { nodeId: node } } = state;
  const common = { node, conflicts, wallMs, gcRounds, current: () => state.current, trust };
  let reclaimer: Reclaimer | null = null;
  return {
    ringManager: {
      node,
      load: () => loadVote(journal),
      trust,
      save: (vote) => saveVote(journal, vote),
      onCurrent: (current) => {
        const isOtherCluster = current.ring.clusterId !== state.ring.clusterId;
        state.current = current;
        if (isOtherCluster) gcRounds.enter();
        void trust.note({ kind: "ring", ...state.placeInRing(), isOtherCluster });
      },
      onRemoved: (wasLeaving) => onRemoved(services, wasLeaving),
    },
    replicaStore: {
      ...common,
      leafKeys: services.tuning.leafKeys,
      longHistory: services.tuning.longHistory,
      async open() {
        const opened = await openStore(services);
        reclaimer = opened.reclaimer;
        return opened.engine;
      },
      onHandedOver: () => reclaimer?.onHandedOver(),
      budget: services.budget,
      space: services.reserve,
      refusing: () => state.whyRefusingWrites(),
    },
    hintStore: {
      ...common,
      hintBytes: services.tuning.hintBytes,
      open: () => openHintStore(services),
      space: services.reserve,
    },
  };
}

function gossiperOptions(services: NodeServices): NodeParts["gossiper"] {
  const { settings: { heartbeat }, journal, gcRounds, state, system } = services;
  const { addresses, clocks, trust, facts: { nodeId: node, bootId } } = state;
  return {
    node,
    bootId,
    peers: services.peers,
    clocks,
    gcRounds,
    trust,
    addresses,
    heartbeat,
    startNumber: journal.startNumber,
    silentMs: (member) => state.silentMs(member),
    onStart: (member, seen) => {
      if (member !== node && state.facts.isMember(member)) state.starts.onHeard(member, seen);
    },
    onForgotten: (known) => void onForgotten(services, known),
    onDuplicate: () => end(state, system, duplicate(state)),
  };
}

function operatorOptions(
  services: NodeServices,
  { dashboard, others, secrets, status }: NetworkActors,
): NodeParts["operator"] {
  const { settings, env, isSimulated, access, journal, budget, gcRounds, state, system } = services;
  const { conflicts, quorum, seeds, path: directory } = settings;
  const { addresses, member, facts: { nodeId: node } } = state;
  const secretFile = new SecretFile(env.disk, settings.secretPath);
  const clockAheadMs = () => {
    const clusterMs = state.wallMs();
    return clusterMs === null ? null : env.clock.wall() - clusterMs;
  };
  return {
    node,
    version: VERSION,
    dashboard,
    gcRounds,
    access,
    quorum,
    seeds,
    addresses,
    member,
    directory,
    flags: settings.flags,
    conflicts,
    budget,
    asked: joinRequestStore(journal),
    others,
    backups: new Backups(backupFiles(createBackupSource(services)), env),
    secrets: { ...secrets, save: (step) => secretFile.save(step) },
    runtime: () => state.metrics(system, { clockAheadMs: clockAheadMs(), ...status() }),
    process: () => isSimulated ? null : processMetrics(),
    onCandidacy: (candidacy) => state.candidacy = candidacy,
  };
}

function createBackupSource({ settings, env, journal, state, system }: NodeServices): BackupSource {
  return {
    settings,
    environment: env,
    journal,
    async copyStore(directory, onProgress) {
      const store = system.ref("replica_store");
      const { copied } = await store.ask("copyStore", { directory, onProgress }, { timeoutMs: 5_000 });
      return await copied;
    },
    describe: () => {
      const { nodeId: node, address, cluster } = state.facts;
      const own = Object.entries(ownFlags({ address, flags: settings.flags }));
      return {
        denamo: VERSION,
        node,
        address,
        cluster,
        flags: own.map(([name, value]) => ({ name, value })),
      };
    },
  };
}

// --- news about this node from other members -------------------------------------------------------------------

/** Connect to a member now, unless this node is connected to it at its present address. */
export function dial(system: NodeSystem, node: NodeId): void {
  system.ref("peers").tell("heard", { node });
}

/** Make the replica store give up its data, because the data directory has turned out to be an older copy. */
function onOlderCopy({ env, journal, gcRounds, state, system }: NodeServices): void {
  const facts = { startNumber: journal.startNumber, tombstoneRound: gcRounds.announced };
  env.log.error(state.trust.now.mayVote ? MISSED_ROUND : OLDER_COPY, facts);
  gcRounds.forgetReports();
  const told = system.ref("replica_store").tell("loseAll", {});
  // The store must handle `loseAll` before it serves data again. If the store's mailbox is full, crash the store: a
  // restart also marks its partitions as outdated.
  if (told === "overloaded") system.crash("replica_store", new Error(OLDER_COPY));
}

/** Stop this node, because it is no longer in the ring. */
export function onRemoved({ state, system }: NodeServices, wasLeaving: boolean): void {
  if (wasLeaving) void depart(state, system);
  else end(state, system, REMOVED);
}

export function duplicate({ facts }: NodeState): string {
  return `another process uses the id ${facts.nodeId} of this node`;
}

/**
 * Called when a member remembers a run of this node that the node's journal has no record of. The data directory is
 * then an older copy. So the node fetches all data again, and no longer votes on ring changes.
 */
export async function onForgotten(
  { env, journal, state, system }: NodeServices,
  start: ProcessStart,
): Promise<void> {
  const { startNumber, bootId } = start;
  // Several members may report the same earlier run of this node. Handle each run (`bootId`) only once.
  const isKnown = journal.pastBootIds.includes(bootId) && journal.startNumber > startNumber;
  if (isKnown || state.learning.has(bootId)) return;
  state.learning.add(bootId);
  try {
    // Do not mark the partitions as outdated again for a run from before this node last fetched all data. A needless
    // mark is harmful: if two owners both have outdated copies, they merge these copies, and deleted values come back.
    if (!journal.hasOutlived(startNumber)) await state.trust.note({ kind: "forgotStart" });
    await journal.outlive(start);
    system.ref("gossiper").tell("outlive", { startNumber: journal.startNumber });
    for (const { id } of state.ring.members) dial(system, id);
  } catch (error) {
    // The other members refuse this node's handshakes until the save succeeds. Each refusal retries the save.
    env.log.error("cannot save that the directory is an older copy; trying again", { error: String(error) });
  } finally {
    state.learning.delete(bootId);
  }
}
