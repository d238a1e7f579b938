/** The subscriptions of this node's Redis clients, and the delivery of published messages to them. */

import { costOf, matches, maxStepsOf } from "../../actors/datatypes/glob.ts";
import { bulk, EncodedReply, Push, ReplyError, ReplyWriter } from "../../actors/datatypes/reply.ts";
import type {
  Publication,
  SubscriptionQuery,
  SubscriptionReport,
} from "../../actors/messages/redis_port_protocol.ts";
import { mayDo, type User } from "../../actors/messages/users.ts";
import type { Slices } from "../../actors/runtime/slices.ts";
import { concatBytes, decodeLatin1 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Session } from "./session.ts";
import { type MessagePool, SharedBytes } from "./shared_bytes.ts";

/** SUBSCRIBE names a `channel`, PSUBSCRIBE a `pattern`, and SSUBSCRIBE a `shard` channel. */
export type SubscriptionKind = SubscriptionQuery["kind"];

/** The parts of a client's connection that its subscriptions use. */
export type Receiver = Pick<Session, "user" | "protocol" | "unreadBytes" | "remote" | "pushShared" | "close">;

/** A channel or a pattern that has subscribers. */
interface Topic {
  readonly name: Uint8Array;
  readonly receivers: Set<Receiver>;
}

