/** The INFO command. It omits the Redis fields that this node cannot know. */

import { type Arguments, word } from "../datatypes/arguments.ts";
import { bulk, type RedisReply } from "../datatypes/reply.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { REDIS_VERSION } from "./connection_commands.ts";
import type { ControlClient } from "../client/control_client.ts";
import { askForEstimates, estimateByListing } from "./key_counts.ts";

/**
 * Unless `keyspace` is requested by name, INFO omits that section if the other nodes take longer than this. Clients
 * send INFO whenever they connect, and monitoring needs it most when the cluster is unhealthy.
 */
const KEYSPACE_WAIT_MS = 200;

type InfoSection = Readonly<Record<string, string | number>>;

/** The sections of INFO: their names and lines. */
function sections({ server, user }: ControlClient): Readonly<Record<string, InfoSection>> {
  const { environment: { clock }, own, startedAt, sessions, connectionCount, commandCount } = server;
  const { version, about, memoryBytes, metrics } = server.options;
  const uptimeS = Math.floor((clock.now() - startedAt) / 1_000);
  const residentBytes = memoryBytes();
  return {
    server: {
      redis_version: REDIS_VERSION,
      redis_mode: server.mode,
      denamo_version: version,
      run_id: own.node,
      tcp_port: own.port,
      uptime_in_seconds: uptimeS,
      uptime_in_days: Math.floor(uptimeS / 86_400),
    },
    clients: { connected_clients: sessions.size, blocked_clients: 0, maxclients: LIMITS.connections },
    memory: {
      used_memory: residentBytes,
      used_memory_rss: residentBytes,
      maxmemory: 0,
      maxmemory_policy: "noeviction",
    },
    stats: {
      total_connections_received: connectionCount,
      total_commands_processed: commandCount,
      // Hidden from users who are limited to key prefixes, because it also counts keys that they may not read.
      ...(!user?.prefixes.length && { expired_keys: metrics.expiredKeys }),
      evicted_keys: 0,
      keyspace_hits: server.hits,
      keyspace_misses: server.misses,
    },
    // Report `loading` while the node cannot serve, because clients such as ioredis then wait before they send.
    persistence: {
      loading: Number(about().refusing !== null || about().isStarting === true),
      aof_enabled: Number(server.options.isPersistent),
    },
    replication: { role: "master", connected_slaves: 0 },
    cluster: { cluster_enabled: Number(server.mode === "cluster") },
  };
}

/** Returns the section `keyspace`; null if it is not `isRequired`, and not available quickly. */
async function keyspace(client: ControlClient, isRequired: boolean): Promise<InfoSection | null> {
  let estimates = await askForEstimates(client, isRequired ? LIMITS.defaultDeadlineMs : KEYSPACE_WAIT_MS);
  if (isRequired) estimates ??= await estimateByListing(client);
  if (estimates === null) return null;
  return Object.fromEntries(
    estimates.map((
      { database, keys, expiring },
    ) => [`db${database}`, `keys=${keys},expires=${expiring},avg_ttl=0`]),
  );
}

export async function info(client: ControlClient, wanted: Arguments): Promise<RedisReply> {
  const names = wanted.map(word);
  const isAll = names.length === 0 || names.some((name) => ["all", "default", "everything"].includes(name));
  const namesKeyspace = names.includes("keyspace");
  const databases = isAll || namesKeyspace ? await keyspace(client, namesKeyspace) : null;
  const texts = Object.entries({ ...sections(client), ...databases && { keyspace: databases } })
    .filter(([name]) => isAll || names.includes(name))
    .map(([name, lines]) => {
      const title = `# ${name[0]!.toUpperCase()}${name.slice(1)}`;
      return [title, ...Object.entries(lines).map(([key, value]) => `${key}:${value}`), ""].join("\r\n");
    });
  return bulk(texts.join("\r\n"));
}
