/**
 * The subscriptions of this node's Redis clients, and the delivery of published messages to them.
 *
 * All loops over topics or their subscribers run in time slices, so the subscriptions may change during a delivery.
 * Each subscription has a serial number, and a delivery skips subscriptions made after it began. So a client that
 * resubscribes does not get the message twice.
 */

import { costOf, matches, maxWorkOf } from "../datatypes/glob.ts";
import { bulk, EncodedReply, Push, ReplyError, ReplyWriter } from "../datatypes/reply.ts";
import type {
  Publication,
  SubscriptionQuery,
  SubscriptionReport,
} from "../../../actors/messages/redis_port_protocol.ts";
import { mayDo, quotaNameOf, type User } from "../../../actors/admin_rules/users.ts";
import type { Slices } from "../../../actors/runtime/slices.ts";
import { concatBytes, decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { isSentinelEvent } from "./sentinel_events.ts";
import { type MessagePool, SharedBytes } from "../protocol/shared_bytes.ts";

/** SUBSCRIBE names a `channel`, PSUBSCRIBE a `pattern`, and SSUBSCRIBE a `shard` channel. */
export type SubscriptionKind = SubscriptionQuery["kind"];

/** The parts of a client's connection that its subscriptions use. */
export interface Receiver {
  readonly user: User | null;
  readonly protocol: 2 | 3;
  /** The size of all unsent replies. */
  readonly unreadBytes: number;
  /** The client's address, `host:port`. */
  readonly remote: string;
  /** Queues a published message for sending, without copying it; its buffers are shared with other subscribers. */
  pushShared(parts: readonly SharedBytes[]): void;
  close(): void;
}

/** How much of the node's subscription limits one limited user (see `quotaNameOf`) uses across all connections. */
interface Usage {
  sizeBytes: number;
  patternCost: number;
}

/** A channel or a pattern that has subscribers. */
interface Topic {
  readonly name: Uint8Array;
  /** The serial number of the subscription that created this topic. */
  readonly serial: number;
  /** Maps each subscriber to the serial number of its subscription, in ascending order. */
  readonly subscribers: Map<Subscriber, number>;
  /** The quota to which the topic's memory is charged: that of its first subscriber. Null if that user has no quota. */
  readonly usage: Usage | null;
}

/** The subscriptions of one connection. */
interface Subscriber extends Record<SubscriptionKind, Set<Topic>> {
  /** Null once the subscriptions have been cancelled and are only waiting to be cleaned up. */
  client: Receiver | null;
  /** The memory that the subscriptions would take if no other connection shared their topics. */
  sizeBytes: number;
  /** The quota that these subscriptions are charged to: that of the user who made the first one. Null if unlimited. */
  usage: Usage | null;
}

/** A channel or a pattern in a report. */
interface Counted {
  readonly name: Uint8Array;
  readonly count: number;
}

/** Work that can be spread over time slices: a generator that yields the cost of each action before performing it. */
type Job = Generator<number, void>;

/** The estimated memory of one subscription, and of one topic excluding its name. */
const SUBSCRIPTION_BYTES = 128, TOPIC_BYTES = 512;
/**
 * A connection may have this many bytes of subscriptions even if the node's limits are reached, because Sentinel
 * clients need a few. Patterns that are expensive to match are not exempt.
 */
const EXEMPT_BYTES = 8 * 1024;
/**
 * The maximum number of byte comparisons for one PUBSUB CHANNELS query on one node, which takes less than a second. A
 * query that needs more fails.
 */
const MAX_QUERY_WORK = 100_000_000;
/** The cost of visiting one topic, in the work units used for pattern matching. */
const TOPIC_WORK = 100;
/** The cost, in work units, of queueing a short message for one subscriber, and of disconnecting a subscriber. */
const PUSH_WORK = 25, DROP_WORK = 25_000;
/** The cost of queueing a message grows with its length, up to a cap, so that socket writes keep up with publishers. */
const BYTES_PER_WORK_UNIT = 2, MAX_PUSH_WORK = 8_192;
const LINE_END = bulk("\r\n");
const NO_PAYLOAD = new EncodedReply(new Uint8Array(0));
const MESSAGE = bulk("message"), PATTERN_MESSAGE = bulk("pmessage"), SHARD_MESSAGE = bulk("smessage");

export class Subscriptions {
  /** The topics of each kind, by their names in Latin-1. */
  readonly #topics: Record<SubscriptionKind, Map<string, Topic>> = {
    channel: new Map(),
    pattern: new Map(),
    shard: new Map(),
  };
  /** The topics of each open connection that has ever subscribed. */
  readonly #receivers = new Map<Receiver, Subscriber>();
  /** For each source with an unfinished delivery, the promise of its latest message. The next message waits for it. */
  readonly #delivering = new Map<unknown, Promise<number>>();
  readonly #usages = new Map<string, Usage>();
  #serial = 0;
  /** The sum of {@link costOf} over all patterns. */
  #patternCost = 0;
  /** The number of topics, excluding Sentinel's event channels, because nobody may publish to those. */
  #publishableCount = 0;

  /**
   * @param isCurrent whether a user is unchanged since the login
   * @param onSlow called before a subscriber is disconnected because it has too many unread bytes
   */
  constructor(
    readonly slices: Slices,
    readonly pool: MessagePool,
    readonly isCurrent: (user: User) => boolean,
    readonly onSlow: (client: Receiver) => void,
    readonly onBug: (error: unknown) => void,
  ) {}

  /** Whether any published message could have a subscriber at this node. */
  get expectsMessages(): boolean {
    return this.#publishableCount > 0;
  }

  /** Returns the number of a client's subscriptions of one kind, or of all kinds. */
  countOf(client: Receiver, kind?: SubscriptionKind): number {
    const own = this.#receivers.get(client);
    if (own === undefined) return 0;
    return kind === undefined ? own.channel.size + own.pattern.size + own.shard.size : own[kind].size;
  }

  has(client: Receiver, kind: SubscriptionKind, name: Uint8Array): boolean {
    const own = this.#receivers.get(client), topic = this.#topics[kind].get(decodeLatin1(name));
    return own !== undefined && topic !== undefined && topic.subscribers.has(own);
  }

  *namesOf(client: Receiver, kind: SubscriptionKind): Iterable<Uint8Array> {
    for (const { name } of this.#receivers.get(client)?.[kind] ?? []) yield name;
  }

  /**
   * Returns a function to call for each new subscription that a client requests. The function throws a
   * {@link ReplyError} when the requested subscriptions together would exceed a limit.
   */
  limitChecker(client: Receiver, kind: SubscriptionKind): (name: Uint8Array) => void {
    const { maxSubscriptionBytes: maxBytes } = this.pool.budget;
    const own = this.#receivers.get(client);
    const usage = own?.sizeBytes ? own.usage : this.#usageOf(client);
    const seen = new Set<string>();
    let ownBytes = own?.sizeBytes ?? 0, addedBytes = 0, addedCost = 0;
    return (name) => {
      const id = decodeLatin1(name);
      const topic = this.#topics[kind].get(id);
      if (seen.has(id)) return;
      if (topic && own?.[kind].has(topic)) return;
      seen.add(id);
      const cost = kind === "pattern" && !topic ? costOf(name) : 0;
      addedCost += cost;
      addedBytes += topic ? SUBSCRIPTION_BYTES : sizeOf(name);
      ownBytes += sizeOf(name);
      if (ownBytes <= EXEMPT_BYTES && cost <= 1) return;
      if (ownBytes > maxBytes / 2 || this.pool.subscriptionBytes + addedBytes > maxBytes) {
        throw new ReplyError(
          `ERR the subscriptions of a node may take at most ${maxBytes} bytes, and those of one connection half of ` +
            "that; use fewer channels, or raise the memory setting",
        );
      }
      if (cost > 0 && this.#patternCost + addedCost > LIMITS.patternCost) {
        throw new ReplyError(
          `ERR the pattern subscriptions on a node may have a total cost of at most ${LIMITS.patternCost}: ` +
            "each pattern costs 1, and 1 more for each byte after its first *",
        );
      }
      if (usage === null) return;
      const isTooCostly = cost > 0 && usage.patternCost + addedCost > LIMITS.patternCost / 2;
      if (isTooCostly || usage.sizeBytes + addedBytes > maxBytes / 2) {
        throw new ReplyError(
          "ERR a user who is read-only or limited to prefixes may use only half of a node's subscription capacity; " +
            "use fewer channels and patterns",
        );
      }
    };
  }

  /** @throws {ReplyError} if the subscription would exceed a limit */
  add(client: Receiver, kind: SubscriptionKind, name: Uint8Array): void {
    this.limitChecker(client, kind)(name);
    const own = this.#receivers.get(client) ?? this.#register(client);
    if (own.sizeBytes === 0) own.usage = this.#usageOf(client);
    const id = decodeLatin1(name);
    let topic = this.#topics[kind].get(id);
    if (topic?.subscribers.has(own)) return;
    const serial = ++this.#serial;
    this.#charge(own.usage, SUBSCRIPTION_BYTES, 0);
    if (topic === undefined) {
      // Copy the name, because a view would keep the parser's whole input buffer in memory.
      topic = { name: name.slice(), serial, subscribers: new Map(), usage: own.usage };
      this.#topics[kind].set(id, topic);
      this.#charge(own.usage, sizeOf(name) - SUBSCRIPTION_BYTES, kind === "pattern" ? costOf(name) : 0);
      if (!isSentinelEvent(name)) this.#publishableCount++;
    }
    topic.subscribers.set(own, serial);
    own[kind].add(topic);
    own.sizeBytes += sizeOf(name);
  }

  remove(client: Receiver, kind: SubscriptionKind, name: Uint8Array): void {
    const own = this.#receivers.get(client), topic = this.#topics[kind].get(decodeLatin1(name));
    if (own && topic) this.#remove(own, kind, topic);
  }

  /** Cancels all subscriptions of a client immediately. Their memory is released gradually, in time slices. */
  removeAll(client: Receiver): void {
    if (!this.#receivers.has(client)) return;
    this.forget(client);
    // Keep the client registered: it may still have unread messages, so `#dropSlowest` must be able to find it.
    this.#register(client);
  }

  /** Forget a client whose connection is closed. */
  forget(client: Receiver): void {
    const own = this.#receivers.get(client);
    if (own === undefined) return;
    this.#receivers.delete(client);
    own.client = null;
    for (const kind of ["channel", "pattern", "shard"] as const) {
      void this.slices.each(own[kind], (topic) => {
        this.#remove(own, kind, topic);
        return topicWorkOf(topic.name);
      });
    }
  }

  #usageOf({ user }: Receiver): Usage | null {
    const name = quotaNameOf(user);
    if (name === undefined) return null;
    if (!this.#usages.has(name)) this.#usages.set(name, { sizeBytes: 0, patternCost: 0 });
    return this.#usages.get(name)!;
  }

  /** Adds memory and pattern cost to the totals of the node and of a user. Negative amounts release them. */
  #charge(usage: Usage | null, sizeBytes: number, patternCost: number): void {
    this.pool.addSubscriptions(sizeBytes);
    this.#patternCost += patternCost;
    if (usage === null) return;
    usage.sizeBytes += sizeBytes;
    usage.patternCost += patternCost;
  }

  #register(client: Receiver): Subscriber {
    const own: Subscriber = {
      client,
      sizeBytes: 0,
      usage: null,
      channel: new Set(),
      pattern: new Set(),
      shard: new Set(),
    };
    this.#receivers.set(client, own);
    return own;
  }

  #remove(own: Subscriber, kind: SubscriptionKind, topic: Topic): void {
    const { name, subscribers } = topic;
    if (!subscribers.delete(own)) return;
    own[kind].delete(topic);
    own.sizeBytes -= sizeOf(name);
    this.#charge(own.usage, -SUBSCRIPTION_BYTES, 0);
    if (subscribers.size > 0) return;
    this.#topics[kind].delete(decodeLatin1(name));
    this.#charge(topic.usage, SUBSCRIPTION_BYTES - sizeOf(name), kind === "pattern" ? -costOf(name) : 0);
    if (!isSentinelEvent(name)) this.#publishableCount--;
  }

  /**
   * Sends a message to its subscribers on this node, and returns how many subscriptions received it. Delivery may take
   * several time slices; later messages from the same `source` then wait, so that they stay in order.
   */
  deliver(message: Publication, source?: unknown): number | Promise<number> {
    const count = this.#delivering.get(source)?.then(() => this.#deliver(message)) ?? this.#deliver(message);
    if (typeof count === "number") return count;
    this.#delivering.set(source, count);
    return count.finally(() => {
      if (this.#delivering.get(source) === count) this.#delivering.delete(source);
    });
  }

  #deliver(message: Publication): number | Promise<number> {
    let count = 0;
    return this.slices.each(this.#delivery(message, () => count++), (work) => work)?.then(() => count) ??
      count;
  }

  *#delivery({ channel, payload, isSharded }: Publication, onPushed: () => void): Job {
    const lastSerial = this.#serial;
    const pushWork = Math.min(
      MAX_PUSH_WORK,
      PUSH_WORK + (channel.length + payload.length) / BYTES_PER_WORK_UNIT,
    );
    // The payload is encoded once, and shared by all matching topics and by both RESP2 and RESP3 subscribers.
    let body: SharedBytes | undefined;
    for (const [topic, isPattern] of this.#candidates(channel, isSharded)) {
      if (topic.serial > lastSerial) break;
      yield TOPIC_WORK + (isPattern ? maxWorkOf(topic.name, channel) : 0);
      if (isPattern && !this.covers(topic.name, channel)) continue;
      if (body === undefined) yield* this.#dropSlowest();
      const names = isPattern
        ? [PATTERN_MESSAGE, topic.name, channel]
        : [isSharded ? SHARD_MESSAGE : MESSAGE, channel];
      const encoded: (readonly [head: SharedBytes, body: SharedBytes] | undefined)[] = [];
      for (const [subscriber, serial] of topic.subscribers) {
        if (serial > lastSerial) break;
        yield pushWork;
        const { client } = subscriber;
        if (client === null || !topic.subscribers.has(subscriber)) continue;
        if (!this.#mayRead(client, channel)) continue;
        const { protocol, unreadBytes } = client;
        body ??= new SharedBytes(this.pool, concatBytes(lengthLine(payload), payload, LINE_END));
        const parts = encoded[protocol] ??= [new SharedBytes(this.pool, encodeHead(names, protocol)), body];
        if (unreadBytes + parts[0].bytes.length + body.bytes.length > LIMITS.subscriberOutputBytes) {
          yield DROP_WORK;
          this.#dropSlow(client);
        } else {
          client.pushShared(parts);
          onPushed();
        }
      }
    }
  }

  #mayRead({ user }: Receiver, channel: Uint8Array): boolean {
    return user === null || (this.isCurrent(user) && mayDo(user, "read", channel));
  }

  /** Adds to `found` each of the channels on which a message would be delivered, with the number of its receivers. */
  *#countReceivers(channels: readonly Uint8Array[], isSharded: boolean, found: Counted[]): Job {
    const lastSerial = this.#serial;
    for (const name of channels) {
      let count = 0;
      yield topicWorkOf(name);
      for (const [topic, isPattern] of this.#candidates(name, isSharded)) {
        if (isPattern && topic.serial > lastSerial) break;
        yield TOPIC_WORK + (isPattern ? maxWorkOf(topic.name, name) : 0);
        if (isPattern && !this.covers(topic.name, name)) continue;
        for (const [{ client }, serial] of topic.subscribers) {
          if (serial > lastSerial) break;
          yield PUSH_WORK;
          if (client !== null && this.#mayRead(client, name)) count++;
        }
      }
      if (count > 0) found.push({ name, count });
    }
  }

  /**
   * Whether a pattern matches a channel. If matching throws, the bug is reported and the pattern is skipped. Every node
   * matches each published message, so an uncaught error could crash the Redis ports of all nodes.
   */
  covers(pattern: Uint8Array, channel: Uint8Array): boolean {
    try {
      return matches(pattern, channel);
    } catch (error) {
      this.onBug(error);
      return false;
    }
  }

  /** Yields the topic of a channel, and then the patterns that may match it, oldest first. */
  *#candidates(channel: Uint8Array, isSharded: boolean): Iterable<[topic: Topic, isPattern: boolean]> {
    const topic = this.#topics[isSharded ? "shard" : "channel"].get(decodeLatin1(channel));
    if (topic) yield [topic, false];
    if (!isSharded) { for (const pattern of this.#topics.pattern.values()) yield [pattern, true]; }
  }

  /** Returns the topics that a query asks for, each with the number of its subscribers. */
  async report(
    { kind, names, pattern, prefixes, countsReceivers }: SubscriptionQuery,
  ): Promise<SubscriptionReport> {
    const found: Counted[] = [];
    if (countsReceivers) {
      await this.slices.each(this.#countReceivers(names ?? [], kind === "shard", found), (work) => work);
      return { found };
    }
    const topics = this.#topics[kind];
    const named = names && new Set(names.flatMap((name) => topics.get(decodeLatin1(name)) ?? []));
    let allWork = 0, sizeBytes = 0;
    const isTooMuch = () =>
      allWork > MAX_QUERY_WORK || sizeBytes > LIMITS.valueBytes || found.length > LIMITS.reportedChannels;
    await this.slices.each(named ?? topics.values().take(topics.size), ({ name, subscribers }) => {
      if (isTooMuch() || !mayDo({ role: "read", prefixes }, "read", name)) return TOPIC_WORK;
      const work = pattern === null ? 0 : maxWorkOf(pattern, name);
      allWork += work;
      if (pattern === null || matches(pattern, name)) {
        found.push({ name, count: subscribers.size });
        sizeBytes += name.length;
      }
      return TOPIC_WORK + work;
    });
    return { found: isTooMuch() ? null : found };
  }

  /** Disconnects the subscribers with the most unread bytes, until there is room for messages again. */
  *#dropSlowest(): Job {
    while (this.pool.isFull) {
      yield DROP_WORK;
      if (!this.pool.isFull || this.#receivers.size === 0) return;
      this.#dropSlow(this.#receivers.keys().reduce((a, b) => a.unreadBytes > b.unreadBytes ? a : b));
    }
  }

  #dropSlow(client: Receiver): void {
    if (!this.#receivers.has(client)) return;
    this.onSlow(client);
    this.#drop(client);
  }

  #drop(client: Receiver): void {
    this.forget(client);
    client.close();
  }
}

/** Returns the cost, in work units, of checking, adding or removing a topic. */
export function topicWorkOf(name: Uint8Array): number {
  return 2 * TOPIC_WORK + name.length;
}

/** Returns the memory of a topic with one subscription. The name is kept as bytes and as text. */
function sizeOf(name: Uint8Array): number {
  return SUBSCRIPTION_BYTES + TOPIC_BYTES + 2 * name.length;
}

function lengthLine({ length }: Uint8Array): Uint8Array {
  return bulk(`$${length}\r\n`);
}

/** Encodes the header of a published message: everything before its last element, the payload. */
function encodeHead(names: readonly Uint8Array[], protocol: 2 | 3): Uint8Array {
  const writer = new ReplyWriter();
  writer.protocol = protocol;
  writer.write(new Push([...names, NO_PAYLOAD]));
  return writer.result;
}
