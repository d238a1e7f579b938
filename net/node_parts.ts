/** Connects the actors of a node with each other, its journal and its sockets. */

import type { Access } from "../actors/access/access.ts";
import type { CoordinatorProtocol } from "../actors/coordinator/protocol.ts";
import type { GossiperProtocol } from "../actors/gossiper/protocol.ts";
import type { LeadProtocol } from "../actors/lead/protocol.ts";
import type { KeyListerProtocol } from "../actors/listing/protocol.ts";
import { backUp, type BackupSource } from "../actors/node/backup.ts";
import { askedOf, loadVote, saveVote } from "../actors/node/data_directory.ts";
import type { ProcessLife } from "../actors/node/lives.ts";
import type { NodeJournal } from "../actors/node/node_journal.ts";
import type { Reserve } from "../actors/node/reserve.ts";
import type { Settings } from "../actors/node/settings.ts";
import { openHintStore, openStore } from "../actors/node/stores.ts";
import type { NodeParts } from "../actors/node/tree.ts";
import type { OperatorActorProtocol } from "../actors/operator/protocol.ts";
import type { Budget } from "../actors/repair/budget.ts";
import type { Collection } from "../actors/replica_store/collection.ts";
import type { ReplicaStoreProtocol } from "../actors/replica_store/protocol.ts";
import { isLeaving } from "../actors/ring_manager/moves.ts";
import type { Environment, Listener, Network } from "../actors/runtime/environment.ts";
import type { ActorSystem, AnyActorSpec } from "../actors/runtime/mod.ts";
import { processFigures } from "../actors/runtime/real/process.ts";
import { http } from "./http/http_actor.ts";
import { dashboardOf } from "./http/http_options.ts";
import type { HttpPort } from "./http/http_port.ts";
import type { TraceExport } from "./http/trace_export.ts";
import { listener } from "./native/listener.ts";
import { peers, type PeersProtocol } from "./native/peers.ts";
import type { NODE_CORES } from "./node_cores.ts";
import { depart, end, type Life, REMOVED } from "./node_life.ts";
import type { NodeOptions } from "./node_options.ts";
import { askAt } from "./operator_requests.ts";
import type { RequestFigures } from "./request_figures.ts";
import type { PortProtocol } from "./requests.ts";
import { redisPort } from "./resp/redis_port.ts";
import { ControlCodec } from "./wire/control_codec.ts";
import { identify } from "./wire/greet.ts";
import { CONTROL } from "./wire/registry.ts";
import { secureNetworkOf } from "./wire/secured.ts";

/** The version of this release, as in deno.json. */
export const VERSION = "0.1.0";

/** The objects that a node creates before its actors. */
export interface Prepared {
  readonly settings: Settings;
  readonly env: Environment;
  readonly isSimulated: boolean;
  readonly cores: typeof NODE_CORES;
  readonly socket: Listener;
  readonly journal: NodeJournal;
  readonly reserve: Reserve;
  /** The network, without encryption between members. */
  readonly openNetwork: Network;
  readonly resp: NodeOptions["resp"];
}

/** The objects that the actors of a node share. */
export interface Materials extends Prepared {
  readonly budget: Budget;
  readonly figures: RequestFigures;
  readonly collection: Collection;
  readonly access: Access;
  readonly life: Life;
  readonly system: ActorSystem;
  /** Sends traces to a collector. Null if no collector is configured. */
  readonly traces: TraceExport | null;
  readonly http: HttpPort | null;
  /** The HTTP address that other machines can use without encryption; null if there is none. */
  readonly openHttp: string | null;
}

export function partsOf(materials: Materials): NodeParts {
  const { settings, access, cores, budget, figures, collection, life } = materials;
  const { wallMs, facts: { nodeId: node } } = life;
  const { conflicts, quorum } = settings;
  const ring = () => life.ring;
  return {
    ...storesOf(materials),
    ...socketsOf(materials),
    lead: { node, ring },
    gossiper: gossiperOf(materials),
    expirer: { ring, wallMs, budget, core: cores.expirer },
    refiller: { node, budget, core: cores.refiller },
    antiEntropy: { node, ring, budget, core: cores.antiEntropy },
    handoff: { node, ring, budget, core: cores.handoff },
    mover: { node, ring, core: cores.mover },
    collector: { node, ring, collection, core: cores.collector },
    access,
    coordinator: {
      node,
      conflicts,
      wallMs,
      budget: {
        observe(elapsedMs) {
          budget.observe(elapsedMs);
          figures.durations.observe(elapsedMs);
        },
        trySpend: (sizeBytes) => budget.trySpend(sizeBytes),
      },
      collection,
      quorum,
      core: cores.coordinator,
      onReach: (reached, needed) => life.isCutOff = reached < needed,
    },
    keyLister: { node, ring, r: quorum.r, conflicts, wallMs, core: cores.keyLister },
    operator: operatorOf(materials),
  };
}

