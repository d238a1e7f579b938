/**
 * Relays published messages to the Redis ports of the other members, at most once and in order.
 *
 * Each member has a queue. Only one batch from a queue is in flight at a time, so batches arrive in order, and grow
 * with the load. The member replies with the number of its clients that received each message. The network may
 * duplicate a batch, or deliver it after this node has timed out. So batches have increasing serial numbers, and a
 * member ignores a batch unless its number is the highest so far. Batches are never resent.
 *
 * Publishers do not wait for an unresponsive member ({@link PeerView.answers}). The member is still sent its batches,
 * but messages that do not fit into its queue are dropped.
 *
 * Most members of a large cluster may have no subscribers at all. Such a member says so in its reply, which permits the
 * sender to skip it. Before the member confirms a subscription, it revokes that permission by sending `subscribed` (an
 * "introduction") to all members that may be skipping it. That alone is not enough: a sender that is slow or
 * partitioned away would keep skipping, and the subscriber cannot wait forever. So the permission is a lease. The
 * sender counts {@link PUBLISH_SKIP_MS} from its request, and the member from its reply, which is later. If an
 * introduction is not acknowledged, the subscriber waits for the lease to expire. A port that has just started assumes
 * that it granted every member a lease just before it started.
 *
 * After the lease expires, the next message is sent to the member again, and the reply renews the lease. Publishers do
 * not wait for this reply, so a slow member without subscribers does not delay them.
 *
 * A member without a Redis port says so in its first reply, and is sent nothing more until it sends something itself.
 */

import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import type { NodeContext } from "../../../actors/messages/directory.ts";
import {
  MAX_PUBLICATIONS,
  type Publication,
  type PublishedBatch,
  type SubscriptionQuery,
  type SubscriptionReport,
} from "../../../actors/messages/redis_port_protocol.ts";
import type { PeerView } from "../../../actors/calls/peer_view.ts";
import { publish } from "../../../actors/messages/subscribers.ts";
import { PUBLISH_SKIP_MS, PUBLISH_TIMEOUT_MS } from "../../../actors/calls/timeouts.ts";
import { ReplyError } from "../datatypes/reply.ts";
import { Queue } from "../../../actors/runtime/queue.ts";
import { AskError } from "../../../actors/runtime/messages.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { type MessagePool, SHARED_OVERHEAD_BYTES, SharedBytes, unpinned } from "../protocol/shared_bytes.ts";

/** No more messages are added to a batch once it has reached this size. */
const BATCH_BYTES = 1024 * 1024;
/** A port drops incoming batches while at least this many bytes of messages are waiting to be delivered. */
const MAX_UNDELIVERED_BYTES = 16 * BATCH_BYTES;
/**
 * The number of senders for which a port remembers the last batch, to detect duplicates. Beyond it, the least recent
 * sender is forgotten. Each restart of a member's port counts as a new sender.
 */
const MAX_SENDERS = 4 * LIMITS.members;
/** After this time, a member's permission to skip this node has expired even if that member's clock runs slow. */
const SKIP_EXPIRY_MS = 1.1 * PUBLISH_SKIP_MS;

type RelayContext = Pick<NodeContext, "ref" | "environment" | "crash" | "announce">;
type Peers = Pick<PeerView, "answers" | "hedgeMs" | "leaderPriorityOf">;

/** A message in the queue of a member. */
interface Waiting {
  readonly message: Publication;
  readonly payload: SharedBytes;
  /** Tells the publisher how many clients of the member got the message. Only the first call counts. */
  readonly settle: (receivers: number) => void;
}

export class MessageRelay {
  readonly #links = new Map<NodeId, Link>();
  /** The last batch from each sender, with the reply to it. The least recently active sender comes first. */
  readonly #received = new Map<number, { readonly serial: number; readonly receivers: Promise<number[]> }>();
  /** The total size of the received messages that are still waiting for a time slice to be delivered. */
  #undeliveredBytes = 0;
  /** How many commands are about to add subscriptions. */
  #subscribingCount = 0;

