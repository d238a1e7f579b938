/**
 * The listener accepts the connections of clients and peers (`connections.ts`). The requests of clients go to
 * `Kv` (`client_session.ts`). The messages of peers go to the actors that they name (`peer_session.ts`).
 */

import { type Endpoint, type Listener, type Network, NetworkError } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { periodic } from "../../actors/runtime/periodic.ts";
import { formatAddress } from "../../storage/env/address.ts";
import { Connections } from "./connections.ts";
import type { ListenerOptions } from "./listener_options.ts";
import type { ListenerProtocol } from "../../actors/messages/network_protocol.ts";
import type { NodeActor } from "../../actors/messages/directory.ts";

/** How often the listener checks whether this node's state or the list of members has changed, to tell clients. */
const TELL_MS = 250;

/** Make the actor that accepts clients and peers. Its start rejects with a clear error if the port is in use. */
export function listener(options: ListenerOptions): NodeActor<ListenerProtocol> {
  let { endpoint, socket: bound } = options;
  return {
    name: "listener",
    async start(context) {
      const socket = bound ?? await listen(context.environment.network, endpoint);
      bound = undefined;
      endpoint = socket.endpoint;
      const connections = new Connections(context, options, socket);
      context.onStop(() => connections.close("this node is stopping"));
      connections.acceptAll().catch(context.crash);
      options.onListening?.(endpoint);
      return {
        ...connections.kv.handlers(),
        notice: ({ key }) => connections.kv.onNotice(key),
        abandoned({ actor }) {
          connections.kv.onAbandoned(actor);
          options.onAbandoned?.(actor);
        },
        drain: () => ({ waiting: connections.drain() }),
        describe: () => connections.describe(),
        tick: periodic(context, "tick", () => connections.tick(), () => LIMITS.pingMs),
        tell: periodic(context, "tell", () => connections.broadcastState(), () => TELL_MS),
      };
    },
  };
}

/** From this port number on, the operating system may have taken a port for an outgoing connection. */
const FIRST_OUTGOING_PORT = 32768;
const IN_USE = "the port is in use, perhaps by a node that is already running";
const OUTGOING =
  ` or by an outgoing connection: choose one below ${FIRST_OUTGOING_PORT}, or try again in a minute`;

/** Listen on an endpoint. If that fails, the error message names the endpoint and the reason. */
export async function listen(network: Pick<Network, "listen">, endpoint: Endpoint): Promise<Listener> {
  try {
    return await network.listen(endpoint);
  } catch (error) {
    throw new Error(cannotListen(endpoint, error), { cause: error });
  }
}

/** Says why a port cannot be opened, and what to do about it. */
export function cannotListen(endpoint: Endpoint, error: unknown): string {
  const reasons: Partial<Record<NetworkError["code"], string>> = {
    "in-use": IN_USE + (endpoint.port < FIRST_OUTGOING_PORT ? "" : OUTGOING),
    "denied": "the system has reserved this port: choose another one",
    "no-address": "this machine does not have this address" +
      (/^fe80:/i.test(endpoint.host) ? ", or cannot listen on it because it is link-local" : "") +
      (endpoint.host.startsWith("127.") ? ": use 127.0.0.1, and another port for each node" : ""),
  };
  const why = error instanceof NetworkError ? reasons[error.code] ?? error.message : String(error);
  return `cannot listen on ${formatAddress(endpoint)}: ${why}`;
}
