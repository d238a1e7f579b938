/**
 * The commands of Redis Sentinel. A client asks a sentinel for the address of the master, and asks another sentinel if
 * the master is gone. In denamo, every node answers as a sentinel, and names itself as the master, because every node
 * takes reads and writes. A node that cannot serve names no master, so the client goes on to a node that can.
 */

import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { type Commands, container, keyless } from "./resp_command.ts";
import type { RedisPort } from "./redis_port.ts";
import { bulk, fields, type RedisReply, ReplyError } from "../../actors/datatypes/reply.ts";
import type { Session } from "./session.ts";

/** The name of the master in most examples for Sentinel. */
const COMMON_NAME = "mymaster";

/** The channels on which Sentinel announces events, without the `+` or `-` with which most of them begin. */
const EVENTS =
  `switch-master sdown odown slave sentinel dup-sentinel reset-master reboot role-change new-epoch tilt
  monitor try-failover elected-leader vote-for-leader selected-slave promoted-slave convert-to-slave fix-slave-config
  config-update-from (slave-reconf|failover-state|failover-abort|sentinel-address)-[a-z-]+`;
const EVENT = new RegExp(
  `^([+-](${EVENTS.split(/\s+/).join("|")})|` +
    "[+-]?(switch-master|fix-slave-config|no-good-slave|failover-end(-for-timeout)?)|__sentinel__:hello)$",
  "i",
);

/**
 * Whether Sentinel clients listen on this channel. Every user may subscribe to it, and nobody may publish to it,
 * because a forged `+switch-master` would send clients with their passwords to another server.
 */
export function isSentinelEvent(channel: Uint8Array): boolean {
  return EVENT.test(decodeLatin1(channel));
}

/** Returns the Sentinel reply that describes this node as the master called `name`. */
async function master({ server }: Session, name: string): Promise<RedisReply> {
  const ports = await server.findPorts();
  return fields({
    name: bulk(name),
    ...addressOf(server.own),
    flags: bulk("master"),
    "num-slaves": bulk("0"),
    "num-other-sentinels": bulk(String(ports.length - 1)),
    quorum: bulk("1"),
  });
}

function addressOf({ node, host, port }: Omit<RedisPort, "canServe">) {
  return { ip: bulk(host), port: bulk(String(port)), runid: bulk(node) };
}

const COMMANDS: Commands = {
  "get-master-addr-by-name": keyless(
    3,
    "Returns the address of this node, whatever the name, or nothing if the node cannot serve.",
    (client) => {
      const { host, port } = client.server.own;
      return client.server.canServe ? [bulk(host), bulk(String(port))] : null;
    },
  ),
  master: keyless(3, "Describes this node as the master.", (client, [name]) => {
    if (client.server.canServe) return master(client, decodeLatin1(name!));
    throw new ReplyError("ERR No such master with that name"); // the error message of Redis
  }),
  masters: keyless(
    2,
    "Describes this node as the master, under the names that clients look for.",
    (client) => {
      const names = client.server.canServe
        ? [...new Set([COMMON_NAME, client.server.options.ring().cluster])]
        : [];
      return Promise.all(names.map((name) => master(client, name)));
    },
  ),
  sentinels: keyless(3, "Returns the Redis ports of the other living nodes.", async ({ server }) => {
    const [, ...others] = await server.findPorts();
    return others.map((port) =>
      fields({ name: bulk(port.node), ...addressOf(port), flags: bulk("sentinel") })
    );
  }),
  replicas: keyless(3, "Returns an empty list: every node is a master.", () => []),
  slaves: keyless(3, "The same as REPLICAS.", () => []),
};

export const SENTINEL: Commands = {
  sentinel: container("sentinel", "Lets Sentinel clients find a living node.", COMMANDS),
};