  /**
   * @param others returns the other members of the cluster
   * @param startedAt when this port was opened, on the monotonic clock
   */
  constructor(
    readonly context: RelayContext,
    readonly peers: Peers,
    readonly others: () => readonly NodeId[],
    readonly pool: MessagePool,
    readonly hasSubscribers: () => boolean,
    readonly startedAt: number,
  ) {}

  /**
   * Send a message to the members that may have subscribers. Each result is the number of receivers at one member.
   * @throws {ReplyError} if the queue of a responsive member is full. In that case nothing is sent.
   */
  send(message: Publication): Promise<number>[] {
    const links = this.#ports().filter((link) => !link.isSkipped);
    if (links.some((link) => link.isFull && link.answers)) {
      throw new ReplyError("TRYAGAIN too many published messages are queued for delivery to another node");
    }
    const payload = new SharedBytes(this.pool, message.payload);
    const kept = { ...message, channel: unpinned(message.channel), payload: payload.bytes };
    return links.map((link) => link.send(kept, payload));
  }

  /** Calls `add`, which adds and confirms subscriptions, once no member can be skipping this node when it publishes. */
  async subscribe(add: () => Promise<void> | undefined): Promise<void> {
    this.#subscribingCount++;
    try {
      await Promise.all(this.#ports().map((link) => link.endSkipping()));
      await add();
    } finally {
      this.#subscribingCount--;
    }
  }

  /**
   * Permits the sender of a batch to skip this node, if this node has no subscribers. A sender outside the ring is
   * never permitted, because it would not be told about a new subscriber.
   */
  allowSkipping(node: NodeId): boolean {
    if (this.#subscribingCount > 0 || this.hasSubscribers() || !this.others().includes(node)) return false;
    this.#link(node).onAllowedSkipping();
    return true;
  }

  onSubscribed(node: NodeId): void {
    this.#links.get(node)?.onSubscribed();
  }

  /** Returns the reports of all other members that answer in time. */
  async scanTopics(query: SubscriptionQuery): Promise<SubscriptionReport[]> {
    const reports = await Promise.all(this.#ports().map((link) => link.scanTopics(query)));
    return reports.filter((report) => report !== null);
  }

  /** Pass each message of a batch to `deliver`, unless the batch is old. Returns the results of `deliver`. */
  receive(
    { sender, serial, messages }: PublishedBatch,
    from: NodeId | undefined,
    deliver: (message: Publication) => number | Promise<number>,
  ): number[] | Promise<number[]> {
    if (from !== undefined) this.#links.get(from)?.onHeard();
    const last = this.#received.get(sender);
    // Give a duplicate the same reply as the original, because its reply may reach the sender first.
    if (last !== undefined && serial <= last.serial) return serial === last.serial ? last.receivers : [];
    // Drop the batch if too many bytes are waiting for delivery. Batches can pile up, because a sender whose
    // batch times out goes on to send the next one.
    if (this.#undeliveredBytes >= MAX_UNDELIVERED_BYTES) return [];
    const counts = messages.map(deliver);
    const sizeBytes = messages.reduce(
      (sum, message, at) => sum + (counts[at] instanceof Promise ? sizeOf(message) : 0),
      0,
    );
    this.#undeliveredBytes += sizeBytes;
    const receivers = Promise.all(counts).finally(() => this.#undeliveredBytes -= sizeBytes);
    this.#received.delete(sender);
    this.#received.set(sender, { serial, receivers });
    if (this.#received.size > MAX_SENDERS) this.#received.delete(this.#received.keys().next().value!);
    return receivers;
  }

  /**
   * Forgets former members. If this node has subscribers, sends `subscribed` to each member that may still be skipping
   * it.
   */
  sweep(): void {
    if (this.#links.size === 0) return;
    const members = new Set(this.others());
    for (const [node, link] of this.#links) {
      if (!members.has(node)) this.#links.delete(node);
      else if (link.hasPort && this.hasSubscribers()) void link.introduce();
    }
  }

  /** Returns the links to the members that may have a Redis port. */
  #ports(): Link[] {
    return this.others().map((node) => this.#link(node)).filter((link) => link.hasPort);
  }

  #link(node: NodeId): Link {
    let link = this.#links.get(node);
    if (link === undefined) {
      link = new Link(this.context, this.peers, node, this.pool, this.startedAt);
      this.#links.set(node, link);
    }
    return link;
  }
}

/** A member's permission to skip this node when it publishes, granted because this node had no subscribers. */
interface SkipPermission {
  /** When the permission was granted, on the monotonic clock. */
  readonly givenAt: number;
  /** The `subscribed` request that is in flight to revoke the permission; null if there is none. */
  introducing: Promise<void> | null;
}

/**
 * The link to one member: its queue of messages, and whether either side may skip the other for lack of subscribers.
 */
class Link {
  /** False if the member has answered that it has no Redis port. */
  hasPort = true;
  /** The member's permission to skip this node. Null once the member has acknowledged that it is revoked. */
  #permission: SkipPermission | null;
  /**
   * Until when this node may skip the member, which has no subscribers. The time is kept after it has passed. Null if
   * the member may have subscribers.
   */
  #skipUntil: number | null = null;
  /** How many `subscribed` requests this node has received from the member. */
  #subscribedCount = 0;
  readonly #port;
  readonly #sender: number;
  #serial = 0;
  readonly #queue = new Queue<Waiting>(Infinity);
  #queuedBytes = 0;
  /** The queued messages whose publishers are still waiting for the number of receivers. */
  readonly #awaited = new Set<Waiting>();
  /** Resolves when the batch in flight is answered or times out. Null if no batch is in flight. */
  #sending: Promise<void> | null = null;
  /** How many batches and `subscribed` requests this node has received from the member. */
  #heardCount = 0;

  constructor(
    readonly context: RelayContext,
    readonly peers: Peers,
    readonly node: NodeId,
    readonly pool: MessagePool,
    startedAt: number,
  ) {
    this.#permission = { givenAt: startedAt, introducing: null };
    const { random } = context.environment;
    this.#port = context.ref({ node, actor: "redis_port" });
    this.#sender = random.integer(2 ** 21) * 2 ** 32 + random.integer(2 ** 32);
  }

  get answers(): boolean {
    return this.peers.answers(this.node);
  }

  get isSkipped(): boolean {
    return this.#skipUntil !== null && this.context.environment.clock.now() < this.#skipUntil;
  }

  /** Whether the queue is full. The limit is lower for an unresponsive member, whose messages stay in memory longer. */
  get isFull(): boolean {
    if (this.#queuedBytes >= BATCH_BYTES && this.pool.isFull) return true;
    return this.#queuedBytes >= this.pool.minBytes && !this.answers;
  }

  send(message: Publication, payload: SharedBytes): Promise<number> {
    if (this.isFull) return Promise.resolve(0);
    return new Promise((settle) => {
      const waiting = { message, payload, settle };
      payload.retain();
      this.#queue.force(waiting);
      this.#queuedBytes += sizeOf(message);
      if (this.#isAwaited && this.#skipUntil === null) this.#awaited.add(waiting);
      else settle(0);
      this.#flush();
    });
  }

  /**
   * Revokes the member's permission to skip this node. Resolves when the member acknowledges the revocation, or when
   * the permission expires.
   */
  async endSkipping(): Promise<void> {
    const introducing = this.introduce();
    if (this.answers) await introducing;
    if (this.#permission === null || !this.hasPort) return;
    const { clock } = this.context.environment;
    const leftMs = this.#permission.givenAt + SKIP_EXPIRY_MS - clock.now();
    if (leftMs > 0) await sleep(clock, leftMs);
  }

  /** Tells the member that this node has a subscriber, unless the member already knows. */
  introduce(): Promise<void> | undefined {
    const permission = this.#permission;
    if (permission === null) return;
    const ask = () => this.#port.ask("subscribed", {}, { timeoutMs: LIMITS.peerSilentMs });
    permission.introducing ??= this.#answerOf(ask()).then((answer) => {
      permission.introducing = null;
      if (answer !== null && this.#permission === permission) this.#permission = null;
    }, this.context.crash);
    return permission.introducing;
  }

  onAllowedSkipping(): void {
    this.#permission = { givenAt: this.context.environment.clock.now(), introducing: null };
  }

  onSubscribed(): void {
    this.onHeard();
    this.#subscribedCount++;
    this.#skipUntil = null;
  }

  async scanTopics(query: SubscriptionQuery): Promise<SubscriptionReport | null> {
    if (!this.#isAwaited) return null;
    // Like a publisher, a script does not wait for a member that has reported no subscribers.
    if (query.countsReceivers && this.#skipUntil !== null) return null;
    return await this.#answerOf(this.#port.ask("subscriptions", query, { timeoutMs: LIMITS.peerSilentMs }));
  }

  onHeard(): void {
    this.#heardCount++;
    this.hasPort = true;
  }

  /** Sends the next batch, unless one is already in flight. */
  #flush(): void {
    this.#sending ??= this.#sendBatch().then(() => {
      this.#sending = null;
      if (this.#queue.length > 0) this.#flush();
    }, this.context.crash);
  }

  /**
   * Whether to wait for the member's replies. Nobody waits for an unresponsive member, or for a stopping one, which
   * disconnects its subscribers and may exit before it replies.
   */
  get #isAwaited(): boolean {
    return this.answers && this.peers.leaderPriorityOf(this.node).demotionReason !== "stopping";
  }

  async #sendBatch(): Promise<void> {
    const batch: Waiting[] = [];
    const leftBytes = Math.max(0, this.#queuedBytes - BATCH_BYTES);
    while (this.#queuedBytes > leftBytes && batch.length < MAX_PUBLICATIONS) {
      batch.push(this.#queue.take()!);
      this.#queuedBytes -= sizeOf(batch.at(-1)!.message);
    }
    const body = {
      sender: this.#sender,
      serial: ++this.#serial,
      messages: batch.map(({ message }) => message),
    };
    const [sentAt, subscribedCount] = [this.context.environment.clock.now(), this.#subscribedCount];
    // Nodes drop expired requests, so use a long timeout: a member that was paused can then still deliver the batch.
    const answer = await this.#answerOf(
      this.#port.ask("published", body, { timeoutMs: LIMITS.peerSilentMs }),
    );
    // Ignore `maySkip` if a `subscribed` request arrived meanwhile: it may have overtaken the reply that it revokes.
    if (answer !== null && subscribedCount === this.#subscribedCount) {
      this.#skipUntil = answer.maySkip ? sentAt + PUBLISH_SKIP_MS : null;
    }
    for (const [at, waiting] of batch.entries()) {
      waiting.settle(answer?.receivers[at] ?? 0);
      waiting.payload.release();
      this.#awaited.delete(waiting);
    }
  }

  /**
   * Returns the member's reply, or null if the request fails or the reply is late. In that case it also
   * unblocks all waiting publishers, unless the request failed because the member has no Redis port.
   */
  async #answerOf<T>(asked: Promise<T>): Promise<T | null> {
    const heardCount = this.#heardCount;
    const { promise, resolve, reject } = Promise.withResolvers<T | AskError | null>();
    const { context, context: { environment: { clock } }, node } = this;
    let timer = clock.after(this.peers.hedgeMs(node), () => {
      publish(context, "peerLate", { node });
      timer = clock.after(PUBLISH_TIMEOUT_MS, () => resolve(null));
    });
    asked.then(resolve, (error) => error instanceof AskError ? resolve(error) : reject(error));
    const answer = await promise;
    timer.cancel();
    if (answer !== null && !(answer instanceof AskError)) return answer;
    const isPortless = answer instanceof AskError && answer.code === "dead";
    // Record that the member has no Redis port, unless it has sent something meanwhile and so has opened one since.
    if (isPortless && heardCount === this.#heardCount) this.hasPort = false;
    if (!isPortless) {
      for (const { settle } of this.#awaited) settle(0);
      this.#awaited.clear();
    }
    return null;
  }
}

function sizeOf({ channel, payload }: Publication): number {
  return channel.length + payload.length + SHARED_OVERHEAD_BYTES;
}
