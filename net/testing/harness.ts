/**
 * Nodes for the tests of `net/`. The listener, `peers` and the client are real, and run in a simulation. The
 * coordinator, the replica store and the operator are fakes that record messages and give simple answers.
 */

import { Admission } from "../../actors/kv/admission.ts";
import type {
  CoordinatorProtocol,
  GetOutcome,
  GetRequest,
  PutOutcome,
  PutRequest,
} from "../../actors/messages/coordinator_protocol.ts";
import type { ReplicaStoreProtocol } from "../../actors/messages/store_protocol.ts";
import { HASH_NAME, type Ring } from "../../actors/dynamo/ring/ring.ts";
import type { Connection, Environment } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Envelope, Handlers, Protocol, Transport } from "../../actors/runtime/messages.ts";
import { bytes, integer, record } from "../../storage/util/schema.ts";
import type { ActorSpec } from "../../actors/runtime/actor.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { Channel } from "../wire/channel.ts";
import { Client } from "../client/client.ts";
import { ControlCodec, type ControlRegistry } from "../wire/control_codec.ts";
import { greet } from "../wire/greet.ts";
import type { About, LocalNodeInfo } from "../../actors/dynamo/gossip/node_info.ts";
import { PROTOCOL_VERSION } from "../../storage/util/protocol_version.ts";
import { listener } from "../native/listener.ts";
import type { ListenerOptions } from "../native/listener_options.ts";
import type { PeerEvent } from "../native/peer.ts";
import { peers } from "../native/peers.ts";
import { ActorSystem } from "../../actors/runtime/system.ts";
import type { ListenerProtocol, PeersProtocol } from "../../actors/messages/network_protocol.ts";
import { MemoryBudget } from "../../actors/runtime/memory_budget.ts";

/** The id of node `i`. */
export function idOf(i: number): string {
  return i.toString(16).padStart(32, "0");
}

/** The address of node `i`. */
export function addressOf(i: number): string {
  return `n${i}:3001`;
}

/** A ring of nodes 1 to `count`. */
export function ringOf(count: number): Ring {
  const members = Array.from({ length: count }, (_, i) => ({
    id: idOf(i + 1),
    address: addressOf(i + 1),
    zone: "",
    weight: 1,
  }));
  const cluster = { clusterId: "c".repeat(32), cluster: "test", epoch: 1, n: 3, partitions: 8 };
  return { ...cluster, members, owners: [], removed: [], change: null };
}

/** A message that a fake actor has received. */
export interface ReceivedMessage {
  /** The actor and the kind of message. */
  readonly what: string;
  /** The body. */
  readonly body: unknown;
}

/** The protocol of the echo actor, which is there to test control messages. */
export type EchoProtocol = {
  shout: [{ n: number }, void];
  echo: [{ n: number; bytes: Uint8Array }, { n: number; bytes: Uint8Array }];
  local: [Record<never, never>, void];
};

const ECHO = record({ n: integer(), bytes: bytes(1 << 20) });
/** The messages that may come from other nodes. */
export const REGISTRY: ControlRegistry = {
  echo: { shout: { body: record({ n: integer() }) }, echo: { body: ECHO, reply: ECHO } },
  gossiper: { tell: { body: record({ n: integer() }) } },
  ring_manager: { tell: { body: record({ n: integer() }) } },
};

/** The outcome of a write that was acknowledged. Its context is empty. */
export const WRITTEN = { ok: true, context: new Uint8Array(0) } as const;

/** How the fake coordinator answers. */
export interface Answers {
  /** Returns the answer to a read; null if the read gets no answer. */
  get(request: GetRequest): GetOutcome | null;
  /** Returns the answer to a write; null if the write gets no answer. */
  put(request: PutRequest): PutOutcome | null;
}

/** A node with a real listener and real connections. Its other actors are fakes. */
export class TestNode {
  readonly seen: ReceivedMessage[] = [];
  readonly events: (readonly [node: string, event: PeerEvent, code: string | undefined])[] = [];
  readonly duplicates: string[] = [];
  readonly system: ActorSystem;
  /** The answers of the coordinator. A test may change them. */
  answers: Answers = {
    get: () => ({ ok: true, values: [], context: new Uint8Array(0) }),
    put: () => WRITTEN,
  };