function storesOf(materials: Materials): Pick<NodeParts, "ringManager" | "replicaStore" | "hintStore"> {
  const { settings: { conflicts }, cores, journal, collection, life } = materials;
  const { trust, wallMs, facts: { nodeId: node } } = life;
  const isConfirmed = () => trust.isConfirmed;
  const common = { node, conflicts, wallMs, collection, current: () => life.current, isConfirmed };
  return {
    ringManager: {
      node,
      load: () => loadVote(journal),
      mayVote: () => trust.mayVote,
      restoreVote: () => trust.restoreVote(),
      save: (vote) => saveVote(journal, vote),
      core: cores.ringManager,
      onCurrent: (current) => {
        const isOther = current.ring.clusterId !== life.ring.clusterId;
        life.current = current;
        if (isOther) collection.enter();
      },
      onRemoved: (wasLeaving) => onRemoved(materials, wasLeaving),
    },
    replicaStore: {
      ...common,
      core: cores.replicaStore,
      open: () => openStore(materials, cores.memory, common.node),
      onSuspects: (partitions) => trust.save({ outdated: partitions }),
      refusing: () => life.refusingWrites(),
      // The node has fetched all missing data. If it cannot save this fact, it fetches the data again after a restart.
      onComplete: () => void trust.save({ missing: "nothing" }).catch(() => {}),
      onIncomplete: () => trust.save({ missing: "any" }),
    },
    hintStore: { ...common, core: cores.hintStore, open: () => openHintStore(materials, cores.memory) },
  };
}

function gossiperOf(materials: Materials): NodeParts["gossiper"] {
  const { settings: { heartbeat }, cores, journal, collection, life, system } = materials;
  const { addresses, clocks, facts: { nodeId: node, bootId } } = life;
  return {
    node,
    bootId,
    clocks,
    collection,
    addresses,
    heartbeat,
    core: cores.gossiper,
    life: journal.life,
    silentMs: (member) => life.silentMs(member),
    onLife: (member, seen) => {
      if (member !== node && life.facts.isMember(member)) life.lives.onHeard(member, seen);
    },
    onForgotten: (known) => void onForgotten(materials, known),
    onDuplicate: () => end(life, system, duplicate(life)),
  };
}

function operatorOf(materials: Materials): NodeParts["operator"] {
  const { settings, env, isSimulated, access, journal, budget, collection, life, system, traces, openHttp } =
    materials;
  const { conflicts, quorum, seeds, path: directory } = settings;
  const { addresses, member, facts: { nodeId: node } } = life;
  const backupSource = backupSourceOf(materials);
  const clockAheadMs = () => {
    const clusterMs = life.wallMs();
    return clusterMs === null ? null : env.clock.wall() - clusterMs;
  };
  return {
    node,
    version: VERSION,
    dashboard: materials.http && dashboardOf(materials.http.options, member.address),
    collection,
    access,
    quorum,
    seeds,
    addresses,
    member,
    directory,
    conflicts,
    budget,
    asked: askedOf(journal),
    others: {
      ask: (...request) => askAt(env, ...request),
      async identify(at) {
        const { nodeId: node, life, address, clusterId } = await identify(env, at);
        return { node, life, address, clusterId };
      },
    },
    backUp: (directory, onProgress) => backUp(backupSource, directory, onProgress),
    runtime: () =>
      life.figures(system, { clockAheadMs: clockAheadMs(), openHttp, traces: traces?.status ?? null }),
    process: () => isSimulated ? null : processFigures(),
    setRefusing: (refusing, refusingWrites) => Object.assign(life, { refusing, refusingWrites }),
  };
}

function backupSourceOf({ settings, env, journal, life, system }: Materials): BackupSource {
  return {
    settings,
    environment: env,
    journal,
    async copyStore(directory, onProgress) {
      const store = system.ref<ReplicaStoreProtocol>("replica_store");
      const { copied } = await store.ask("copyStore", { directory, onProgress }, { timeoutMs: 5_000 });
      return await copied;
    },
    describe: () => {
      const { nodeId: node, address, cluster } = life.facts;
      return { denamo: VERSION, node, address, cluster };
    },
  };
}

