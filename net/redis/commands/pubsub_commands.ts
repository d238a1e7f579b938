/**
 * Commands that publish messages and subscribe to them. `../pubsub/subscriptions.ts` delivers a message at this node,
 * and `../pubsub/relay.ts` carries it to the others. Channels have nothing to do with keys or databases, but the key
 * prefixes that a user is restricted to also apply to channel names.
 */

import { type Arguments, parsePattern, word } from "../datatypes/arguments.ts";
import { bulk, EncodedReply, Push, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { MAX_COUNTED, type SubscriptionQuery } from "../../../actors/messages/redis_port_protocol.ts";
import { memoryFailure } from "../../../actors/calls/large_calls.ts";
import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { replyBytesOf } from "../client/gather.ts";
import { NO_NOTIFICATIONS } from "./refused_commands.ts";
import {
  type CommandCall,
  type Commands,
  container,
  keyless,
  type RedisCommand,
} from "../client/resp_command.ts";
import { isSentinelEvent } from "../pubsub/sentinel_events.ts";
import { checkChannel, checkLength, checkMessage, publish } from "../client/publishing.ts";
import type { ControlClient } from "../client/control_client.ts";
import { type SubscriptionKind, topicWorkOf } from "../pubsub/subscriptions.ts";

/** An empty reply, for a command that has already answered by pushing subscription confirmations. */
const NO_REPLY = new EncodedReply(new Uint8Array(0));
/** The memory reserved while listing all channels or patterns, to hold their names both as bytes and as text. */
const SCAN_BYTES = 2 * LIMITS.valueBytes;
/** A command that pushes confirmations runs alone, so that they come after the replies to all earlier commands. */
const CONFIRMED = {
  runsAlone: true,
  notInTransaction: "its replies cannot be nested in the reply to EXEC",
};

/** Whether a client uses RESP2 and has subscriptions. Such a client cannot distinguish most replies from messages. */
export function isListening(client: ControlClient): boolean {
  return client.protocol === 2 && client.server.subscriptions.countOf(client) > 0;
}

/** Returns the error for a command that a client may not send while it {@link isListening}; otherwise null. */
export function refusalWhileListening(
  client: ControlClient,
  { words, parameters }: CommandCall,
): ReplyError | null {
  if (!isListening(client)) return null;
  const name = words.slice(0, words.length - parameters.length).map(word).join("|");
  if (/^([ps]?(un)?subscribe|ping|quit|reset)$/.test(name)) return null;
  return new ReplyError(
    `ERR Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this ` +
      "context",
  );
}

/** Matches the channels on which Redis publishes keyspace notifications and cache invalidations. */
const NOTIFICATIONS = /^(__key(space|event)@|__redis__:invalidate$)/;
/** Matches patterns that target keyspace notifications, such as `__key*__:*`, but not general ones such as `*`. */
const NOTIFICATION_PATTERNS = /^\**(__key(space|event)@|__key(space|event)?[*?[]|__redis__:)/;

/**
 * Refuses subscriptions to keyspace notifications. None are ever sent, so a subscriber would assume that no key
 * changes.
 */
function refuseNotifications(kind: SubscriptionKind, name: Uint8Array): void {
  if (!(kind === "pattern" ? NOTIFICATION_PATTERNS : NOTIFICATIONS).test(decodeLatin1(name))) return;
  throw new ReplyError(NO_NOTIFICATIONS);
}

function publishing(isSharded: boolean, summary: string): RedisCommand<ControlClient> {
  return {
    arity: 3,
    publishes: true,
    summary,
    run(client, parameters) {
      const [channel, payload] = parameters as [Uint8Array, Uint8Array];
      const message = { channel, payload, isSharded };
      checkMessage(client, message);
      return publish(client, message);
    },
  };
}

/** Tell a client that a subscription has begun or ended. Redis counts shard channels apart from the others. */
function confirm(client: ControlClient, verb: string, kind: SubscriptionKind, name: Uint8Array | null): void {
  const { subscriptions } = client.server;
  const shards = subscriptions.countOf(client, "shard");
  client.push(
    new Push([bulk(verb), name, kind === "shard" ? shards : subscriptions.countOf(client) - shards]),
  );
}

/** Calls `visit` for each name, spread over time slices, for as long as the connection is open. */
function eachName(
  client: ControlClient,
  names: Iterable<Uint8Array>,
  visit: (name: Uint8Array) => void,
): Promise<void> | undefined {
  return client.server.slices.each(names, (name) => {
    if (!client.isClosed) visit(name);
    return topicWorkOf(name);
  });
}

function subscribing(verb: string, kind: SubscriptionKind, summary: string): RedisCommand<ControlClient> {
  return {
    arity: -2,
    ...CONFIRMED,
    summary,
    async run(client, names) {
      const { relay, subscriptions } = client.server;
      const checkRoom = subscriptions.limitChecker(client, kind);
      let expectsMessages = false;
      await eachName(client, names, (name) => {
        // A pattern needs no permission check: it delivers messages only from channels that the user may read.
        if (kind === "pattern") checkLength(name);
        else checkChannel(client, "read", name);
        refuseNotifications(kind, name);
        checkRoom(name);
        expectsMessages ||= !isSentinelEvent(name);
      });
      // If other clients use up the subscription limit meanwhile, an error follows the confirmations already sent.
      const add = () =>
        eachName(client, names, (name) => {
          subscriptions.add(client, kind, name);
          client.server.sentinel.onSubscribed(client, kind, name);
          confirm(client, verb, kind, name);
        });
      await (expectsMessages ? relay.subscribe(add) : add());
      return NO_REPLY;
    },
  };
}

function unsubscribing(verb: string, kind: SubscriptionKind, summary: string): RedisCommand<ControlClient> {
  return {
    arity: -1,
    ...CONFIRMED,
    summary,
    async run(client, given) {
      const { subscriptions } = client.server;
      const names = given.length > 0 ? given : subscriptions.namesOf(client, kind);
      if (given.length === 0 && subscriptions.countOf(client, kind) === 0) confirm(client, verb, kind, null);
      await eachName(client, names, (name) => {
        subscriptions.remove(client, kind, name);
        confirm(client, verb, kind, name);
      });
      return NO_REPLY;
    },
  };
}

/** Returns the topics that match a query and that the user may read, by their names in Latin-1. */
async function scanTopics(
  client: ControlClient,
  wanted: Pick<SubscriptionQuery, "kind"> & Partial<SubscriptionQuery>,
): Promise<ReadonlyMap<string, { readonly name: Uint8Array; readonly count: number }>> {
  const { server, user } = client;
  const query = { names: null, pattern: null, ...wanted, prefixes: user?.prefixes ?? [] };
  const topics = new Map<string, { name: Uint8Array; count: number }>();
  const own = await server.subscriptions.report(query);
  // In Cluster mode, report only this node's subscriptions, because the client sums the replies of all nodes.
  for (const { found } of [own, ...server.mode === "cluster" ? [] : await server.relay.scanTopics(query)]) {
    if (found === null) {
      throw new ReplyError("ERR a node has too many channels for this query; narrow the pattern");
    }
    await server.slices.each(found, ({ name, count }) => {
      const id = decodeLatin1(name);
      topics.set(id, { name, count: count + (topics.get(id)?.count ?? 0) });
      return topicWorkOf(name);
    });
  }
  return topics;
}

/** Lists the names of the subscribed channels or patterns, after waiting for enough memory to hold them. */
async function scanTopicNames(
  client: ControlClient,
  kind: SubscriptionKind,
  pattern: Uint8Array | null,
): Promise<Uint8Array[]> {
  const hold = client.reservationOf();
  const grant = await hold.take(SCAN_BYTES);
  if (grant !== "granted") throw new ReplyError(`ERR ${memoryFailure(hold, grant).message}`);
  try {
    const names = Array.from((await scanTopics(client, { kind, pattern })).values(), ({ name }) => name);
    hold.add(replyBytesOf(names));
    return names;
  } finally {
    hold.add(-SCAN_BYTES);
  }
}

function listing(kind: SubscriptionKind, summary: string): RedisCommand<ControlClient> {
  return keyless(-2, summary, async (client, [pattern, ...others]) => {
    if (others.length > 0) {
      const name = kind === "shard" ? "SHARDCHANNELS" : "CHANNELS";
      throw new ReplyError(
        `ERR unknown subcommand or wrong number of arguments for '${name}'. Try PUBSUB HELP.`,
      );
    }
    return await scanTopicNames(client, kind, pattern === undefined ? null : parsePattern(pattern));
  });
}

function counting(kind: SubscriptionKind, summary: string): RedisCommand<ControlClient> {
  return keyless(-2, summary, async (client, names: Arguments): Promise<RedisReply> => {
    if (names.length > MAX_COUNTED) {
      throw new ReplyError(`ERR ask for at most ${MAX_COUNTED} channels at once`);
    }
    for (const name of names) checkChannel(client, "read", name);
    const topics = await scanTopics(client, { kind, names });
    return names.flatMap((name) => [name, topics.get(decodeLatin1(name))?.count ?? 0]);
  });
}

/** PUBSUB queries run alone, so that one connection cannot fill the memory by pipelining many of them. */
const alone = (command: RedisCommand<ControlClient>): RedisCommand<ControlClient> => ({
  ...command,
  runsAlone: true,
});

export const PUBSUB: Commands<ControlClient> = {
  publish: publishing(false, "Sends a message to the subscribers on all nodes. Returns their number."),
  subscribe: subscribing("subscribe", "channel", "Subscribes to channels."),
  unsubscribe: unsubscribing("unsubscribe", "channel", "Unsubscribes from channels."),
  psubscribe: subscribing(
    "psubscribe",
    "pattern",
    "Subscribes to the channels that match patterns.",
  ),
  punsubscribe: unsubscribing("punsubscribe", "pattern", "Unsubscribes from patterns."),
  spublish: publishing(true, "Like PUBLISH, for a shard channel. Every node serves every shard channel."),
  ssubscribe: subscribing("ssubscribe", "shard", "Subscribes to shard channels."),
  sunsubscribe: unsubscribing("sunsubscribe", "shard", "Unsubscribes from shard channels."),
  pubsub: container("pubsub", "Inspects the subscriptions on all nodes.", {
    channels: alone(listing("channel", "Returns the channels that have subscribers. Option: a pattern.")),
    numsub: alone(counting("channel", "Returns how many subscribers each channel has in the cluster.")),
    numpat: alone(keyless(2, "Returns the number of different patterns in the cluster.", async (client) => {
      return (await scanTopicNames(client, "pattern", null)).length;
    })),
    shardchannels: alone(listing("shard", "Like CHANNELS, for shard channels.")),
    shardnumsub: alone(counting("shard", "Like NUMSUB, for shard channels.")),
  }),
};