  /** The node's report about itself to clients. A test may change it. */
  about: Omit<About, "clusterId">;

  constructor(
    readonly number: number,
    readonly environment: Environment,
    nodeInfo: Partial<LocalNodeInfo> = {},
    readonly ring: Ring = ringOf(3),
    options: Partial<ListenerOptions> = {},
    readonly parts: { readonly coordinator: boolean; readonly mailbox?: number } = { coordinator: true },
  ) {
    const { clock } = environment;
    this.nodeInfo = {
      version: PROTOCOL_VERSION,
      nodeId: idOf(number),
      bootId: environment.random.bytes(8).toHex(),
      startNumber: 1,
      pastBootIds: [],
      address: addressOf(number),
      cluster: ring.cluster,
      clusterId: ring.clusterId,
      partitions: ring.partitions,
      n: ring.n,
      hash: HASH_NAME,
      epoch: ring.epoch,
      startForgottenBy: () => null,
      isRemoved: () => false,
      isMember: (id) => ring.members.some((member) => member.id === id),
      ...nodeInfo,
    };
    this.about = { refusing: null, members: ring.members };
    this.control = new ControlCodec(REGISTRY, () => clock.now());
    this.system = new ActorSystem({ node: this.nodeInfo.nodeId, environment });
    this.#options = options;
  }

  readonly nodeInfo: LocalNodeInfo;
  readonly control: ControlCodec;
  readonly #options: Partial<ListenerOptions>;
  #transport: Transport = { send: () => false };

  /** Start the actors. */
  async start(): Promise<this> {
    await this.system.start({
      name: "node",
      strategy: "one-for-one",
      intensity: { restarts: 10, withinMs: 1000 },
      children: [
        ...this.parts.coordinator ? [this.#coordinator()] : [],
        this.#replicaStore(),
        this.#echo(),
        this.#operator(),
        ...this.#net(),
      ],
    });
    return this;
  }

  /** Send a message to another node, as the coordinator of this node. */
  send(to: number, actor: string, kind: string, body: unknown): boolean {
    const from = { node: this.nodeInfo.nodeId, actor: "coordinator" };
    return this.#transport.send({ to: { node: idOf(to), actor }, from, kind, body });
  }

  /** The bodies of the messages that a fake actor has received, for example `echo.shout`. */
  heard(what: string): unknown[] {
    return this.seen.filter((seen) => seen.what === what).map(({ body }) => body);
  }

  /** The listener. */
  get listener() {
    return this.system.ref<ListenerProtocol>("listener");
  }

  /** The actor `peers`. */
  get peers() {
    return this.system.ref<PeersProtocol>("peers");
  }

  #net() {
    return [
      peers({
        outputBytes: 128 * 2 ** 20,
        nodeInfo: this.nodeInfo,
        control: this.control,
        setTransport: (transport) => {
          this.#transport = transport;
          this.system.setTransport(transport);
        },
        currentRing: () => this.ring,
        onPeer: (node, event, code) => void this.events.push([node, event, code]),
      }),
      listener({
        admission: new Admission(this.environment.clock),
        memory: new MemoryBudget(this.environment.clock),
        endpoint: { host: `n${this.number}`, port: 3001 },
        nodeInfo: this.nodeInfo,
        control: this.control,
        deliver: (envelope: Envelope) => this.system.deliver(envelope),
        send: (envelope) => this.#transport.send(envelope),
        onPeer: (node) => void this.system.ref<PeersProtocol>("peers").tell("heard", { node }),
        onDuplicate: (node) => void this.duplicates.push(node),
        about: () => ({ clusterId: this.nodeInfo.clusterId, ...this.about }),
        ...this.#options,
      }),
    ];
  }

