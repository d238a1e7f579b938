/** Creates the actors of a node that use sockets, and connects them with the rest of the node. */

import type { CoordinatorProtocol, PortProtocol } from "../actors/coordinator/protocol.ts";
import type { LeadProtocol } from "../actors/lead/protocol.ts";
import type { KeyListerProtocol } from "../actors/listing/protocol.ts";
import type { NodeOptions } from "../actors/node/options.ts";
import type { OperatorActorProtocol } from "../actors/operator/protocol.ts";
import { isLeaving } from "../actors/ring_manager/moves.ts";
import type { Listener, Network } from "../actors/runtime/environment.ts";
import type { AnyActorSpec } from "../actors/runtime/mod.ts";
import { processFigures } from "../actors/runtime/real/process.ts";
import { http } from "./http/http_actor.ts";
import { dashboardOf } from "./http/http_options.ts";
import type { HttpPort } from "./http/http_port.ts";
import type { TraceExport } from "./http/trace_export.ts";
import { listener } from "./native/listener.ts";
import { peers, type PeersProtocol } from "./native/peers.ts";
import { end } from "../actors/node/life.ts";
import { askAt } from "./operator_requests.ts";
import { RequestFigures } from "./request_figures.ts";
import { redisPort } from "./resp/redis_port.ts";
import { ControlCodec } from "./wire/control_codec.ts";
import { identify } from "./wire/greet.ts";
import { CONTROL } from "./wire/registry.ts";
import { secureNetworkOf } from "./wire/secured.ts";
import {
  duplicate,
  type Materials,
  onForgotten,
  onRemoved,
  type Outside,
  VERSION,
} from "../actors/node/parts.ts";
import type { LISTENER_CORE } from "./native/listener_options.ts";

/** The ports of a node, and its connection to a collector of traces. */
export interface Ports {
  readonly socket: Listener;
  readonly core: typeof LISTENER_CORE;
  /** The network, without encryption between members. */
  readonly openNetwork: Network;
  readonly resp: NodeOptions["resp"];
  readonly http: HttpPort | null;
  /** The HTTP address that other machines can use without encryption; null if there is none. */
  readonly openHttp: string | null;
  /** Sends traces to a collector. Null if no collector is configured. */
  readonly traces: TraceExport | null;
}

export function outsideOf(materials: Materials, ports: Ports): Outside {
  const { env, access, life, system } = materials;
  const { socket, http: httpPort, openHttp, traces, core } = ports;
  const figures = new RequestFigures();
  const { facts } = life;
  const others = otherPorts(materials, ports, figures);
  life.ports = ["listener", ...others.map(({ name }) => name)];
  life.dial = (member) => void system.ref<PeersProtocol>("peers").tell("heard", { node: member });
  const control = new ControlCodec(CONTROL, () => env.clock.now());
  return {
    dashboard: httpPort && dashboardOf(httpPort.options, facts.address),
    others: {
      ask: (...request) => askAt(env, ...request),
      async identify(at) {
        const { nodeId: node, life, address, clusterId } = await identify(env, at);
        return { node, life, address, clusterId };
      },
    },
    onRequest: (elapsedMs) => figures.durations.observe(elapsedMs),
    status: () => ({ openHttp, traces: traces?.status ?? null }),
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
        onPeer: life.dial,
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
        core,
      }),
      ...others,
    ],
  };
}

/** The actors that serve HTTP and Redis clients. */
function otherPorts(
  { settings, env, isSimulated, access, life }: Materials,
  { openNetwork, http: httpPort, resp }: Ports,
  figures: RequestFigures,
): readonly AnyActorSpec[] {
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
