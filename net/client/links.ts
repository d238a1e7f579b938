/**
 * The connections of a client. It connects to a few members, which it chooses at random, so that many clients spread
 * over all nodes. A client that knows its zone prefers members there. It also connects to the owners of the keys that
 * it uses (Dynamo, section 6.4), except those in other zones. Connecting to only one owner of each key would not be
 * enough: another owner may be faster, and a busy client would leave part of the cluster unused.
 *
 * Several nodes are tried at the same time ("happy eyeballs", RFC 8305). Each has a short head start before the next
 * one is tried. So a node that hangs delays the client only by that time.
 */

import { NetworkError } from "../../storage/env/environment.ts";
import { Channel, describeEnd } from "../wire/channel.ts";
import { connectTo, HandshakeRefused } from "../wire/greet.ts";
import type { Router } from "./router.ts";
import type { ClientSettings } from "./client_settings.ts";
import type { ClientFailure } from "./errors.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import { isUndecided, permanentFailure, type Rejection } from "./home.ts";
import { BEAT_MS, FITNESS, Link } from "./link.ts";
import type { Frame } from "../wire/frames/frame.ts";
import { ABOUT } from "../wire/messages/handshake_messages.ts";
import type { About, MemberLocation } from "../../actors/dynamo/gossip/node_info.ts";
import { readMessage } from "../wire/messages/message.ts";
import { backoffMs } from "../../storage/util/backoff.ts";

/** The maximum number of connections of a client, not counting those that it opens to reach a key's owners. */
const MAX_LINKS = 3;
/** A client with this many connections opens no additional connection to reach the owner of a key. */
const MAX_LINKS_WITH_OWNERS = 32;
/** How long the client waits for a node to answer before it also tries to connect to the next node. */
const HEAD_START_MS = 100;
/**
 * How long a new client waits for a configured address that is not in the cluster's member list, to check whether it
 * belongs to a different cluster.
 */
const UNLISTED_MS = 1_000;
/** The pause between attempts to connect while a call waits for a node. Each failure doubles the pause. */
const NEEDED_BACKOFF = { minMs: BEAT_MS, maxMs: 500 };
/** The pause between attempts to connect to more nodes, while no call waits for a node. */
const SPARE_BACKOFF = { minMs: BEAT_MS, maxMs: 5_000 };

export class Links {
  /** Open connections, no two to the same node. */
  readonly open: Link[] = [];
  /** The client closes this connection as soon as it is connected to enough other nodes. */
  #temporary: Link | null = null;
  /** The addresses of the cluster's members, as a node last reported them. */
  #members: readonly string[] = [];
  /** The addresses of the members in the client's zone, if the client has one. */
  #near: ReadonlySet<string> = new Set();
  /** Maps each address that is being tried to its connection; null until the connection is open. */
  readonly #trying = new Map<string, Channel | null>();
  /** Other addresses of nodes to which the client is already connected. The client does not try these addresses. */
  readonly #aliases = new Set<string>();
  /**
   * The owners of the most recent key for which the client was not connected to all nearby owners. The next search for
   * nodes connects to the nearby ones.
   */
  #missedOwners: readonly string[] = [];
  /** For each address whose node was unusable at the last connection attempt, the reason why. */
  readonly #rejections = new Map<string, Rejection>();
  /** Whether the client is looking for more nodes. */
  isSearching = false;
  #searchedAt = -Infinity;
  /** How many times in a row the client has looked for more nodes, and connected to none. */
  #fruitless = 0;
  /** A random number that varies the pause between searches, so that not all clients search at the same moment. */
  #chance = 1;
  /** Why the client's last attempt to connect reached no node; null if it reached one. */
  #whyNone: string | null = null;
  isClosed = false;

  constructor(readonly given: readonly string[], readonly settings: ClientSettings, readonly calls: Router) {}

