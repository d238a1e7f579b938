/**
 * Maps slots to their masters in Redis Cluster mode. A partition is a range of slots, and its master is its leader. So
 * a Cluster client sends each command straight to the node that runs it (Dynamo, section 6.4).
 *
 * The problem: nobody elects the leaders. Each node derives the map from the ring and from gossip, so the maps differ
 * for a moment after each change. If nodes answered MOVED during that time, they would bounce a client back and forth.
 *
 * The naive attempt: never answer MOVED, because any node can serve any key. But most clients fetch a new map only
 * after MOVED or a lost connection, so a new or restarted node would stay idle.
 *
 * The idea: the Redis ports of all nodes compare digests of their maps. A map is stable when all have agreed on it for
 * a moment. A node answers MOVED only for a slot whose master is the same as in the last stable map, and serves all
 * other slots. A port whose map changes no longer agrees with the others, so it contacts them. Ports that agree send
 * nothing.
 *
 * Clients merge the key listings (SCAN, KEYS) of all masters, so each master lists only the keys of its own slots. If
 * slots moved between two of these listings, the client would miss keys. So a listing begins only under a stable map,
 * and fails if the map changes. It is also refused if its client may not know all masters
 * (`../commands/known_masters.ts`).
 *
 * A slow member stops leading partitions immediately, but loses its slots only if it stays slow, because each map
 * change makes listings fail and makes clients forget a master. Until then the member forwards commands to the leaders.
 */

import { ReplyError } from "../datatypes/reply.ts";
import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import { RECOVERY_MS } from "../../../actors/calls/timeouts.ts";
import { type LeaderPriority, rankLeaders } from "../../../actors/dynamo/gossip/leader_priority.ts";
import { preferenceList } from "../../../actors/dynamo/ring/ring.ts";
import { slotOf, SLOTS } from "../../../actors/dynamo/ring/slots.ts";
import type { Clock } from "../../../storage/env/environment.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { murmur3 } from "../../../storage/util/murmur3.ts";
import { type PortDirectory, type RedisPort, rendezvous } from "./port_directory.ts";
import type { RedisPortOptions } from "../options/port_options.ts";

/** How long all nodes must agree on a slot map before it counts as stable, which enables MOVED redirects. */
const STABLE_MS = 1_000;
/**
 * How long all nodes must agree on a slot map before key listings are allowed. This exceeds `STABLE_MS` so that a busy
 * client first learns about a new master through MOVED; otherwise its listing would miss that master's keys.
 */
const LISTABLE_MS = STABLE_MS + 1_000;
/**
 * How long a slow member keeps its slots. This includes `RECOVERY_MS`, because a member keeps reporting itself as slow
 * for that long after it has recovered.
 */
const BRIEFLY_SLOW_MS = RECOVERY_MS + 20_000;
/**
 * If the nodes' slot maps disagree for this long, slow members lose their slots immediately. This restores agreement
 * when a node has just started and does not know how long those members have been slow.
 */
const DISAGREEMENT_MS = 3_000;
/** How often to query the members whose Redis port is not known yet. */
const SEARCH_MS = 2_000;
/**
 * The error for a key listing while the slot map is unstable. It avoids the code TRYAGAIN, because clients would then
 * retry on this master only, instead of restarting on all masters.
 */
const UNSTABLE =
  "ERR slots have just moved to other masters, or the nodes disagree about them; start over on all masters";

/**
 * The partitions whose master is this node. Each change of the slot map creates a new set, so identity reveals changes.
 */
export type Share = ReadonlySet<number>;

/** For each partition, the Redis port to redirect clients to with MOVED; null if this node serves the partition. */
export type Redirects = readonly (RedisPort | null)[];

/** A master, and the version of the slot map since which it has had slots without interruption. */
interface Tenure {
  readonly master: RedisPort;
  readonly sinceVersion: number;
}

export class SlotMap {
  /** The master of each partition. Empty if this node knows no port that can serve. */
  masters: readonly RedisPort[] = [];
  digest = 0;
  /** Counts the changes of the map on this node. */
  version = 0;
  share: Share = new Set();
  redirects: Redirects = [];
  #tenures = new Map<NodeId, Tenure>();
  /** The masters of the last stable map. */
  #stable: readonly RedisPort[] = [];
  /** A serialization of all inputs from which `masters` was derived, to detect when it must be recomputed. */
  #inputs = "";
  /** The time since which all nodes have agreed on this slot map; null while they disagree. */
  #agreedAt: number | null = null;
  /** The time since which the nodes' slot maps have differed; null while they agree. */
  #disagreedAt: number | null = null;
  #searchedAt = -Infinity;
  /** For each slow member, when it loses its slots. */
  #demotions = new Map<NodeId, number>();

  constructor(
    readonly clock: Clock,
    readonly ports: PortDirectory,
    readonly options: Pick<RedisPortOptions, "node" | "ring" | "peers">,
  ) {}

