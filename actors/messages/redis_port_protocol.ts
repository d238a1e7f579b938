/** The messages of the actor `redis_port`. */

import { hostAndPort } from "../../storage/env/address.ts";
import {
  bytes,
  flag,
  type Infer,
  integer,
  list,
  nullable,
  oneOf,
  optional,
  type ProtocolOf,
  record,
  text,
} from "../../storage/util/schema.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { PortProtocol } from "./coordinator_protocol.ts";
import { MAX_PREFIXES } from "../admin_rules/users.ts";

/** The maximum number of pub/sub messages in one `published` batch. */
export const MAX_PUBLICATIONS = 256;
/** The maximum number of channels that one `subscriptions` query may name. */
export const MAX_COUNTED = 4_096;

const channel = bytes(LIMITS.keyBytes);
const script = bytes(LIMITS.valueBytes);

const publication = record({ channel, payload: bytes(LIMITS.valueBytes), isSharded: flag });
/** A message of PUBLISH, or of SPUBLISH if `isSharded` is set. */
export type Publication = Infer<typeof publication>;

const batch = record({
  /** A random number that identifies the queue from which the batch comes. */
  sender: integer(0),
  /** The sequence number of the batch within its queue, starting at 1. */
  serial: integer(1),
  messages: list(publication, MAX_PUBLICATIONS),
});
/** Published messages on their way to another node. */
export type PublishedBatch = Infer<typeof batch>;

const query = record({
  kind: oneOf("channel", "pattern", "shard"),
  /** Restricts the result to these channel or pattern names; null for no restriction. */
  names: nullable(list(channel, MAX_COUNTED)),
  /** Restricts the result to names that match this pattern; null for no restriction. */
  pattern: nullable(channel),
  /** Restricts the result to names with one of the requesting user's permitted prefixes; empty for no restriction. */
  prefixes: list(text(LIMITS.keyBytes), MAX_PREFIXES),
  /**
   * If set, each of `names` is reported with the number of subscriptions that a message to it would reach, including
   * those to patterns. A node before protocol 9.3 ignores this, and so leaves out the patterns.
   */
  countsReceivers: optional(flag),
});
/** Asks a node to which channels or patterns its clients have subscribed. */
export type SubscriptionQuery = Infer<typeof query>;

const report = record({
  found: nullable(list(record({ name: channel, count: integer(1) }), LIMITS.reportedChannels)),
});
/** The names that a query has found, each with its number of subscribers; null if the query was too costly. */
export type SubscriptionReport = Infer<typeof report>;

const announcement = record({
  address: hostAndPort,
  /** Whether the node can serve requests for keys. */
  canServe: flag,
  /** A hash of the port's Redis Cluster slot map; null if Cluster mode is off. */
  mapDigest: nullable(integer(0, 2 ** 32 - 1)),
});
/** What a node's Redis port announces about itself to the Redis ports of other nodes. */
export type PortAnnouncement = Infer<typeof announcement>;

const clientIdentity = record({
  host: text(LIMITS.nameBytes),
  user: nullable(text(LIMITS.nameBytes)),
  name: text(LIMITS.nameBytes),
  library: text(LIMITS.nameBytes),
});
/** What the connections of one Redis client have in common: its IP address, user, connection name and library. */
export type ClientIdentity = Infer<typeof clientIdentity>;

export const REDIS_PORT_MESSAGES = {
  /**
   * Record the sender's Redis port, and reply with a description of this node's Redis port
   * (`net/redis/discovery/port_directory.ts`).
   */
  announce: { body: announcement, reply: announcement },
  /** Return how many connections a Redis client has to this node (`net/redis/commands/known_masters.ts`). */
  countConnections: { body: clientIdentity, reply: record({ count: integer(0) }) },
  /** Return the key after which a SCAN continues, if this node has made the cursor for this user (`cursors.ts`). */
  recall: {
    body: record({ cursor: integer(0, Number.MAX_SAFE_INTEGER), user: nullable(text(LIMITS.nameBytes)) }),
    reply: record({ after: nullable(bytes(LIMITS.storedKeyBytes)) }),
  },
  /**
   * Pass messages to this node's subscribers. Return how many subscribers received each message
   * (`net/redis/pubsub/relay.ts`).
   */
  published: { body: batch, reply: record({ receivers: list(integer(0), MAX_PUBLICATIONS), maySkip: flag }) },
  /** The sender has a Redis port with a subscriber, so stop skipping it when relaying published messages. */
  subscribed: { body: record({}), reply: record({}) },
  /** Return subscriptions of this node's clients, for the command PUBSUB. */
  subscriptions: { body: query, reply: report },
  /** Return the Lua script with this SHA-1 digest, if this node has it (`net/redis/client/script_cache.ts`). */
  findScript: {
    body: record({ sha: text(40) }),
    reply: record({ source: nullable(script), isLoaded: flag, user: optional(text(LIMITS.nameBytes)) }),
  },
  /**
   * Cache the script of a SCRIPT LOAD. If a restricted user loaded it, `user` names the user whose quota is charged.
   */
  keepScript: { body: record({ source: script, user: optional(text(LIMITS.nameBytes)) }), reply: record({}) },
  /** Forget all scripts, for SCRIPT FLUSH. */
  flushScripts: { body: record({}), reply: record({}) },
};

export type RedisPortProtocol = PortProtocol & ProtocolOf<typeof REDIS_PORT_MESSAGES> & {
  /** Check the connections. Sent by the actor's own timer. */
  tick: [Record<never, never>, void];
};
