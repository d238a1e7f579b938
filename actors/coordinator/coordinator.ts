/**
 * The coordinator handles every client request that reaches this node, from the listener or from another
 * coordinator, until the sender has an answer.
 *
 * `get_operation.ts` and `put_operation.ts` define what a request does. `actors/dynamo/quorum/read_quorum.ts` and
 * `actors/dynamo/quorum/write_quorum.ts` define when it has succeeded. The actor here keeps the table of requests under
 * way, gives each request a number (its correlation id), passes messages between requests and replicas, and ends
 * requests whose deadline has passed. It never waits: answers arrive as messages, and each request is a state machine
 * (as in Dynamo, section 6.4).
 */

import { crc32c } from "../../storage/util/crc32c.ts";
import type { Handlers, Ref } from "../runtime/messages.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { NumberMap } from "../../storage/util/number_map.ts";
import { Recent } from "../../storage/util/recent.ts";
import type { ReadAnswer, WriteAnswer } from "../dynamo/quorum/answers.ts";
import { type NodeId, type RequestId, STORE_PREFIX } from "../dynamo/object/ids.ts";
import { effectiveQuorum, type Quorum, type Ring } from "../dynamo/ring/ring.ts";
import { type GcRounds, isStale } from "../dynamo/recovery/gc_rounds.ts";
import type { ConflictPolicy } from "../dynamo/object/conflicts.ts";
import type { Budget } from "../runtime/budget.ts";
import { DeliveryOperation } from "./delivery.ts";
import { LargeWrites } from "./large_writes.ts";
import { PeerTable } from "./peer_table.ts";
import { GetOperation } from "./get_operation.ts";
import { PutOperation, type PutOperationOptions } from "./put_operation.ts";
import type { Liveness } from "../dynamo/gossip/rumour.ts";
import {
  type CoordinatorProtocol,
  type GetOutcome,
  type GetRequest,
  NOT_FINAL,
  type OriginProtocol,
  type PutOutcome,
  type PutRequest,
} from "../messages/coordinator_protocol.ts";
import type { Failure, FailureCode } from "../dynamo/quorum/failure.ts";
import { type NodeActor, type NodeContext, storeOf } from "../messages/directory.ts";
import { LeaderRead, LeaderWrite, Probe } from "./leader_operations.ts";
import { majorityOf } from "../dynamo/atomic/reading.ts";
import { isTermKey } from "../dynamo/object/stored_key.ts";

export interface CoordinatorOptions {
  readonly node: NodeId;
  /** The default R and W, and whether quorums are sloppy by default. The ring defines N. */
  readonly quorum: { readonly r: number; readonly w: number; readonly sloppy: boolean };
  readonly conflicts: ConflictPolicy;
  /** The time that the members agree on, in milliseconds since the Unix epoch; null while it is unknown. */
  readonly wallMs: () => number | null;
  /** Called when the number of reachable members changes. `needed` is the smaller of the quorums R and W. */
  readonly onReach: (reached: number, needed: number) => void;
  /**
   * Tombstones are garbage-collected in numbered rounds. This node refuses objects that were read or created before the
   * round with the number `sealed`, because they could bring back a value whose tombstone is gone.
   */
  readonly gcRounds: Pick<GcRounds, "sealed">;
  /** The budget for background work, such as read repair. It gets smaller when client requests take too long. */
  readonly budget: Pick<Budget, "observe" | "trySpend">;
}

/** The time between two checks of the deadlines, while requests are under way. */
const SWEEP_MS = 50;
/** If the periodic check of request deadlines runs more than this late, the process was suspended or busy. */
const HELD_UP_MS = 200;

const STORED: WriteAnswer = { ok: true };

