/**
 * Tells Redis Cluster clients the map of the slots (`../discovery/slot_map.ts`). Every node is a master, and none is a
 * replica.
 */

import { bulk, fields, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { slotOf, SLOTS, slotsOf } from "../../../actors/dynamo/ring/slots.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { PortAddress } from "../discovery/port_directory.ts";
import { type Commands, container, keyless, onlyIn } from "../client/resp_command.ts";
import type { ControlClient } from "../client/control_client.ts";

const DISABLED =
  "ERR This instance has cluster support disabled: enable resp.cluster on all nodes, or use Sentinel";

/**
 * Returned instead of an empty slot map, which would make a client forget all nodes. After this error, the client asks
 * another node.
 */
const NO_MASTERS = "CLUSTERDOWN this node cannot reach any node that can serve requests; try another node";

/** Redis increments its config epoch when a master is elected. There are no such elections here, so it is constant. */
const CONFIG_EPOCH = 1;

/** Neighbouring slots that have the same master. */
interface SlotRange {
  readonly first: number;
  last: number;
  readonly master: PortAddress;
}

async function findMasters({ server: { ports, slots } }: ControlClient): Promise<readonly PortAddress[]> {
  await ports.refresh();
  slots!.update();
  return slots!.masters;
}

async function findRanges(client: ControlClient): Promise<readonly SlotRange[]> {
  const masters = await findMasters(client);
  if (masters.length === 0) throw new ReplyError(NO_MASTERS);
  client.knownMapVersion = client.server.slots!.version;
  const ranges: SlotRange[] = [];
  masters.forEach((master, partition, { length }) => {
    const { first, last } = slotsOf(partition, length);
    if (ranges.at(-1)?.master === master) ranges.at(-1)!.last = last;
    else ranges.push({ first, last, master });
  });
  return ranges;
}

/** Returns each master with its ranges. */
async function findShards(client: ControlClient): Promise<[PortAddress, SlotRange[]][]> {
  return [...Map.groupBy(await findRanges(client), ({ master }) => master)];
}

/** Returns a node's id, padded with zeros from 32 hex digits to the 40 that Redis clients expect. */
const idOf = ({ node }: Pick<PortAddress, "node">) => node.padEnd(40, "0");

function describeNode(port: PortAddress): RedisReply {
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

const COMMANDS: Commands<ControlClient> = {
  slots: keyless(2, "Returns the ranges of slots, each with its master.", async (client) => {
    return (await findRanges(client)).map(({ first, last, master }) => {
      return [first, last, [bulk(master.host), master.port, bulk(idOf(master)), new Map()]];
    });
  }),
  shards: keyless(2, "Like SLOTS, with more details.", async (client) => {
    return (await findShards(client)).map(([master, ranges]) =>
      fields({ slots: ranges.flatMap(({ first, last }) => [first, last]), nodes: [describeNode(master)] })
    );
  }),
  nodes: keyless(2, "Like SLOTS, as text.", async (client) => {
    const { own } = client.server;
    const shards = await findShards(client);
    // Always list this node, even if it has no slots, because clients look for the line flagged `myself`.
    if (!shards.some(([{ node }]) => node === own.node)) shards.push([own, []]);
    const lines = shards.map(([{ node, host, port }, ranges]) => {
      const flags = node === own.node ? "myself,master" : "master";
      const slots = ranges.map(({ first, last }) => ` ${first}-${last}`).join("");
      return `${idOf({ node })} ${host}:${port}@${port} ${flags} - 0 0 ${CONFIG_EPOCH} connected${slots}\n`;
    });
    return bulk(lines.join(""));
  }),
  info: keyless(2, "Describes the cluster.", async (client) => {
    const masters = new Set((await findMasters(client)).map(({ node }) => node));
    const known = new Set([...masters, client.server.own.node]); // the nodes that CLUSTER NODES lists
    const assignedSlots = masters.size > 0 ? SLOTS : 0;
    // There is no cluster bus, so its statistics are left out.
    const lines = {
      cluster_enabled: 1,
      cluster_state: client.server.canServe ? "ok" : "fail",
      cluster_slots_assigned: assignedSlots,
      cluster_slots_ok: assignedSlots,
      // Always 0, because the map lists only healthy masters. Spring Boot's health check requires these fields.
      cluster_slots_pfail: 0,
      cluster_slots_fail: 0,
      cluster_known_nodes: known.size,
      cluster_size: masters.size,
      cluster_current_epoch: CONFIG_EPOCH,
      cluster_my_epoch: CONFIG_EPOCH,
    };
    return bulk(Object.entries(lines).map(([name, value]) => `${name}:${value}\r\n`).join(""));
  }),
  myid: keyless(2, "Returns the id of this node.", ({ server }) => bulk(idOf(server.own))),
  keyslot: keyless(3, "Returns the slot of a key.", (_, [key]) => {
    if (key!.length <= LIMITS.keyBytes) return slotOf(key!);
    return new ReplyError(`ERR the key has ${key!.length} bytes, the limit is ${LIMITS.keyBytes}`);
  }),
};

export const CLUSTER: Commands<ControlClient> = {
  cluster: container(
    "cluster",
    "Lets Cluster clients find the masters.",
    onlyIn("cluster", COMMANDS, DISABLED),
  ),
  asking: keyless(1, "Does nothing: denamo never sends `ASK` redirects.", () => "OK"),
  readonly: keyless(1, "Does nothing: every node is a master.", () => "OK"),
  readwrite: keyless(1, "Does nothing, like READONLY.", () => "OK"),
};