  #see(what: string, body: unknown): void {
    this.seen.push({ what, body });
  }

  #coordinator(): ActorSpec<CoordinatorProtocol> {
    return {
      name: "coordinator",
      mailboxCapacity: this.parts.mailbox ?? LIMITS.mailbox,
      start: (context) => {
        const other = (kind: string) => (body: unknown) => this.#see(`coordinator.${kind}`, body);
        const answer = (
          { origin, correlationId }: GetRequest | PutRequest,
          outcome: GetOutcome | PutOutcome | null,
        ) => {
          if (outcome) context.ref<CoordinatorProtocol>(origin).tell("answer", { correlationId, outcome });
        };
        const handlers: Partial<Handlers<CoordinatorProtocol>> = {
          get: (request) => {
            this.#see("coordinator.get", request);
            answer(request, this.answers.get(request));
          },
          put: (request) => {
            this.#see("coordinator.put", request);
            answer(request, this.answers.put(request));
          },
          answer: other("answer"),
          replicaRead: other("replicaRead"),
          replicaWrote: other("replicaWrote"),
        };
        return handlers as Handlers<CoordinatorProtocol>;
      },
    };
  }

  #replicaStore(): ActorSpec<ReplicaStoreProtocol> {
    return {
      name: "replica_store",
      start: () => {
        const handlers: Partial<Handlers<ReplicaStoreProtocol>> = {
          read: (body) => this.#see("replica_store.read", body),
          write: (body) => this.#see("replica_store.write", body),
        };
        return handlers as Handlers<ReplicaStoreProtocol>;
      },
    };
  }

  #echo(): ActorSpec<EchoProtocol> {
    return {
      name: "echo",
      start: () => ({
        shout: (body) => this.#see("echo.shout", body),
        echo: (body) => body,
        local: (body) => this.#see("echo.local", body),
      }),
    };
  }

  #operator(): ActorSpec<Protocol> {
    return {
      name: "operator",
      start: () => ({
        status: () => ({ state: "serving" }),
        explain: (body: unknown) => body,
        join: () => new Promise(() => {}),
      }),
    };
  }
}

/** Start nodes 1 to `count` in one simulation. */
export async function cluster(
  count: number,
  simulation: Simulation = new Simulation({ seed: 1 }),
): Promise<{ simulation: Simulation; nodes: TestNode[] }> {
  const nodes: TestNode[] = [];
  for (let i = 1; i <= count; i++) {
    const node = new TestNode(i, simulation.environment(`n${i}`), {}, ringOf(Math.max(3, count)));
    node.about = { refusing: null, members: ringOf(count).members };
    nodes.push(await simulation.complete(node.start()));
  }
  return { simulation, nodes };
}

/** Connect a client on machine `c` to the nodes with these numbers. */
export function clientOf(simulation: Simulation, ...nodes: number[]): Promise<Client> {
  return simulation.complete(
    Client.connect(nodes.map(addressOf), { environment: simulation.environment("c") }),
  );
}

/** Open a connection from machine `c` to node `i`, without a handshake. */
export function dial(simulation: Simulation, i: number): Promise<Connection> {
  return simulation.complete(
    simulation.environment("c").network.connect({ host: `n${i}`, port: 3001 }, 1000),
  );
}

/** Open a connection from machine `c` to node `i`, and do the handshake as a client. */
export async function shaken(simulation: Simulation, i: number): Promise<Channel> {
  const channel = new Channel(await dial(simulation, i), simulation.environment("c").clock);
  await simulation.complete(greet(channel, null));
  await simulation.complete(channel.receive()); // the message `about`, which every client gets
  return channel;
}

/** Write all bytes, in as many calls as that takes. */
export async function writeAll(connection: Connection, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
}

/** Read everything until the other side closes the connection. */
export async function readAll(connection: Connection): Promise<Uint8Array> {
  const chunks: number[] = [];
  const buffer = new Uint8Array(65536);
  try {
    for (;;) {
      const count = await connection.read(buffer);
      if (count === null) break;
      chunks.push(...buffer.subarray(0, count));
    }
  } catch {
    // The connection was reset. The bytes that arrived before still count.
  }
  return Uint8Array.from(chunks);
}

/** Read ten times a second for this long. A client probes its nodes only while it has calls. */
export async function keepReading(simulation: Simulation, client: Client, durationMs: number): Promise<void> {
  for (let ms = 0; ms < durationMs; ms += 100) {
    await simulation.complete(client.get("k"));
    await simulation.runFor(100);
  }
}
