/**
 * Carries published messages to the Redis ports of the other members: at most once, and in order.
 *
 * Each member has a queue. One batch from this queue is on its way at a time, so the batches arrive in order, and they
 * grow with the load. The member answers how many of its clients got each message. The network may duplicate a batch,
 * or deliver it after this node has given up waiting. So the batches have rising numbers, and a member ignores a batch
 * unless its number is the highest so far. No batch is sent again.
 *
 * Publishers do not wait for a member that does not answer ({@link PeerView.answers}). The member still gets its
 * batches. Messages that do not fit its queue are dropped.
 *
 * Most members of a large cluster may have no subscriber at all. Such a member says so in its answer, and the sender
 * then skips it. Before the member confirms a subscription, it introduces itself with `subscribed` to all members that
 * may be skipping it. That alone is not enough: a sender that is slow or cut off would go on skipping, and the
 * subscriber cannot wait for ever. So the permission to skip expires. The sender counts {@link PUBLISH_SKIP_MS} from
 * its question, and the member from its answer, which is later. If an introduction gets no answer, the subscriber waits
 * for the expiry. A port that has just started assumes that it gave everybody the permission before its start.
 *
 * After the expiry, the next message goes to the member again, and its answer renews the permission. Publishers do not
 * wait for this answer, so a slow member without subscribers does not slow them.
 *
 * A member without a Redis port says so in its first answer, and gets nothing more until it sends something itself.
 */

import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";
import {
  MAX_PUBLICATIONS,
  type Publication,
  type PublishedBatch,
  type SubscriptionQuery,
  type SubscriptionReport,
} from "../../actors/messages/redis_port_protocol.ts";
import type { PeerView } from "../../actors/calls/peer_view.ts";
import { publish } from "../../actors/messages/subscribers.ts";
import { PUBLISH_SKIP_MS, PUBLISH_TIMEOUT_MS } from "../../actors/calls/timeouts.ts";
import { ReplyError } from "./datatypes/reply.ts";
import { Queue } from "../../actors/runtime/queue.ts";
import { AskError } from "../../actors/runtime/messages.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { type MessagePool, SHARED_OVERHEAD_BYTES, SharedBytes, unpinned } from "./shared_bytes.ts";

/** A batch takes no further message when it has this size. */
const BATCH_BYTES = 1024 * 1024;
/** A port drops further batches while messages of this size wait for delivery. */
const MAX_UNDELIVERED_BYTES = 16 * BATCH_BYTES;
/** For how many senders a port remembers the last batch. Each restart of a member's port makes a new sender. */
const MAX_SENDERS = 4 * LIMITS.members;
/** After this time, a permission to skip has expired even at a member whose clock runs slower. */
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
  /** The last batch of each sender, with its answer. The sender that was silent longest comes first. */
  readonly #received = new Map<number, { readonly serial: number; readonly receivers: Promise<number[]> }>();
  /** The size of the received batches that still wait for slices. */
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
   * @throws {ReplyError} if the queue of a member that answers in time is full. Nothing is sent then.
   */
  send(message: Publication): Promise<number>[] {
    const links = this.#ports().filter((link) => !link.isSkipped);
    if (links.some((link) => link.isFull && link.answers)) {
      throw new ReplyError("TRYAGAIN too many published messages wait for another node");
    }
    const payload = new SharedBytes(this.pool, message.payload);
    const kept = { ...message, channel: unpinned(message.channel), payload: payload.bytes };
    return links.map((link) => link.send(kept, payload));
  }

  /** Calls `add`, which adds and confirms subscriptions, as soon as no member skips this node. */
  async subscribe(add: () => Promise<void> | undefined): Promise<void> {
    this.#subscribingCount++;
    try {
      await Promise.all(this.#ports().map((link) => link.endSkipping()));
      await add();
    } finally {
      this.#subscribingCount--;
    }
  }

  /** Decides whether the sender of a batch may skip this node. A node outside the ring would get no introduction. */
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
    // The answer to a duplicate may arrive first, so it must be the same.
    if (last !== undefined && serial <= last.serial) return serial === last.serial ? last.receivers : [];
    // A sender that has given up waiting sends its next batch, so the batches can pile up here.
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

  /** Forget former members, and introduce this port to those that have missed the introduction. */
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

/** A member's permission to skip this node. */
interface SkipPermission {
  /** On the monotonic clock. */
  readonly givenAt: number;
  /** The introduction that is on its way to withdraw the permission. */
  introducing: Promise<void> | null;
}

/** The queue of one member, and whether either side skips the other. */
class Link {
  /** False if the member has answered that it has no Redis port. */
  hasPort = true;
  /** Null if the member has answered an introduction since it last got a permission. */
  #permission: SkipPermission | null;
  /** Until when this node skips the member. It stays after the expiry. Null if the member may have subscribers. */
  #skipUntil: number | null = null;
  /** How many introductions the member has sent to this node. */
  #subscribedCount = 0;
  readonly #port;
  readonly #sender: number;
  #serial = 0;
  readonly #queue = new Queue<Waiting>(Infinity);
  #queuedBytes = 0;
  /** The messages in the queue whose publishers still wait. */
  readonly #awaited = new Set<Waiting>();
  /** Resolves when the batch that is on its way is answered or given up. Null if there is no such batch. */
  #sending: Promise<void> | null = null;
  /** How many batches and introductions the member has sent to this node. */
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

  /** A member that does not answer gets a short queue, because its messages keep their memory for long. */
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

  /** Resolves when the member has answered an introduction, or its permission to skip this node has expired. */
  async endSkipping(): Promise<void> {
    const introducing = this.introduce();
    if (this.answers) await introducing;
    if (this.#permission === null || !this.hasPort) return;
    const { clock } = this.context.environment;
    const leftMs = this.#permission.givenAt + SKIP_EXPIRY_MS - clock.now();
    if (leftMs > 0) await sleep(clock, leftMs);
  }

  /** Tells the member that this node has a subscriber, unless the member knows it. */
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
    return await this.#answerOf(this.#port.ask("subscriptions", query, { timeoutMs: LIMITS.peerSilentMs }));
  }

  onHeard(): void {
    this.#heardCount++;
    this.hasPort = true;
  }

  /** Send the next batch, unless a batch is on its way. */
  #flush(): void {
    this.#sending ??= this.#sendBatch().then(() => {
      this.#sending = null;
      if (this.#queue.length > 0) this.#flush();
    }, this.context.crash);
  }

  /** A stopping member sends its subscribers away, and may end before it has answered. */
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
    // A node drops a request whose time is over. The long timeout lets a member that has paused deliver the batch.
    const answer = await this.#answerOf(
      this.#port.ask("published", body, { timeoutMs: LIMITS.peerSilentMs }),
    );
    // An introduction may overtake the answer whose permission it withdraws.
    if (answer !== null && subscribedCount === this.#subscribedCount) {
      this.#skipUntil = answer.maySkip ? sentAt + PUBLISH_SKIP_MS : null;
    }
    for (const [at, waiting] of batch.entries()) {
      waiting.settle(answer?.receivers[at] ?? 0);
      waiting.payload.release();
      this.#awaited.delete(waiting);
    }
  }

  /** Returns the member's answer if it arrives in time. Otherwise returns null, and releases all publishers. */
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
    // If the member has sent something meanwhile, it has opened its port after this answer.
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