/** A connection gets this many cheap subscriptions beyond the node's limits, because Sentinel clients need some. */
const GRANTED_SUBSCRIPTIONS = 16;
/** How many bytes a query of PUBSUB CHANNELS may compare at one node. That takes less than a second. */
const MAX_QUERY_STEPS = 100_000_000;
/** Looking at a topic takes as long as this many steps of a match. */
export const TOPIC_STEPS = 100;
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
  readonly #receivers = new Map<Receiver, Record<SubscriptionKind, Set<Topic>>>();
  /** The last message of each source whose messages wait for slices. */
  readonly #delivering = new Map<unknown, Promise<number>>();
  #count = 0;
  /** The sum of {@link costOf} over all patterns. */
  #patternCost = 0;

  /**
   * @param isCurrent whether a user is unchanged since the login
   * @param onSlow called before a subscriber is disconnected because it has too many unread bytes
   */
  constructor(
    readonly slices: Slices,
    readonly pool: MessagePool,
    readonly isCurrent: (user: User) => boolean,
    readonly onSlow: (client: Receiver) => void,
  ) {}

  /** Returns the number of a client's subscriptions of one kind, or of all kinds. */
  countOf(client: Receiver, kind?: SubscriptionKind): number {
    const own = this.#receivers.get(client);
    if (own === undefined) return 0;
    return kind === undefined ? own.channel.size + own.pattern.size + own.shard.size : own[kind].size;
  }

  namesOf(client: Receiver, kind: SubscriptionKind): Uint8Array[] {
    return [...this.#receivers.get(client)?.[kind] ?? []].map(({ name }) => name);
  }

  /** @throws {ReplyError} if these further subscriptions of a client would exceed a limit of the node */
  checkRoom(client: Receiver, kind: SubscriptionKind, names: readonly Uint8Array[]): void {
    const topics = this.#topics[kind];
    const added = [...new Map(names.map((name) => [decodeLatin1(name), name]))]
      .filter(([id]) => !topics.get(id)?.receivers.has(client));
    const costs = kind === "pattern"
      ? added.filter(([id]) => !topics.has(id)).map(([, name]) => costOf(name))
      : [];
    const isGranted = this.countOf(client) + added.length <= GRANTED_SUBSCRIPTIONS;
    if (added.length === 0 || isGranted && costs.every((cost) => cost === 1)) return;
    if (this.#count + added.length > LIMITS.subscriptions) {
      throw new ReplyError(
        `ERR the clients of a node may have at most ${LIMITS.subscriptions} subscriptions`,
      );
    }
    if (costs.length > 0 && costs.reduce((sum, cost) => sum + cost, this.#patternCost) > LIMITS.patternCost) {
      throw new ReplyError(
        `ERR the patterns of a node may cost at most ${LIMITS.patternCost}: ` +
          "each pattern costs 1, and 1 more for each byte after its first *",
      );
    }
  }

  add(client: Receiver, kind: SubscriptionKind, name: Uint8Array): void {
    let own = this.#receivers.get(client);
    if (own === undefined) {
      this.#receivers.set(client, own = { channel: new Set(), pattern: new Set(), shard: new Set() });
    }
    const id = decodeLatin1(name);
    let topic = this.#topics[kind].get(id);
    if (topic === undefined) {
      // The name is copied, because it would keep its whole slab in memory.
      this.#topics[kind].set(id, topic = { name: name.slice(), receivers: new Set() });
      if (kind === "pattern") this.#patternCost += costOf(name);
    }
    if (!topic.receivers.has(client)) this.#count++;
    topic.receivers.add(client);
    own[kind].add(topic);
  }

  remove(client: Receiver, kind: SubscriptionKind, name: Uint8Array): void {
    const id = decodeLatin1(name);
    const topic = this.#topics[kind].get(id);
    if (!topic?.receivers.delete(client)) return;
    this.#count--;
    this.#receivers.get(client)![kind].delete(topic);
    if (topic.receivers.size > 0) return;
    this.#topics[kind].delete(id);
    if (kind === "pattern") this.#patternCost -= costOf(name);
  }

  removeAll(client: Receiver): void {
    for (const kind of ["channel", "pattern", "shard"] as const) {
      for (const name of this.namesOf(client, kind)) this.remove(client, kind, name);
    }
  }

  /** Forget a client whose connection is closed. */
  forget(client: Receiver): void {
    this.removeAll(client);
    this.#receivers.delete(client);
  }

  /**
   * Send a message to its subscribers at this node. Returns how many subscriptions got it. Many patterns take several
   * slices. The later messages of the same `source` then wait, so that they stay in order.
   */
  deliver(message: Publication, source?: unknown): number | Promise<number> {
    const count = this.#delivering.get(source)?.then(() => this.#deliver(message)) ?? this.#deliver(message);
    if (typeof count === "number") return count;
    this.#delivering.set(source, count);
    return count.finally(() => this.#delivering.get(source) === count && this.#delivering.delete(source));
  }

  #deliver({ channel, payload, isSharded }: Publication): number | Promise<number> {
    const topic = this.#topics[isSharded ? "shard" : "channel"].get(decodeLatin1(channel));
    // All topics and both versions of the protocol share the payload.
    let body: SharedBytes | undefined;
    const bodyOf = () =>
      body ??= new SharedBytes(this.pool, concatBytes(lengthLine(payload), payload, LINE_END));
    if (this.pool.isFull) this.#dropSlowest();
    let count = topic
      ? this.#push(topic, channel, [isSharded ? SHARD_MESSAGE : MESSAGE, channel], bodyOf)
      : 0;
    if (isSharded || this.#topics.pattern.size === 0) return count;
    // The copy keeps a pattern that is subscribed anew between two slices from getting the message twice.
    const matching = this.slices.each([...this.#topics.pattern.values()], (pattern) => {
      if (matches(pattern.name, channel)) {
        count += this.#push(pattern, channel, [PATTERN_MESSAGE, pattern.name, channel], bodyOf);
      }
      return maxStepsOf(pattern.name, channel);
    });
    return matching?.then(() => count) ?? count;
  }

  /** Returns the topics that a query asks for, each with the number of its subscribers. */
  async report({ kind, names, pattern, prefixes }: SubscriptionQuery): Promise<SubscriptionReport> {
    const topics = this.#topics[kind];
    const named = names && new Set(names.flatMap((name) => topics.get(decodeLatin1(name)) ?? []));
    const found: { name: Uint8Array; count: number }[] = [];
    let allSteps = 0, sizeBytes = 0;
    const isTooMuch = () => allSteps > MAX_QUERY_STEPS || sizeBytes > LIMITS.valueBytes;
    await this.slices.each(named ?? topics.values().take(topics.size), ({ name, receivers }) => {
      if (isTooMuch() || !mayDo({ role: "read", prefixes }, "read", name)) return TOPIC_STEPS;
      const steps = pattern === null ? 0 : maxStepsOf(pattern, name);
      allSteps += steps;
      if (pattern === null || matches(pattern, name)) {
        found.push({ name, count: receivers.size });
        sizeBytes += name.length;
      }
      return TOPIC_STEPS + steps;
    });
    return { found: isTooMuch() ? null : found };
  }

  /** Disconnect the subscribers whose users were changed or removed. */
  sweep(): void {
    for (const client of this.#receivers.keys()) {
      if (client.user !== null && this.countOf(client) > 0 && !this.isCurrent(client.user)) {
        this.#drop(client);
      }
    }
  }

  #push(
    { receivers }: Topic,
    channel: Uint8Array,
    names: readonly Uint8Array[],
    bodyOf: () => SharedBytes,
  ): number {
    const encoded: (readonly [head: SharedBytes, body: SharedBytes] | undefined)[] = [];
    let count = 0;
    for (const client of receivers) {
      const { user, protocol } = client;
      if (user !== null && !(this.isCurrent(user) && mayDo(user, "read", channel))) continue;
      const message = encoded[protocol] ??= [
        new SharedBytes(this.pool, encodeHead(names, protocol)),
        bodyOf(),
      ];
      if (
        client.unreadBytes + message[0].bytes.length + message[1].bytes.length > LIMITS.subscriberOutputBytes
      ) {
        this.#dropSlow(client);
        continue;
      }
      client.pushShared(message);
      count++;
    }
    return count;
  }

  /** Disconnects the subscribers with the most unread bytes, until there is room for messages again. */
  #dropSlowest(): void {
    const clients = [...this.#receivers.keys()].sort((a, b) => a.unreadBytes - b.unreadBytes);
    while (this.pool.isFull && clients.length > 0) this.#dropSlow(clients.pop()!);
  }

  #dropSlow(client: Receiver): void {
    this.onSlow(client);
    this.#drop(client);
  }

  #drop(client: Receiver): void {
    this.forget(client);
    client.close();
  }
}

function lengthLine({ length }: Uint8Array): Uint8Array {
  return bulk(`$${length}\r\n`);
}

/** Encodes a message up to its last item, the payload. */
function encodeHead(names: readonly Uint8Array[], protocol: 2 | 3): Uint8Array {
  const writer = new ReplyWriter();
  writer.protocol = protocol;
  writer.write(new Push([...names, NO_PAYLOAD]));
  return writer.result;
}
