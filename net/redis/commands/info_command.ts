/**
 * The INFO command. It omits the Redis fields that this node cannot know. In particular it has no `Keyspace` section:
 * counting the keys of a database would require listing the whole cluster, and clients send INFO whenever they connect.
 */

import { type Arguments, word } from "../datatypes/arguments.ts";
import { bulk, type RedisReply } from "../datatypes/reply.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { REDIS_VERSION } from "./connection_commands.ts";
import type { ControlClient } from "../client/control_client.ts";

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
      aof_enabled: 1,
    },
    replication: { role: "master", connected_slaves: 0 },
    cluster: { cluster_enabled: Number(server.mode === "cluster") },
  };
}

export function info(client: ControlClient, wanted: Arguments): RedisReply {
  const names = wanted.map(word);
  const isAll = names.length === 0 || names.some((name) => ["all", "default", "everything"].includes(name));
  const texts = Object.entries(sections(client)).filter(([name]) => isAll || names.includes(name))
    .map(([name, lines]) => {
      const title = `# ${name[0]!.toUpperCase()}${name.slice(1)}`;
      return [title, ...Object.entries(lines).map(([key, value]) => `${key}:${value}`), ""].join("\r\n");
    });
  return bulk(texts.join("\r\n"));
}