function socketsOf(materials: Materials): Pick<NodeParts, "peers" | "doors"> {
  const { env, access, cores, socket, figures, life, system } = materials;
  const { facts } = life;
  const others = otherPorts(materials);
  life.ports = ["listener", ...others.map(({ name }) => name)];
  life.onMoved = (member) => void system.ref<PeersProtocol>("peers").tell("heard", { node: member });
  const control = new ControlCodec(CONTROL, () => env.clock.now());
  return {
    peers: peers({
      facts,
      control,
      currentRing: () => life.ring,
      addressOf: (member) => life.addresses.of(member),
      onIntroduced: (member) => life.onIntroduced(member),
      setTransport: (transport) => {
        life.transport = transport;
        system.setTransport(transport);
      },
      onPeer: (member, event, code, forgotten = null) => {
        if (life.isTwin(member, code)) {
          end(life, system, `${duplicate(life)}, as member ${member} reports`);
        }
        if (forgotten !== null) void onForgotten(materials, forgotten);
        // A node that was removed while it was down learns this only when a member refuses it.
        if (code === "removed") onRemoved(materials, isLeaving(life.ring, facts.nodeId));
        if (event === "connected") return life.trust.onAccepted(member);
        system.ref<CoordinatorProtocol>("coordinator").tell("peerLost", { node: member });
        system.ref<LeadProtocol>("lead").tell("peerLost", { node: member });
        system.ref<KeyListerProtocol>("key_lister").tell("peerLost", { node: member });
      },
    }),
    doors: [
      listener({
        facts,
        control,
        endpoint: socket.endpoint,
        socket,
        deliver: (envelope) => system.deliver(envelope),
        send: (envelope) => life.transport?.send(envelope) ?? false,
        onIntroduced: async (peer) => {
          life.onIntroduced(peer);
          if (facts.isMember(peer.nodeId)) await life.lives.onIntroduced(peer);
        },
        onPeer: (member) => void system.ref<PeersProtocol>("peers").tell("heard", { node: member }),
        isCurrent: (user) => access.isCurrent(user),
        figures,
        sealKeys: () => secureNetworkOf(env)?.sealKeys ?? [],
        onOtherCluster: (known) => {
          if (life.ring.members.length === 1) {
            system.ref<OperatorActorProtocol>("operator").tell("courted", { known });
          }
        },
        onAbandoned: () => {
          for (const name of ["lead", ...others.map(({ name }) => name)]) {
            system.ref<PortProtocol>(name).tell("abandoned", {});
          }
        },
        onDuplicate: (member, at) => env.log.error("two processes use the same node id", { member, at }),
        setHearing: (silentMs) => life.silentMs = silentMs,
        about: () => life.about(),
        core: cores.listener,
      }),
      ...others,
    ],
  };
}

/** The actors that serve HTTP and Redis clients. */
function otherPorts(materials: Materials): readonly AnyActorSpec[] {
  const { settings, env, isSimulated, access, figures, life, openNetwork, http: httpPort, resp } = materials;
  const { nodeId: node, address } = life.facts;
  const sealKeys = () => secureNetworkOf(env)?.sealKeys ?? [];
  const common = { version: VERSION, address, access, figures, sealKeys };
  const ports: AnyActorSpec[] = [];
  if (httpPort !== null) ports.push(http({ ...common, port: httpPort }));
  if (resp !== undefined) {
    ports.push(redisPort({
      ...common,
      node,
      endpoint: { host: "127.0.0.1", ...resp },
      network: openNetwork,
      ring: () => life.ring,
      hasUsers: settings.keys.secrets.length > 0,
      wallMs: life.wallMs,
      about: () => life.about(),
      memoryBytes: () => isSimulated ? 0 : processFigures().residentBytes,
    }));
  }
  return ports;
}

// --- news about this node from other members -------------------------------------------------------------------

/** Stop this node, because it is no longer in the ring. */
function onRemoved({ life, system }: Materials, wasLeaving: boolean): void {
  if (wasLeaving) void depart(life, system);
  else end(life, system, REMOVED);
}

function duplicate({ facts }: Life): string {
  return `another process uses the id ${facts.nodeId} of this node`;
}

/**
 * Called when a member remembers a start of this node that is missing in this node's journal. Then the data directory
 * is an older copy, and may lack acknowledged writes and votes on changes of the ring. So the node fetches all data
 * from the other members, and no longer votes.
 */
async function onForgotten(
  { env, journal, collection, life, system }: Materials,
  start: ProcessLife,
): Promise<void> {
  // Several members may report the same forgotten start of this node: handle it only once. The exception is a report
  // with a start number that is not below this node's own: then this node must raise its own number again.
  if (life.trust.knows(start)) return;
  collection.doubt();
  env.log.error("the directory is an older copy: this node fetches all data again, and no longer votes", {
    life: journal.life,
    known: start.life,
  });
  system.ref<ReplicaStoreProtocol>("replica_store").tell("loseAll", {});
  try {
    await life.trust.onForgotten(start);
    system.ref<GossiperProtocol>("gossiper").tell("outlive", { life: journal.life });
    for (const { id } of life.ring.members) system.ref<PeersProtocol>("peers").tell("heard", { node: id });
  } catch (error) {
    // Until the missing start is in the journal, members refuse this node, and this function is called again.
    env.log.error("cannot save that the directory is an older copy; trying again", { error: String(error) });
  }
}