export function coordinator(options: CoordinatorOptions): NodeActor<CoordinatorProtocol> {
  let isRestart = false;
  return {
    name: "coordinator",
    reentrant: true, // so that it handles other messages while it delivers a hint
    async start(context) {
      const manager = context.ref("ring_manager");
      const { ring } = await manager.ask("current", {}, { timeoutMs: 10_000 });
      const started = new Coordinator(options, context, ring);
      if (isRestart) {
        // The gossiper reports only changes, so after a restart ask it which nodes are down.
        const gossiper = context.ref("gossiper");
        const news = await gossiper.ask("describe", {}, { timeoutMs: 1_000 }).catch(() => []);
        for (const { node, liveness } of news) started.onLiveness(node, liveness);
        // A restart loses all requests under way. Tell the listener, so that it answers their clients at once.
        context.ref("listener").tell("abandoned", {});
      }
      isRestart = true;
      return started.handlers();
    },
  };
}

type InFlight = GetOperation | PutOperation | DeliveryOperation | LeaderRead | LeaderWrite | Probe;

/** The part of the coordinator that a get or put under way uses. */
export interface OperationHost {
  readonly peers: PeerTable;
  /** Sends the outcome of a request to its sender. Called once for each request. */
  answer(request: GetOperation | PutOperation, outcome: GetOutcome | PutOutcome): void;
  /** Gives a request a new number (`correlationId`). Late answers of replicas carry the old number, and are ignored. */
  renew(request: GetOperation | PutOperation): void;
}

/** The state of the actor `coordinator`. */
class Coordinator implements OperationHost {
  readonly peers: PeerTable;
  readonly #counts = { gets: 0, puts: 0, failures: {} as Record<string, number> };
  /** A cached reference to the actor that sent the last answered request. Most requests come from the same actor. */
  #receiver: Ref<OriginProtocol> | null = null;
  readonly #inFlight = new NumberMap<InFlight>();
  /** Reads that have already answered their clients, oldest first. They wait for slow replicas to do read repair. */
  readonly #lingering = new Set<GetOperation>();
  /** Maps the sender's number of each recently forwarded attempt to its request id, to detect duplicate messages. */
  readonly #forwarded = new Recent<number, RequestId>(LIMITS.recentRequests);
  readonly #large = new LargeWrites<InFlight>();
  #nextCorrelationId: number;
  /** N, R and W, each limited to the number of members. */
  #quorum: Quorum;
  /** When the deadlines are checked next; infinite if no check is planned. */
  #sweepDueAt = Infinity;
  #wasHeldUp = false;

