/**
 * Answers clients that use Redis Cluster. Redis Cluster divides the keys into 16,384 slots, and each master serves some
 * of them. A client sends SCAN, KEYS and DBSIZE to every master, and adds up the replies. Here every node serves every
 * key, so several masters would show each key several times. Therefore one node is named as the master of all slots,
 * and the others as its replicas. A client that has lost the master asks them for the new one.
 *
 * The master has no other meaning. No client is ever sent to another node, so it does no harm if two nodes name
 * different masters for a moment.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import { type Commands, container, keyless, type RedisCommand } from "./resp_command.ts";
import type { RedisPort } from "./redis_port.ts";
import { bulk, fields, type RedisReply, ReplyError } from "../../actors/datatypes/reply.ts";
import { slotOf, SLOTS } from "../../actors/dynamo/ring/slots.ts";
import type { Session } from "./session.ts";

/** Returns the nodes that can serve, by id, or else only this node. The first is the master. */
async function shard({ server }: Session): Promise<readonly RedisPort[]> {
  const ports = await server.findPorts();
  const serving = ports.filter(({ canServe }) => canServe).sort((a, b) => a.node < b.node ? -1 : 1);
  return serving.length > 0 ? serving : ports.slice(0, 1);
}

/** Whether a Cluster client has opened this connection to one of the nodes that it takes for replicas. */
export async function isToReplica(client: Session): Promise<boolean> {
  return client.saidReadOnly && (await shard(client))[0]!.node !== client.server.own.node;
}

/** Returns a node's id, padded with zeros from 32 hex digits to the 40 that Redis clients expect. */
const idOf = ({ node }: Pick<RedisPort, "node">) => node.padEnd(40, "0");

function describeNode(port: RedisPort, index: number): RedisReply {
  return fields({
    id: bulk(idOf(port)),
    port: port.port,
    ip: bulk(port.host),
    endpoint: bulk(port.host),
    role: bulk(index === 0 ? "master" : "replica"),
    "replication-offset": 0,
    health: bulk("online"),
  });
}

const COMMANDS: Commands = {
  slots: keyless(
    2,
    "Names one living node as the master of all slots, and the others as replicas.",
    async (client) => {
      const ports = await shard(client);
      return [[
        0,
        SLOTS - 1,
        ...ports.map((port) => [bulk(port.host), port.port, bulk(idOf(port)), new Map()]),
      ]];
    },
  ),
  shards: keyless(2, "Like SLOTS, with more details.", async (client) => {
    return [fields({ slots: [0, SLOTS - 1], nodes: (await shard(client)).map(describeNode) })];
  }),
  nodes: keyless(2, "Like SLOTS, as text.", async (client) => {
    const ports = await shard(client);
    const lines = ports.map((port, index) => {
      const myself = port.node === client.server.own.node ? "myself," : "";
      const [role, slots] = index === 0 ? ["master -", ` 0-${SLOTS - 1}`] : [`slave ${idOf(ports[0]!)}`, ""];
      return `${
        idOf(port)
      } ${port.host}:${port.port}@${port.port} ${myself}${role} 0 0 1 connected${slots}\n`;
    });
    return bulk(lines.join(""));
  }),
  info: keyless(2, "Describes the cluster.", async (client) => {
    const lines = {
      cluster_enabled: 1,
      cluster_state: client.server.canServe ? "ok" : "fail",
      cluster_slots_assigned: SLOTS,
      cluster_slots_ok: SLOTS,
      cluster_known_nodes: (await shard(client)).length,
      cluster_size: 1,
    };
    return bulk(Object.entries(lines).map(([name, value]) => `${name}:${value}\r\n`).join(""));
  }),
  myid: keyless(2, "Returns the id of this node.", ({ server }) => bulk(idOf(server.own))),
  keyslot: keyless(3, "Returns the slot of a key.", (_, [key]) => {
    if (key!.length <= LIMITS.keyBytes) return slotOf(key!);
    return new ReplyError(`ERR the key has ${key!.length} bytes, the limit is ${LIMITS.keyBytes}`);
  }),
};

function marking(isReadOnly: boolean, summary: string): RedisCommand {
  return {
    arity: 1,
    runsAlone: true,
    summary,
    run(client) {
      client.saidReadOnly = isReadOnly;
      return "OK";
    },
  };
}

export const CLUSTER: Commands = {
  cluster: container("cluster", "Lets Cluster clients find the living nodes.", COMMANDS),
  asking: keyless(1, "Does nothing: no slot ever moves.", () => "OK"),
  readonly: marking(true, "Marks a connection to a replica. Every node still takes every command."),
  readwrite: marking(false, "Undoes READONLY."),
};