  /** The failure of a call while the client has no connection to any node. */
  get whyNone(): ClientFailure {
    return this.permanentFailure ??
      definiteFailure("connect", this.#whyNone ?? `${this.given.join(", ")} cannot be reached`);
  }

  /** The permanent failure that all calls get if the client's cluster is gone or rejects its credentials; else null. */
  get permanentFailure(): ClientFailure | null {
    if (this.open.some(({ about }) => about.clusterId === this.settings.home.clusterId)) return null;
    return permanentFailure(this.given, this.#rejections.values());
  }

  /** Connect to a node; with `mustServe`, to one that serves keys. Resolves to null, or to the failure. */
  async connect(mustServe = false): Promise<ClientFailure | null> {
    const isUnserved = () => this.open.every(({ about }) => about.refusing !== null || about.isStarting);
    const isClusterGiven = this.settings.home.clusterId !== null;
    const attempts = await this.#tryAll(this.given, isUnserved);
    if (this.open.length === 0) {
      const reasons = await Promise.any(attempts).then(() => null, describeFailures);
      if (reasons !== null) return this.permanentFailure ?? definiteFailure("connect", reasons);
    }
    const mixed = isClusterGiven ? null : await this.#checkGiven(attempts);
    if (mixed !== null) return mixed;
    if (mustServe && isUnserved()) {
      const reasons = this.open.map(({ address, about }) =>
        `${address}: ${about.refusing ?? "it is starting"}`
      );
      return definiteFailure("connect", ["no node is ready to serve requests yet", ...reasons].join("; "));
    }
    // Look for a node in the client's zone now, so that even the first call goes to a node there.
    const isAway = () => this.open.every(({ node }) => this.isFar(node.address));
    const isWanted = (address: string) => this.#near.has(address) && isAway();
    if (isAway()) await this.#tryAll(this.#candidates().slice(0, MAX_LINKS), isWanted);
    return null;
  }

  /**
   * Returns a failure if the given addresses lead to different clusters, because the client cannot know which one is
   * meant. Only addresses that the connected nodes do not list as members are checked. `begun` holds the connection
   * attempts that were already started, for the first addresses in the list.
   */
  async #checkGiven(begun: readonly Promise<void>[]): Promise<ClientFailure | null> {
    const listed = this.open.flatMap((
      { address, about },
    ) => [address, ...about.members.map((member) => member.address)]);
    const attempts = this.given.flatMap((address, index) =>
      listed.includes(address) ? [] : begun[index] ?? this.#try(address)
    );
    if (attempts.length > 0) await this.#awaitAtMost(UNLISTED_MS, Promise.allSettled(attempts));
    const other = this.given.find((address) => this.#rejections.get(address)?.code === "wrong-cluster");
    if (other === undefined) return null;
    const own = this.open.find(({ about }) => !isUndecided(about))?.address ?? "the other addresses";
    return definiteFailure(
      "wrong-cluster",
      `${own} and ${other} belong to different clusters; give only addresses of one cluster`,
    );
  }

  /** Whether a node is outside the client's zone. Always false if no member is in the client's zone. */
  isFar(address: string): boolean {
    return this.#near.size > 0 && !this.#near.has(address);
  }

  /** Makes the next search for nodes connect to these owners of a key, if they are nearby. */
  onOwnersMissed(owners: readonly string[]): void {
    this.#missedOwners = owners;
  }

  /** Connect to more nodes if too few are connected, with backoff. `isNeeded` is true if calls wait for a node. */
  search(isNeeded: boolean): void {
    if (this.isSearching || this.isClosed) return;
    const isOwnerWanted = this.#missedOwners.some((address) => this.#isWantedOwner(address));
    if (!isOwnerWanted && !this.#isShort("all") && !this.#isShort("near")) return;
    const pauseMs = backoffMs(isNeeded ? NEEDED_BACKOFF : SPARE_BACKOFF, this.#fruitless, this.#chance);
    if (this.settings.environment.clock.now() < this.#searchedAt + pauseMs) return;
    this.isSearching = true;
    const before = this.#live.length;
    const isWanted = (address: string) =>
      this.#isShort("all") || (this.#near.has(address) && this.#isShort("near")) ||
      this.#isWantedOwner(address);
    void this.#tryAll(this.#candidates(), isWanted).then((attempts) => {
      // Some connection attempts may still be running. Report that no node was found only after all have failed.
      if (attempts.length > 0) void Promise.any(attempts).catch((error) => this.#onNoneFound(error));
      this.isSearching = false;
      this.#missedOwners = [];
      this.#fruitless = this.#live.length > before ? 0 : Math.min(16, this.#fruitless + 1);
      this.#searchedAt = this.settings.environment.clock.now();
      this.#chance = this.settings.environment.random.next();
      this.calls.onChange();
    });
  }

  #onNoneFound(error: unknown): void {
    if (this.open.length > 0) return;
    this.#whyNone = describeFailures(error);
    this.calls.onNoneFound(this.whyNone);
  }

  retire(link: Link): void {
    link.retire();
    this.closeRetired();
  }

  /** Close the connections that the client no longer uses for new calls, if all their calls are answered. */
  closeRetired(): void {
    for (const { isRetired, inFlight, channel } of this.open) {
      if (isRetired && inFlight === 0) channel.close("the connection is no longer needed");
    }
  }

  close(): void {
    this.isClosed = true;
    for (const channel of this.#trying.values()) channel?.close(CLOSED);
    for (const { channel } of this.open) channel.close(CLOSED);
  }

  /** Whether the client has too few working connections. With `near`, only members in the client's zone count. */
  #isShort(of: "all" | "near"): boolean {
    const fit = this.open.filter((link) =>
      !link.isRetired && link !== this.#temporary && this.calls.fitnessOf(link) < FITNESS.silent &&
      (of === "all" || this.#near.has(link.node.address))
    );
    return fit.length < Math.min(MAX_LINKS, of === "all" ? this.#known.length : this.#near.size);
  }

  /** Whether to open an additional connection to this node, because it owns a recently used key. */
  #isWantedOwner(address: string): boolean {
    if (!this.#missedOwners.includes(address) || this.isFar(address)) return false;
    if (this.#members.length <= MAX_LINKS || this.#isConnected(address) || this.#isShort("all")) return false;
    return this.open.length + this.#trying.size < MAX_LINKS_WITH_OWNERS;
  }

  #isConnected(address: string): boolean {
    return this.#live.some((link) => link.address === address || link.node.address === address);
  }

  /**
   * The open connections, except those that did not answer a ping after being idle, which the client tries to replace.
   */
  get #live(): Link[] {
    return this.open.filter((link) => !link.isUnconfirmed || this.calls.fitnessOf(link) < FITNESS.silent);
  }

  /** The addresses of the members or, while they are unknown, the addresses with which the client was created. */
  get #known(): readonly string[] {
    return this.#members.length > 0 ? this.#members : this.given;
  }

  /**
   * Returns the addresses to try: first the members in the client's zone, then the others, each group in random order.
   * Last come the addresses with which the client was created: perhaps a member can be reached only at one of them.
   */
  #candidates(): string[] {
    const known = [...this.#known];
    for (let left = known.length; left > 1; left--) { // Fisher-Yates shuffle
      const at = this.settings.environment.random.integer(left);
      [known[at], known[left - 1]] = [known[left - 1]!, known[at]!];
    }
    known.sort((a, b) => Number(this.isFar(a)) - Number(this.isFar(b)));
    return [...new Set([...known, ...this.given])].filter((address) =>
      !this.#isConnected(address) && !this.#trying.has(address) && !this.#aliases.has(address)
    );
  }

  /** Try to connect to each address that `isWanted` accepts, in order. The returned attempts may still be running. */
  async #tryAll(
    addresses: readonly string[],
    isWanted: (address: string) => boolean,
  ): Promise<Promise<void>[]> {
    const attempts: Promise<void>[] = [];
    for (const address of addresses) {
      if (this.isClosed || !isWanted(address)) continue;
      const attempt = this.#try(address);
      attempts.push(attempt);
      await this.#awaitAtMost(HEAD_START_MS, attempt.catch(describeEnd));
    }
    return attempts;
  }

  #awaitAtMost(limitMs: number, task: Promise<unknown>): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.settings.environment.clock.after(limitMs, resolve);
      void task.then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  async #try(address: string): Promise<void> {
    const { clock, network } = this.settings.environment;
    const isAdditional = this.#isWantedOwner(address);
    this.#trying.set(address, null);
    let link: Link | null = null;
    try {
      const channel = new Channel(await connectTo(network, address), clock);
      this.#trying.set(address, channel);
      if (this.isClosed) channel.close(CLOSED);
      link = await Link.over(channel, address, this.settings.protocolVersion, clock);
      this.#adopt(link, isAdditional);
    } catch (error) {
      const reason = describeEnd(error);
      if (link === null) this.#noteRejection(address, this.#loginRejection(address, error));
      throw reason.includes(address) ? error : new NetworkError("failed", `${address}: ${reason}`);
    } finally {
      this.#trying.delete(address);
    }
  }

  /** Returns the rejection if a handshake has failed because of the client's credentials; otherwise null. */
  #loginRejection(address: string, error: unknown): Rejection | null {
    const code = "unauthenticated";
    const message = `${address}: ${describeEnd(error)}`;
    // The rejection applies to all addresses: the node has proved that it is a member, and all members have the same
    // users.
    if (error instanceof HandshakeRefused && error.refusal === "unauthenticated") {
      return { code, message, addresses: this.given };
    }
    const isUntrusted = error instanceof NetworkError && error.code === "untrusted";
    return isUntrusted ? { code, message, addresses: [address] } : null;
  }