  constructor(
    readonly options: CoordinatorOptions,
    readonly context: NodeContext<CoordinatorProtocol>,
    ring: Ring,
  ) {
    this.peers = new PeerTable(options, context, ring, () => this.#wasHeldUp || this.#isSweepLate());
    this.#quorum = this.#quorumIn(ring);
    this.#tellReach();
    // Start the request numbers at a random value, so that a late answer from before a restart matches no new request.
    this.#nextCorrelationId = 1 + context.environment.random.integer(2 ** 20) * 2 ** 32;
  }

  handlers(): Handlers<CoordinatorProtocol> {
    return {
      get: (request) => this.#onGet(request),
      put: (request) => this.#onPut(request),
      replicaRead: ({ correlationId, replica, answer }) => {
        const request = this.#requestOf(correlationId, replica, answer, true);
        if (request instanceof Probe) request.onAnswer();
        else if (request === undefined || !("onReplicaRead" in request)) return;
        else request.onReplicaRead(replica, this.#fresh(answer));
        this.#settle(request);
      },
      stored: ({ correlationIds, replica }) => {
        for (const correlationId of correlationIds) this.#onReplicaWrote(correlationId, replica, STORED);
      },
      replicaWrote: ({ correlationId, replica, answer }) =>
        this.#onReplicaWrote(correlationId, replica, answer),
      created: ({ correlationId, answer }) => {
        const request = this.#inFlight.get(correlationId);
        if (!(request instanceof PutOperation)) return;
        request.onCreated(answer);
        this.#settle(request);
      },
      answer: ({ correlationId, outcome }, from) => {
        const request = this.#inFlight.get(correlationId);
        if (!(request instanceof PutOperation) || from === undefined) return;
        request.onForwarded(from.node, outcome as PutOutcome);
        this.#settle(request);
      },
      ring: ({ ring }) => this.#onRing(ring),
      deliver: (delivery) =>
        new Promise((report) =>
          this.#begin(new DeliveryOperation(delivery, this.#nextCorrelationId++, this.peers, report))
        ),
      readAsLeader: (received) =>
        new Promise((report) => {
          this.#counts.gets++;
          const request = this.context.tracer.follow("read", received);
          this.#begin(new LeaderRead(request, this.#nextCorrelationId++, this.peers, report));
        }),
      writeAsLeader: (received) =>
        new Promise((report) => {
          const isTerm = isTermKey(received.key);
          if (!isTerm) this.#counts.puts++;
          const request = this.context.tracer.follow(isTerm ? "take the term" : "write", received);
          this.#begin(new LeaderWrite(request, this.#nextCorrelationId++, this.peers, report));
        }),
      reaches: ({ node }) =>
        new Promise((report) => this.#begin(new Probe(node, this.#nextCorrelationId++, this.peers, report))),
      liveness: ({ node, liveness }) => {
        this.onLiveness(node, liveness);
        if (liveness === "down") this.#onPeerLost(node);
      },
      peerBusy: ({ node }) => this.peers.onBusy(node, true),
      peerLost: ({ node }) => this.#onPeerLost(node),
      sweep: () => this.#onSweep(),
      describe: () => ({
        inFlight: this.#inFlight.size,
        ...this.#counts,
        failures: { ...this.#counts.failures },
        ...this.peers.counts,
      }),
    };
  }

  // --- requests --------------------------------------------------------------------------------------------

  #onGet(received: GetRequest): void {
    const request = this.context.tracer.follow("read", received);
    const requestOptions = this.#admit(
      request,
      "R",
      request.isLinearizable ? majorityOf(this.#quorum.n) : request.r || this.#quorum.r,
      request.isLinearizable,
    );
    if (requestOptions !== null) {
      if (request.isWatched) this.#askForNotices(request);
      this.#begin(new GetOperation(request, requestOptions, this.#nextCorrelationId++, this, this.options));
    }
  }

  /** Comes before the read, so that each owner either shows a write in its answer, or sends a notice of it. */
  #askForNotices({ key, origin: { actor: port } }: GetRequest): void {
    if (port !== "listener" && port !== "http") return;
    for (const node of this.peers.preferenceListOf(key).recipients) {
      if (!this.peers.isDown(node)) storeOf(this.context, node).tell("watch", { key, port });
    }
  }

  #onPut(received: PutRequest): void {
    const { requestId, forwarded, correlationId, value } = received;
    if (forwarded) {
      if (this.#forwarded.get(correlationId) === requestId) return;
      this.#forwarded.set(correlationId, requestId);
      // Check the value that another node has sent. `Kv` has checked the values that come from clients.
      if (value !== null && crc32c(value) !== received.crc32c) {
        return this.#send(received, refused("bad-request", "the value does not match its CRC-32C"));
      }
    }
    if (requestId.startsWith(STORE_PREFIX)) {
      return this.#send(received, refused("bad-request", `a request id must not begin with ${STORE_PREFIX}`));
    }
    const request = this.context.tracer.follow("write", received);
    if (request.attempt) request.span?.set({ retry: true });
    const requestOptions = this.#admit(request, "W", request.w === 0 ? this.#quorum.w : request.w);
    if (requestOptions === null) return;
    const put = new PutOperation(request, requestOptions, this.#nextCorrelationId++, this);
    this.#begin(put, this.#large.admit(put, value?.length ?? 0, forwarded));
  }

  /** Returns the quorum that a request must meet. If the request cannot begin, sends a refusal and returns null. */
  #admit(
    request: GetRequest | PutRequest,
    name: string,
    needed: number,
    isMajority = false,
  ): PutOperationOptions | null {
    request.span?.set({ origin: request.origin.actor, ...(request.client && { client: request.client }) });
    const refusal = this.#refusal(request.deadline, name, needed);
    if (refusal !== null) {
      this.#send(request, refusal);
      return null;
    }
    request.span?.set({ needed });
    const { sloppy = this.options.quorum.sloppy, patient = false } = request;
    return {
      needed,
      isMajority,
      sloppy: sloppy && !isMajority,
      patient,
      r: this.#quorum.r,
      conflicts: this.options.conflicts,
    };
  }

  #refusal(deadline: number, name: string, needed: number): Failure | null {
    const { n } = this.#quorum;
    if (this.peers.now() >= deadline) {
      return refused("timeout", "the deadline passed before anything was done");
    }
    if (!(needed >= 1)) return refused("bad-request", `${name} must be at least 1`);
    if (needed > n) {
      const { ring } = this.peers;
      const size = n < ring.n ? ` (the cluster has ${ring.members.length} members)` : "";
      return refused("bad-request", `${name} = ${needed} is more than the ${n} replicas of a key${size}`);
    }
    if (this.#inFlight.size >= LIMITS.requestsInFlight) {
      const [oldest] = this.#lingering;
      if (oldest === undefined) {
        const limit = `its limit of ${LIMITS.requestsInFlight} requests under way`;
        return refused("overloaded", `this node has ${limit}; try again`);
      }
      this.#forget(oldest);
    }
    return null;
  }

  #begin(request: InFlight, isItsTurn = true): void {
    this.#inFlight.set(request.correlationId, request);
    if (isItsTurn) request.start();
    this.#settle(request);
    this.#armSweep();
  }

