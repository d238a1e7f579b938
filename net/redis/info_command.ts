/** The command INFO. It leaves out each figure of Redis that this node cannot know. */

import { type Arguments, word } from "../../actors/datatypes/arguments.ts";
import { bulk, type RedisReply } from "../../actors/datatypes/reply.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { REDIS_VERSION } from "./connection_commands.ts";
import { countKeys, KeyCensus, type KeyCount } from "./key_census.ts";
import type { Session } from "./session.ts";

type InfoSection = Readonly<Record<string, string | number>>;

/** The sections of INFO: their names and lines. */
function sections({ server, user }: Session, count: KeyCount | null): Readonly<Record<string, InfoSection>> {
  const { environment: { clock }, own, startedAt, sessions, connectionCount, commandCount } = server;
  const { version, about, memoryBytes, metrics } = server.options;
  const uptimeS = Math.floor((clock.now() - startedAt) / 1_000);
  const residentBytes = memoryBytes();
  return {
    server: {
      redis_version: REDIS_VERSION,
      redis_mode: "standalone",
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
      // This number includes keys that a limited user may not read.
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
    cluster: { cluster_enabled: 1 },
    // Without a count the section is left out, because an empty one means that there are no keys.
    ...(count && { keyspace: keyspace(count, clock.now()) }),
  };
}

function keyspace({ databases, begunAt }: KeyCount, now: number): InfoSection {
  const lines = databases.flatMap(({ keys, expires, ttlSumMs }, database) => {
    const averageMs = expires === 0 ? 0 : Math.round(ttlSumMs / expires);
    return keys === 0 ? [] : [[`db${database}`, `keys=${keys},expires=${expires},avg_ttl=${averageMs}`]];
  });
  const ageS = Math.floor((now - begunAt) / 1_000);
  return { ...Object.fromEntries(lines), ...(ageS > 0 && { denamo_keyspace_age_seconds: ageS }) };
}

/** Returns the latest count of the keys that the client's user may read. */
async function countFor({ server, user }: Session, isUrgent: boolean): Promise<KeyCount | null> {
  if (server.options.about().refusing !== null) return null;
  const scope = JSON.stringify(user?.prefixes ?? []);
  const census = server.censuses.get(scope) ?? new KeyCensus(server.environment.clock);
  server.censuses.set(scope, census);
  return await census.latest(() => countKeys({ server, user }), isUrgent);
}

export async function info(client: Session, wanted: Arguments): Promise<RedisReply> {
  const names = wanted.map(word);
  const isAll = names.length === 0 || names.some((name) => ["all", "default", "everything"].includes(name));
  const isUrgent = names.includes("keyspace");
  const count = isAll || isUrgent ? await countFor(client, isUrgent) : null;
  const texts = Object.entries(sections(client, count)).filter(([name]) => isAll || names.includes(name))
    .map(([name, lines]) => {
      const title = `# ${name[0]!.toUpperCase()}${name.slice(1)}`;
      return [title, ...Object.entries(lines).map(([key, value]) => `${key}:${value}`), ""].join("\r\n");
    });
  return bulk(texts.join("\r\n"));
}