  /** Whether the client knows more than one node, so that it can fail over. */
  get knowsOthers(): boolean {
    return this.#known.length > 1;
  }

  /** Starts using a new connection. Unless `isAdditional` is set, retires the worst one if `MAX_LINKS` is exceeded. */
  #adopt(link: Link, isAdditional: boolean): void {
    const { address, node, channel } = link;
    const { random } = this.settings.environment;
    // Check the cluster id before the node id, because a node restored from a backup has the same id as the original.
    let problem = this.isClosed ? CLOSED : this.#learn(link, link.about);
    const older = this.open.findLast((other) => other.node.nodeId === node.nodeId);
    if (problem === null && older?.isUnconfirmed) {
      older.retire();
      older.channel.close("no response after being idle");
    } else if (problem === null && older) {
      if (address !== older.address) this.#aliases.add(address);
      problem = `${address} is connected already`;
    }
    if (problem !== null) {
      channel.close(problem);
      throw new NetworkError("failed", problem);
    }
    // Many clients may be configured with the same first address. To spread clients over the cluster, mark the first
    // connection as temporary at random, so that a connection to another node replaces it.
    const equals = this.#near.has(node.address) ? this.#near.size : this.#known.length;
    if (this.open.length === 0 && random.next() * equals >= MAX_LINKS) this.#temporary = link;
    this.open.push(link);
    this.#whyNone = null;
    void channel.run((frame) => this.#onFrame(link, frame)).then(() => this.#onClosed(link));
    const used = this.open.filter(({ isRetired }) => !isRetired);
    if (used.length > MAX_LINKS && !isAdditional) {
      this.retire(used.sort((a, b) => this.#rankOf(a) - this.#rankOf(b)).at(-1)!);
    }
    this.calls.onChange();
  }

  /** Rank a connection: higher is worse. If the client has too many connections, it closes the worst one. */
  #rankOf(link: Link): number {
    const fitness = this.calls.fitnessOf(link);
    // Ignore speed: if a slow node were dropped, the search for a third node, or for one in the client's zone, would
    // just connect to it again.
    const rank = fitness > FITNESS.slow ? fitness : Number(this.isFar(link.node.address));
    return rank + (link === this.#temporary ? 0.5 : 0);
  }

  /** Store what a node reports about its cluster. Returns why the client cannot use the node; null if it can. */
  #learn({ address, node }: Link, about: About): string | null {
    const rejection = this.settings.home.meet(address, node.nodeId, about);
    this.#noteRejection(address, rejection);
    if (rejection !== null) return rejection.message;
    if (about.refusing === null || (this.#members.length === 0 && !isUndecided(about))) {
      this.#learnMembers(about.members);
    }
    return null;
  }

  #noteRejection(address: string, rejection: Rejection | null): void {
    if (rejection === null) this.#rejections.delete(address);
    else this.#rejections.set(address, rejection);
  }

  #learnMembers(members: readonly MemberLocation[]): void {
    if (this.settings.discover) {
      const before = this.#members.join();
      this.#members = members.map(({ address }) => address);
      if (this.#members.length > MAX_LINKS && this.#members.join() !== before) this.calls.onMembers();
    }
    const { zone: own } = this.settings;
    if (own === undefined) return;
    const near = members.filter(({ zone }) => zone === own).map(({ address }) => address);
    this.#near = new Set(near.filter((address) => this.#known.includes(address)));
  }

  #onFrame(link: Link, frame: Frame): void {
    if (frame.message !== ABOUT.number) return this.calls.onAnswer(link, frame);
    const wasHome = link.about.clusterId === this.settings.home.clusterId;
    const about = readMessage(ABOUT, frame);
    const problem = this.#learn(link, about);
    // If a connected node leaves for another cluster, keep the connection open, so that an operator can follow its
    // join.
    link.onAbout(about, problem !== null && (wasHome || link.hasMoved));
    if (problem !== null && !link.hasMoved) link.channel.close(problem);
    if (link.about.isStopping) this.retire(link);
    this.calls.onChange();
  }

  #onClosed(link: Link): void {
    this.open.splice(this.open.indexOf(link), 1);
    if (link === this.#temporary) this.#temporary = null;
    if (this.open.length === 0) this.#aliases.clear();
    this.#searchedAt = -Infinity;
    this.calls.onLost(link);
  }
}

const CLOSED = "the client is closed";

/** Returns the reasons of all failed connection attempts as one text. Rethrows `error` if it comes from a bug. */
function describeFailures(error: unknown): string {
  if (!(error instanceof AggregateError)) throw error;
  return error.errors.map(describeEnd).join("; ");
}
