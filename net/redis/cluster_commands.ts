/**
 * Answers clients that use Redis Cluster. Redis Cluster divides the keys into 16,384 slots, and each node serves some
 * of them. Here every node serves every key. So the slots only spread the clients over the living nodes, and no client
 * is ever sent to another node.
 */

import { type Commands, container, keyless } from "./resp_command.ts";
import type { RedisPort } from "./redis_port.ts";
import { bulk, fields, type RedisReply } from "../../actors/datatypes/reply.ts";
import type { Session } from "./session.ts";

const SLOTS = 16_384;

interface Share {
  readonly first: number;
  readonly last: number;
  readonly port: RedisPort;
}

/** Divides the slots among the living nodes. Every node returns the same result. */
async function shares({ server }: Session): Promise<readonly Share[]> {
  const ports = [...await server.findPorts()].sort((a, b) => a.node < b.node ? -1 : 1);
  const boundary = (index: number) => Math.floor(index * SLOTS / ports.length);
  return ports.map((port, index) => ({ first: boundary(index), last: boundary(index + 1) - 1, port }));
}

/** Returns a node's id, padded with zeros from 32 hex digits to the 40 that Redis clients expect. */
const idOf = ({ node }: RedisPort) => node.padEnd(40, "0");

function describeNode({ port }: Share): RedisReply {
  return fields({
    id: bulk(idOf(port)),
    port: port.port,
    ip: bulk(port.host),
    endpoint: bulk(port.host),
    role: bulk("master"),
    "replication-offset": 0,
    health: bulk("online"),
  });
}

/**
 * Returns the slot of a key: the CRC-16 (XMODEM) of the key, or of the part between `{` and `}`
 * (https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/).
 */
export function slotOf(key: Uint8Array): number {
  const open = key.indexOf(0x7b);
  const close = open < 0 ? -1 : key.indexOf(0x7d, open);
  const hashed = close > open + 1 ? key.subarray(open + 1, close) : key;
  let crc = 0;
  for (const byte of hashed) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? crc << 1 ^ 0x1021 : crc << 1;
  }
  return (crc & 0xffff) % SLOTS;
}

const COMMANDS: Commands = {
  slots: keyless(2, "Returns the slots of each living node.", async (client) => {
    return (await shares(client)).map(({ first, last, port }) => {
      return [first, last, [bulk(port.host), port.port, bulk(idOf(port)), []]];
    });
  }),
  shards: keyless(2, "Returns the slots of each living node, with more details.", async (client) => {
    const found = await shares(client);
    return found.map((share) => fields({ slots: [share.first, share.last], nodes: [describeNode(share)] }));
  }),
  nodes: keyless(2, "Returns the slots of each living node as text.", async (client) => {
    const lines = (await shares(client)).map(({ first, last, port }) => {
      const flags = port.node === client.server.own.node ? "myself,master" : "master";
      const address = `${port.host}:${port.port}@${port.port}`;
      return `${idOf(port)} ${address} ${flags} - 0 0 1 connected ${first}-${last}\n`;
    });
    return bulk(lines.join(""));
  }),
  info: keyless(2, "Describes the cluster.", async (client) => {
    const { length } = await shares(client);
    const lines = {
      cluster_enabled: 1,
      cluster_state: client.server.options.about().refusing === null ? "ok" : "fail",
      cluster_slots_assigned: SLOTS,
      cluster_slots_ok: SLOTS,
      cluster_known_nodes: length,
      cluster_size: length,
    };
    return bulk(Object.entries(lines).map(([name, value]) => `${name}:${value}\r\n`).join(""));
  }),
  myid: keyless(2, "Returns the id of this node.", ({ server }) => bulk(idOf(server.own))),
  keyslot: keyless(3, "Returns the slot of a key.", (_, [key]) => slotOf(key!)),
};

export const CLUSTER: Commands = {
  cluster: container("cluster", "Lets Cluster clients find the living nodes.", COMMANDS),
  asking: keyless(1, "Does nothing: no slot ever moves.", () => "OK"),
};
