/**
 * The commands of Redis Sentinel. A client asks a sentinel for the address of the master, and asks another sentinel if
 * the master is gone. In denamo, every node answers as a sentinel, and every node can be a master. A sentinel spreads
 * its clients over the nodes of its zone by a hash of their IP addresses. It does not use round-robin, because some
 * clients drop their connections whenever the answer changes. A node that cannot serve names no master, so the client
 * moves on to a node that can. `../discovery/sentinel.ts` makes the choice, and notifies subscribers of a new master.
 */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { type Commands, container, keyless, onlyIn } from "../client/resp_command.ts";
import type { PortAddress, RedisPort } from "../discovery/port_directory.ts";
import { bulk, fields, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import type { ControlClient } from "../client/control_client.ts";

const IN_CLUSTER_MODE = "ERR SENTINEL is not supported with the setting resp.cluster: use a Cluster client";

/** Returns the master for a client; null if this node cannot serve. */
async function findMaster(client: ControlClient): Promise<RedisPort | null> {
  const { ports, own, sentinel } = client.server;
  await ports.refresh();
  const chosen = sentinel.chooseMaster(client);
  if (chosen === null) return null;
  if (chosen.node === own.node) await ports.refresh(); // this node may have started serving during the first refresh
  // Check the chosen node, because the client may be asking precisely because that master has just died.
  else await ports.ask([chosen.node]);
  return sentinel.chooseMaster(client);
}

function describeMaster({ server }: ControlClient, master: PortAddress, name: string): RedisReply {
  return fields({
    name: bulk(name),
    ...addressOf(master),
    flags: bulk("master"),
    "num-slaves": bulk("0"),
    "num-other-sentinels": bulk(String(server.ports.living().length - 1)),
    quorum: bulk("1"),
  });
}

function addressOf({ node, host, port }: PortAddress) {
  return { ip: bulk(host), port: bulk(String(port)), runid: bulk(node) };
}

const COMMANDS: Commands<ControlClient> = {
  "get-master-addr-by-name": keyless(
    3,
    "Returns the address of the client's master, whatever the name, or nothing if this node cannot serve.",
    async (client, [name]) => {
      const master = await findMaster(client);
      client.server.sentinel.onAsked(client, name!, master);
      return master && [bulk(master.host), bulk(String(master.port))];
    },
  ),
  master: keyless(3, "Describes the client's master.", async (client, [name]) => {
    const master = await findMaster(client);
    client.server.sentinel.onAsked(client, name!, master);
    if (master !== null) return describeMaster(client, master, decodeLatin1(name!));
    throw new ReplyError("ERR No such master with that name"); // the error message of Redis
  }),
  masters: keyless(2, "Like MASTER, once for each master name that clients may look up.", async (client) => {
    const master = await findMaster(client);
    const names = client.server.sentinel.defaultNames();
    return master === null ? [] : names.map((name) => describeMaster(client, master, name));
  }),
  sentinels: keyless(3, "Returns the Redis ports of the other live nodes.", async ({ server }) => {
    await server.ports.refresh();
    const [, ...others] = server.ports.living();
    return others.map((port) =>
      fields({ name: bulk(port.node), ...addressOf(port), flags: bulk("sentinel") })
    );
  }),
  replicas: keyless(3, "Returns an empty list: every node is a master.", () => []),
  slaves: keyless(3, "The same as REPLICAS.", () => []),
};

export const SENTINEL: Commands<ControlClient> = {
  sentinel: container(
    "sentinel",
    "Lets Sentinel clients find a live node.",
    onlyIn("standalone", COMMANDS, IN_CLUSTER_MODE),
  ),
};