  /** Called after each event of a request. Removes an ended request. Restarts a request if its ring is outdated. */
  #settle(request: InFlight): void {
    if (request.settled) {
      if (request instanceof GetOperation) request.repair();
      this.#forget(request);
    } else if (request instanceof GetOperation && request.answered) this.#lingering.add(request);
    else if (request.outdated && this.peers.ring.epoch > request.preferenceList.epoch) {
      request.request.span?.note("restarts", `ring ${this.peers.ring.epoch}`);
      this.renew(request);
      request.start();
      this.#settle(request);
    }
  }

  answer(request: GetOperation | PutOperation, outcome: GetOutcome | PutOutcome): void {
    this.options.budget.observe(this.peers.now() - request.begunAt);
    this.#send(request.request, outcome);
  }

  #send(request: GetRequest | PutRequest, outcome: GetOutcome | PutOutcome): void {
    const { failures } = this.#counts;
    if (!outcome.ok) {
      if (outcome !== NOT_FINAL) failures[outcome.code] = (failures[outcome.code] ?? 0) + 1;
    } else if ("requestId" in request) this.#counts.puts++;
    else this.#counts.gets++;
    if (request.span !== undefined) {
      if (outcome.ok && "values" in outcome) request.span.set({ siblings: outcome.values.length });
      request.span.end(outcome.ok ? null : `${outcome.code}: ${outcome.message}`);
    }
    const { origin, correlationId } = request;
    if (this.#receiver?.address !== origin) this.#receiver = this.context.ref(origin);
    this.#receiver.tell("answer", { correlationId, outcome });
  }

  renew(request: GetOperation | PutOperation | LeaderRead | LeaderWrite): void {
    this.#inFlight.delete(request.correlationId);
    request.correlationId = this.#nextCorrelationId++;
    this.#inFlight.set(request.correlationId, request);
  }

  #forget(request: InFlight): void {
    this.#inFlight.delete(request.correlationId);
    if (this.#lingering.size > 0) this.#lingering.delete(request as GetOperation);
    for (const next of this.#large.end(request)) this.#begin(next);
  }

  // --- answers of replicas ---------------------------------------------------------------------------------

  #onReplicaWrote(correlationId: number, replica: NodeId, answer: WriteAnswer): void {
    const request = this.#requestOf(correlationId, replica, answer);
    if (request === undefined || !("onReplicaWrote" in request)) return;
    request.onReplicaWrote(replica, answer);
    this.#settle(request);
  }

  /** Finds the request to which a replica's answer belongs; undefined if no request needs the answer. */
  #requestOf(
    correlationId: number,
    replica: NodeId,
    answer: ReadAnswer | WriteAnswer,
    isRead = false,
  ): InFlight | undefined {
    const request = this.#inFlight.get(correlationId);
    const isForClient = request !== undefined && "begunAt" in request;
    this.peers.onAnswer(replica, isForClient ? request.begunAt : null);
    if (!isForClient) return request;
    request.request.span?.note(
      isRead && request instanceof PutOperation ? "read_answers" : "answers",
      `${this.peers.nameOf(replica)} ${answer.ok ? "ok" : answer.code}`,
    );
    if (answer.ok || answer.code !== "wrong-epoch") return request;
    const { epoch = request.preferenceList.epoch } = answer;
    if (epoch === request.preferenceList.epoch) return request;
    if (request instanceof PutOperation && request.isCreating) return undefined; // a late answer to an earlier read
    if (epoch > request.preferenceList.epoch) {
      request.outdated = true;
      this.#settle(request);
    } else this.peers.sendRing(replica); // the replica's ring is older; ask it again later
    return undefined;
  }

  /** Returns a replica's answer to a read, or `unavailable` if the answer may contain an already deleted value. */
  #fresh(answer: ReadAnswer): ReadAnswer {
    if (!("object" in answer) || answer.object === null) return answer;
    const isOld = isStale(answer.gcRound ?? 0, this.options.gcRounds.sealed);
    return isOld ? { ok: false, code: "unavailable" } : answer;
  }

  // --- the cluster -----------------------------------------------------------------------------------------

  #onRing(ring: Ring): void {
    const { clusterId, epoch } = this.peers.ring;
    if (ring.clusterId === clusterId && ring.epoch <= epoch) return;
    this.peers.setRing(ring);
    this.#quorum = this.#quorumIn(ring);
    this.#tellReach();
    for (const request of this.#inFlight.values()) this.#settle(request);
  }

  #quorumIn(ring: Ring): Quorum {
    const { r, w } = this.options.quorum;
    return effectiveQuorum(ring, ring.n, r, w);
  }

  onLiveness(node: NodeId, liveness: Liveness): void {
    this.peers.onLiveness(node, liveness);
    this.#tellReach();
  }

  #onPeerLost(node: NodeId): void {
    this.peers.onBusy(node, false);
    for (const request of this.#inFlight.values()) {
      request.onPeerLost(node);
      this.#settle(request);
    }
  }

  #tellReach(): void {
    const { r, w } = this.#quorum;
    this.options.onReach(this.peers.reachable, Math.min(r, w));
  }

  // --- time ------------------------------------------------------------------------------------------------

  #armSweep(): void {
    if (this.#sweepDueAt < Infinity || this.#inFlight.size === 0 && this.peers.toProbe().length === 0) return;
    this.#sweepDueAt = this.peers.now() + SWEEP_MS;
    this.context.after(SWEEP_MS, "sweep", {});
  }

  #isSweepLate(): boolean {
    return this.peers.now() - this.#sweepDueAt > HELD_UP_MS;
  }

  #onSweep(): void {
    const now = this.peers.now();
    this.#wasHeldUp = this.#isSweepLate();
    this.#sweepDueAt = Infinity;
    for (const node of this.peers.toProbe()) this.peers.probe(node);
    for (const request of this.#inFlight.values()) {
      request.onSweep(now);
      this.#settle(request);
      if (now < request.request.deadline) continue;
      request.expire();
      this.#forget(request);
    }
    this.#armSweep();
  }
}

function refused(code: FailureCode, message: string): Failure {
  return { ok: false, code, message, definite: true };
}
