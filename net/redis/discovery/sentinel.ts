/**
 * Chooses the master of each Sentinel client, and sends `+switch-master` when the client needs another one.
 *
 * The problem: Jedis asks each sentinel once, and then waits for that event. But each client has a master of its own,
 * and a sentinel does not know what the other sentinels have answered.
 *
 * The naive attempt: notify all subscribers whenever a node stops serving. But ioredis drops its connection at each
 * event, and resends its unanswered commands, so they may run twice.
 *
 * The idea: there are two kinds of subscribers. The first kind, such as Jedis, asks for the master and subscribes on
 * the same connection. Such a client compares the event with its own master, so it is notified immediately when any
 * node stops serving. The second kind, such as ioredis and go-redis, asks for the master whenever it connects, and
 * needs the event only if its master hangs. Such a client is notified only about the node that was its master when it
 * subscribed, and only once that node can no longer run the client's commands.
 */

import { isLoopback, parseAddress } from "../../../storage/env/address.ts";
import type { Connection, Environment } from "../../../storage/env/environment.ts";
import { decodeUtf8, encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { bulk, Push, type RedisReply } from "../datatypes/reply.ts";
import { type PortAddress, type PortDirectory, type RedisPort, rendezvous } from "./port_directory.ts";
import type { RedisPortOptions } from "../options/port_options.ts";
import type { Receiver, SubscriptionKind, Subscriptions } from "../pubsub/subscriptions.ts";

/** The name of the master in most examples for Sentinel. */
const COMMON_NAME = "mymaster";
const SWITCH_MASTER = bulk("+switch-master");
/**
 * How long to delay `+switch-master` after a master has stopped serving, for subscribers that did not ask for the
 * master on the same connection. The master may still run a command during this time: the command can wait for two
 * seconds, and then run until its deadline.
 */
const GRACE_MS = 2_000 + LIMITS.defaultDeadlineMs;
/**
 * The maximum number of master names remembered per IP address, and of subscriptions per connection that receive
 * `+switch-master`. Beyond these limits, the oldest entry is dropped.
 */
const MAX_NAMES = 8, MAX_SUBSCRIPTIONS = 8;
/** Master names and subscription patterns longer than this get no `+switch-master` event. */
const MAX_NAME_BYTES = 128;

interface SentinelClient extends Receiver {
  readonly connection: Pick<Connection, "remote">;
  push(message: RedisReply): void;
}

interface SentinelServices {
  readonly environment: Pick<Environment, "clock">;
  readonly options: Pick<RedisPortOptions, "ring" | "peers" | "node" | "isCluster" | "advertise">;
  readonly own: PortAddress;
  readonly ports: PortDirectory;
  readonly subscriptions: Subscriptions;
  readonly canServe: boolean;
}

/** The most recent request for the master's address on one connection. */
interface MasterQuestion {
  readonly name: string;
  /**
   * The Redis ports that any sentinel may have given to the client as its master. Null if this sentinel has not named a
   * master yet.
   */
  candidates: readonly RedisPort[] | null;
  /** When `candidates` was computed. Since then, another node may have started, named itself as master, and stopped. */
  listedAt: number;
}

/** A connection that has subscribed to `+switch-master`. */
interface SwitchSubscriber {
  topics: { readonly kind: SubscriptionKind; readonly name: Uint8Array }[];
  /** The master that the client probably uses; null if that is not known. */
  master: RedisPort | null;
  /** When the client's master was first seen not serving; null while it serves. */
  lostAt: number | null;
}

export class Sentinel {
  readonly #questions = new WeakMap<SentinelClient, MasterQuestion>();
  /** The master names that each IP address has asked for. Addresses and names are ordered least recent first. */
  readonly #names = new Map<string, readonly string[]>();
  readonly #subscribers = new Map<SentinelClient, SwitchSubscriber>();

  constructor(readonly server: SentinelServices) {}

  /** Returns the master names to report to a client that has not asked for a specific name. */
  defaultNames(): string[] {
    return [...new Set([COMMON_NAME, this.server.options.ring().cluster])];
  }

  /**
   * Chooses a client's master among the serving nodes, preferring this node's zone. Slow nodes rank last, even after
   * the nodes of other zones.
   */
  chooseMaster({ connection }: SentinelClient): RedisPort | null {
    const { server } = this;
    if (!server.canServe) return null;
    const { ring, peers, node: self } = server.options;
    const members = new Map(ring().members.map((member) => [member.id, member]));
    const machineOf = (node: string) => parseAddress(members.get(node)?.address ?? "")?.host;
    // Containers whose ports are mapped to their host's loopback address look like different machines, but the client
    // can reach all of them.
    const isMapped = this.server.options.advertise !== undefined && isLoopback(this.server.own.host);
    const isReachable = ({ node, host }: RedisPort) => {
      if (node === self || !isLoopback(host) || isMapped) return true;
      return isLoopback(connection.remote.host) && machineOf(node) === machineOf(self);
    };
    const serving = this.#serving().filter(isReachable);
    const costOf = ({ node }: RedisPort) => {
      const { demotionReason } = peers.leaderPriorityOf(node);
      const isSlow = demotionReason === "slow" || demotionReason === "slow-disk";
      return 2 * Number(isSlow) + Number(members.get(node)?.zone !== members.get(self)?.zone);
    };
    const minCost = Math.min(...serving.map(costOf));
    return rendezvous(connection.remote.host, serving.filter((port) => costOf(port) === minCost));
  }

  /** Records that a client asked for the master with the given name, and which master it was given. */
  onAsked(client: SentinelClient, nameBytes: Uint8Array, master: RedisPort | null): void {
    if (nameBytes.length > MAX_NAME_BYTES) return;
    const name = decodeUtf8(nameBytes);
    // Ignore names with whitespace. Clients split the event at spaces, so such a name could inject a forged master
    // address into the events for other clients on the same machine.
    if (!/^\S+$/.test(name)) return;
    const candidates = master && [master, ...this.#serving()];
    this.#questions.set(client, { name, candidates, listedAt: this.server.environment.clock.now() });
    const { host } = client.connection.remote;
    const others = this.#names.get(host)?.filter((other) => other !== name) ?? [];
    this.#names.delete(host);
    this.#names.set(host, [...others, name].slice(-MAX_NAMES));
    if (this.#names.size > LIMITS.connections) this.#names.delete(this.#names.keys().next().value!);
  }

  /** Records a new subscription if it matches the `+switch-master` channel. */
  onSubscribed(client: SentinelClient, kind: SubscriptionKind, name: Uint8Array): void {
    const { options, subscriptions } = this.server;
    if (options.isCluster || kind === "shard" || name.length > MAX_NAME_BYTES) return;
    if (kind === "pattern" ? !subscriptions.covers(name, SWITCH_MASTER) : !equalBytes(name, SWITCH_MASTER)) {
      return;
    }
    const subscriber = this.#subscribers.get(client) ?? this.#register(client);
    const others = subscriber.topics.filter((topic) => topic.kind !== kind || !equalBytes(topic.name, name));
    subscriber.topics = [...others, { kind, name: name.slice() }].slice(-MAX_SUBSCRIPTIONS);
  }

  /** Sends `+switch-master` to the subscribers that need a new master. */
  sweep(): void {
    if (this.#subscribers.size === 0) return;
    const { ports, subscriptions, canServe, own, environment: { clock } } = this.server;
    void ports.refresh();
    const serving = this.#serving();
    const byNode = new Map(serving.map((port) => [port.node, port]));
    const isLost = ({ node, host, port }: PortAddress) =>
      byNode.get(node)?.host !== host || byNode.get(node)?.port !== port;
    for (const [client, subscriber] of this.#subscribers) {
      subscriber.topics = subscriber.topics.filter(({ kind, name }) => subscriptions.has(client, kind, name));
      const question = this.#questions.get(client);
      if (subscriber.topics.length === 0) this.#subscribers.delete(client);
      else if (canServe && question !== undefined) {
        const candidates = question.candidates?.concat(ports.servedSince(question.listedAt));
        const lost = candidates === undefined ? own : candidates.find(isLost);
        question.candidates = serving;
        question.listedAt = clock.now();
        if (lost !== undefined) this.#announce(client, subscriber, lost, [question.name]);
      } else if (canServe && subscriber.master !== null && isLost(subscriber.master)) {
        subscriber.lostAt ??= clock.now();
        if (clock.now() - subscriber.lostAt < GRACE_MS) continue;
        const asked = this.#names.get(client.connection.remote.host) ?? [];
        this.#announce(client, subscriber, subscriber.master, new Set([...asked, ...this.defaultNames()]));
      } else subscriber.lostAt = null;
    }
  }

  #serving(): RedisPort[] {
    return this.server.ports.living().filter(({ canServe }) => canServe);
  }

  #register(client: SentinelClient): SwitchSubscriber {
    const { ports, options } = this.server;
    const subscriber: SwitchSubscriber = { topics: [], master: null, lostAt: null };
    this.#subscribers.set(client, subscriber);
    // Infer the client's master only if the cluster has one zone, or the client's host has asked this
    // sentinel for the master. All sentinels of a zone give the same answer, but the client may have asked a
    // sentinel in another zone.
    const hasOneZone = new Set(options.ring().members.map(({ zone }) => zone)).size === 1;
    if (hasOneZone || this.#names.has(client.connection.remote.host)) {
      void ports.refresh().then(() => subscriber.master = this.chooseMaster(client));
    }
    return subscriber;
  }

  #announce(
    client: SentinelClient,
    subscriber: SwitchSubscriber,
    lost: PortAddress,
    names: Iterable<string>,
  ): void {
    const master = this.chooseMaster(client);
    if (master === null) return;
    [subscriber.master, subscriber.lostAt] = [master, null];
    for (const name of names) {
      const text = encodeUtf8(`${name} ${lost.host} ${lost.port} ${master.host} ${master.port}`);
      for (const topic of subscriber.topics) {
        const head = topic.kind === "pattern" ? [bulk("pmessage"), topic.name] : [bulk("message")];
        client.push(new Push([...head, SWITCH_MASTER, text]));
      }
    }
  }
}
