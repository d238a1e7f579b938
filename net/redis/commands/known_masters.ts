/**
 * Refuses a key listing in Cluster mode if its client may not know all masters.
 *
 * The problem: a client merges the listings of the masters in its copy of the slot map, and most clients fetch a new
 * map only after MOVED. If a master has joined or returned since, the client silently misses that master's keys.
 *
 * The naive attempt: refuse every connection that has not fetched the current map. But a client fetches the map on one
 * connection, often a temporary one, and keeps its others. Those would be refused forever.
 *
 * The idea: only a connection that is older than a master is in doubt. It may list keys once its client is connected to
 * that master too, which this node asks the master. Redis has no identifier for a client, so connections count as one
 * client's if they have the same IP address, user, name and library.
 */

import type { ClientIdentity } from "../../../actors/messages/redis_port_protocol.ts";
import { formatAddress } from "../../../storage/env/address.ts";
import type { ControlClient } from "../client/control_client.ts";
import { ReplyError } from "../datatypes/reply.ts";

/** @throws {ReplyError} if the client may not know a master of the current map. Only for Cluster mode. */
export async function requireKnownMasters(client: ControlClient): Promise<void> {
  const { slots, ports, sessions } = client.server;
  const { version } = slots!;
  const identity = identityOf(client);
  for (const { master, sinceVersion } of slots!.mastersAddedAfter(client.knownMapVersion)) {
    // A connection that was opened here after the master's arrival belongs to a newer client with the same identity, or
    // to a pool that has grown. So its counterpart at the master proves nothing about older connections.
    const newer = connectionsOf(identity, sessions).filter((other) => other.firstMapVersion >= sinceVersion);
    if (await ports.countConnections(master.node, identity) > newer.length) continue;
    throw new ReplyError(
      `ERR this client may not know the new master ${formatAddress(master)}, and would miss its keys; ` +
        "reconnect the client, or refresh its slot map and send PING to every master",
    );
  }
  client.knownMapVersion = version;
}

/** Returns the open connections that have this identity. */
export function connectionsOf(
  identity: ClientIdentity,
  sessions: ReadonlySet<ControlClient>,
): ControlClient[] {
  return [...sessions].filter((session) => {
    const { host, user, name, library } = identityOf(session);
    return host === identity.host && user === identity.user && name === identity.name &&
      library === identity.library;
  });
}

function identityOf({ connection, user, name, library }: ControlClient): ClientIdentity {
  return {
    host: connection.remote.host,
    user: user?.name ?? null,
    name,
    library: library.get("lib-name") ?? "",
  };
}