  sweep(): void {
    this.update();
    const now = this.clock.now();
    if (this.#agreedAt === null) void this.ports.ask();
    else if (now - this.#searchedAt >= SEARCH_MS) {
      this.#searchedAt = now;
      void this.ports.ask(this.ports.unknown());
    }
    if (this.#isAgreedFor(STABLE_MS) && this.#stable !== this.masters) {
      this.#stable = this.masters;
      this.#deriveRedirects();
    }
  }

  /** Brings the map up to date with what this node knows. */
  update(): void {
    const { ring, node: self } = this.options;
    const serving = this.ports.living().filter(({ canServe }) => canServe);
    const { clusterId, epoch, members } = ring();
    this.#scheduleDemotions();
    const priorities = members.map(({ id }) => this.#priorityOf(id));
    const inputs = JSON.stringify([clusterId, epoch, priorities, serving.map(nameOf)]);
    if (inputs !== this.#inputs) this.#derive(serving);
    this.#inputs = inputs;
    const isAgreed = serving.length > 0 &&
      serving.every(({ node, mapDigest }) => node === self || mapDigest === this.digest);
    this.#agreedAt = isAgreed ? this.#agreedAt ?? this.clock.now() : null;
    this.#disagreedAt = isAgreed || serving.length === 0 ? null : this.#disagreedAt ?? this.clock.now();
  }

  /**
   * Returns the partitions that a new key listing on this node covers.
   *
   * @throws {ReplyError} unless all nodes have agreed on the map for `LISTABLE_MS`
   */
  async beginListing(): Promise<Share> {
    await this.ports.ask();
    this.update();
    if (!this.#isAgreedFor(LISTABLE_MS)) throw new ReplyError(UNSTABLE);
    return this.share;
  }

  /** @throws {ReplyError} if the slot map has changed since `beginListing` returned `share` */
  checkListing(share: Share): void {
    if (share !== this.share) throw new ReplyError(UNSTABLE);
  }

  /** Returns the other masters that have joined or returned since this version of the map. */
  mastersAddedAfter(version: number): Tenure[] {
    return [...this.#tenures.values()]
      .filter(({ master, sinceVersion }) => sinceVersion > version && master.node !== this.options.node);
  }

  #isAgreedFor(durationMs: number): boolean {
    return this.#agreedAt !== null && this.clock.now() - this.#agreedAt >= durationMs;
  }

  #scheduleDemotions(): void {
    const { ring, peers } = this.options;
    const now = this.clock.now();
    const isDisputed = now - (this.#disagreedAt ?? now) >= DISAGREEMENT_MS;
    const demotions = new Map<NodeId, number>();
    for (const { id } of ring().members) {
      const { demotionReason } = peers.leaderPriorityOf(id);
      if (demotionReason !== "slow" && demotionReason !== "slow-disk") continue;
      demotions.set(id, isDisputed ? now : this.#demotions.get(id) ?? now + BRIEFLY_SLOW_MS);
    }
    this.#demotions = demotions;
  }

  /** Returns a member's leader priority, but treats a member that has been slow only briefly as healthy. */
  #priorityOf(node: NodeId): LeaderPriority {
    const priority = this.options.peers.leaderPriorityOf(node);
    const isBrieflySlow = this.clock.now() < (this.#demotions.get(node) ?? -Infinity);
    return isBrieflySlow ? { ...priority, demotionReason: undefined } : priority;
  }

  #derive(serving: readonly RedisPort[]): void {
    const { node: self } = this.options;
    const ring = this.options.ring();
    const byNode = new Map(serving.map((port) => [port.node, port]));
    const masters = serving.length === 0 ? [] : ring.owners.map((_, partition) => {
      const leaders = rankLeaders(preferenceList(ring, partition), ({ id }) => this.#priorityOf(id));
      const leader = leaders.find(({ id }) => byNode.has(id));
      return leader ? byNode.get(leader.id)! : rendezvous(String(partition), serving);
    });
    // Make sure that there are two masters if possible. A client knows only the masters, so if the only one stopped,
    // the client would have no node to ask for a new map.
    if (masters.length > 1 && masters.every((master) => master === masters[0])) {
      const others = ring.members.filter(({ id }) => byNode.has(id) && id !== masters[0]!.node);
      const [second] = rankLeaders(others, ({ id }) => this.#priorityOf(id));
      if (second) masters[0] = byNode.get(second.id)!;
    }
    const digest = murmur3(encodeUtf8(masters.map(nameOf).join()));
    if (digest === this.digest) return;
    [this.masters, this.digest, this.#agreedAt] = [masters, digest, null];
    this.version++;
    this.#tenures = new Map(masters.map((master) => {
      const sinceVersion = this.#tenures.get(master.node)?.sinceVersion ?? this.version;
      return [master.node, { master, sinceVersion }];
    }));
    this.share = new Set(masters.keys().filter((partition) => masters[partition]!.node === self));
    this.#deriveRedirects();
  }

  #deriveRedirects(): void {
    this.redirects = this.masters.map((master, partition) =>
      master.node !== this.options.node && master.node === this.#stable[partition]?.node ? master : null
    );
  }
}

function nameOf({ node, host, port }: RedisPort): string {
  return `${node} ${host} ${port}`;
}

/**
 * Returns the MOVED error for a command's keys, or null if this node serves them. Keys in different slots may have
 * different masters, so they are never redirected.
 */
export function movedFor(redirects: Redirects, keys: readonly Uint8Array[]): ReplyError | null {
  if (keys.some(({ length }) => length > LIMITS.keyBytes)) return null;
  const slot = slotOf(keys[0]!);
  const master = redirects[Math.floor(slot * redirects.length / SLOTS)];
  if (!master || keys.some((key) => slotOf(key) !== slot)) return null;
  return new ReplyError(`MOVED ${slot} ${master.host}:${master.port}`);
}
