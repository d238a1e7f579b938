/**
 * Chooses the master of each Sentinel client, and sends `+switch-master` when the client needs another one.
 *
 * The problem: Jedis asks each sentinel once, and then waits for that event. But each client has a master of its own,
 * and a sentinel does not know what the other sentinels have answered.
 *
 * The naive attempt: tell all subscribers whenever a node stops serving. But ioredis drops its connection at each
 * event, and sends its unanswered commands again, so they may run twice.
 *
 * The idea: there are two kinds of subscribers. One kind has asked on the connection on which it subscribes, as Jedis
 * does. It compares the event with its master, so it is told at once, whichever node stops serving. The other kind asks
 * again whenever it connects, as ioredis and go-redis do, and needs the event only if its master hangs. It is told only
 * about the node that was its master when it subscribed, and only when that node can no longer run its commands.
 */

import { isLoopback, parseAddress } from "../../storage/env/address.ts";
import type { Connection, Environment } from "../../storage/env/environment.ts";
import { decodeUtf8, encodeUtf8, equalBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { bulk, Push, type RedisReply } from "./datatypes/reply.ts";
import { type PortAddress, type PortDirectory, type RedisPort, rendezvous } from "./port_directory.ts";
import type { RedisPortOptions } from "./port_options.ts";
import type { Receiver, SubscriptionKind, Subscriptions } from "./subscriptions.ts";

/** The name of the master in most examples for Sentinel. */
const COMMON_NAME = "mymaster";
const SWITCH_MASTER = bulk("+switch-master");
/** How long a master may still run a command: the command may wait for two seconds, and then has its deadline. */
const GRACE_MS = 2_000 + LIMITS.defaultDeadlineMs;
/** The most names that are kept for an IP address, and the most subscriptions of a connection that get the event. */
const MAX_NAMES = 8, MAX_SUBSCRIPTIONS = 8;
/** A longer name of a master, or a longer pattern, gets no event. */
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

/** A connection's last question for its master. */
interface MasterQuestion {
  readonly name: string;
  /** The ports that any sentinel may have named. Null if this one has named none yet. */
  candidates: readonly RedisPort[] | null;
  /** When the candidates were listed. Since then, another node may have come, named itself, and gone. */
  listedAt: number;
}

/** A connection that has subscribed to the event. */
interface SwitchSubscriber {
  topics: { readonly kind: SubscriptionKind; readonly name: Uint8Array }[];
  /** The master that the client probably uses; null if that is not known. */
  master: RedisPort | null;
  /** Since when that master does not serve. */
  lostAt: number | null;
}

export class Sentinel {
  readonly #questions = new WeakMap<SentinelClient, MasterQuestion>();
  /** The names for which each IP address has asked. The most recent address and name come last. */
  readonly #names = new Map<string, readonly string[]>();
  readonly #subscribers = new Map<SentinelClient, SwitchSubscriber>();

  constructor(readonly server: SentinelServices) {}

  /** Returns the names of the master for a client that has not said which one it uses. */
  defaultNames(): string[] {
    return [...new Set([COMMON_NAME, this.server.options.ring().cluster])];
  }

  /** Chooses among the serving nodes. A slow node comes last, even after those of other zones. */
  chooseMaster({ connection }: SentinelClient): RedisPort | null {
    const { server } = this;
    if (!server.canServe) return null;
    const { ring, peers, node: self } = server.options;
    const members = new Map(ring().members.map((member) => [member.id, member]));
    const machineOf = (node: string) => parseAddress(members.get(node)?.address ?? "")?.host;
    // Containers whose ports are mapped to the loopback address of their host look like different machines.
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

  /** Takes note that a client has asked for the master of a name, and has got this answer. */
  onAsked(client: SentinelClient, nameBytes: Uint8Array, master: RedisPort | null): void {
    if (nameBytes.length > MAX_NAME_BYTES) return;
    const name = decodeUtf8(nameBytes);
    // Clients split the event at spaces, so such a name could forge the address for the other clients of its machine.
    if (!/^\S+$/.test(name)) return;
    const candidates = master && [master, ...this.#serving()];
    this.#questions.set(client, { name, candidates, listedAt: this.server.environment.clock.now() });
    const { host } = client.connection.remote;
    const others = this.#names.get(host)?.filter((other) => other !== name) ?? [];
    this.#names.delete(host);
    this.#names.set(host, [...others, name].slice(-MAX_NAMES));
    if (this.#names.size > LIMITS.connections) this.#names.delete(this.#names.keys().next().value!);
  }

  /** Takes note of a new subscription, if it covers the event. */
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

  /** Sends the events that are due. */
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
    // The sentinels of one zone all give the same answer. But the client may have asked in another zone.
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
