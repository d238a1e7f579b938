/**
 * A client's write while it is under way (Dynamo, sections 4.4 to 4.6). Every write goes through two phases:
 *
 *  - `creating`: one node merges the write into its own copy of the object, and so creates the version. This is the
 *    local node if it owns the key, otherwise the owner that has been answering fastest. If that node does not answer
 *    or cannot create the version, the next owner is tried with the same request id, so that replicas recognize the
 *    write. If no owner can be reached, the first healthy stand-in creates the version in its hint store. Strict writes
 *    do not use stand-ins, and neither do writes to a partition that moves.
 *  - `replicating`: the merged object goes to all replicas, and W of them must acknowledge it.
 *
 * Before the version is created, some writes go through other phases:
 *
 *  - `asking`: R replicas report which versions of the key they hold. There are three reasons to ask:
 *    - A write with `replace` replaces all earlier writes. So its context is the merged version vector of the replicas,
 *      which covers every write that was acknowledged before (while R + W > N and quorums are strict).
 *    - Another coordinator may have made the write already. If a replica knows the request id, the existing version
 *      is read and replicated, and no second version is created.
 *    - This node seems to reach fewer than W nodes, so the write would probably fail. The read tests this: if fewer
 *      than R replicas answer, this node creates no version. If it created one, the client's retry at another node
 *      could create a second version of the same write.
 *  - `catching-up`: the client has seen versions that the local replica lacks. The replica first fetches them.
 *
 * A write that increments a number or changes an expiry time must not be made twice. So if a node may have created the
 * version, no other node is asked, and the write waits for that node until its deadline.
 */

import { EMPTY_CLOCK } from "../objects/version_vector.ts";
import { decodeObject, encodeObject } from "../objects/codec.ts";
import { decodeSeen, encodeContext, type Seen } from "../objects/context.ts";
import type { NodeId } from "../objects/ids.ts";
import { knows, seenAfter, seenIn, type StoredObject, valueOf } from "../objects/object.ts";
import { counted } from "../objects/tally.ts";
import type { VersionAnswer, VersionRequest } from "../replica_store/store_protocol.ts";
import type { ReadAnswer, WriteAnswer } from "../replica_store/key_requests.ts";
import type { Coordinator } from "./coordinator.ts";
import { Creation, isCutOff } from "./creation.ts";
import { KeyRead, type ReadTerms } from "./key_read.ts";
import type { Nodes } from "./nodes.ts";
import type { Place } from "./place.ts";
import type { Failure, FailureCode, PutOutcome, PutRequest } from "./coordinator_protocol.ts";
import { Replication, type Version } from "./replication.ts";
import { LOST_MS } from "./resend.ts";

export interface PutTerms extends ReadTerms {
  /** The read quorum, for a write that first asks the replicas which versions of the key exist. */
  readonly r: number;
}

/** If this node lacks versions that the client has seen, a write waits this long to fetch them from other replicas. */
const CATCH_UP_MS = 100;

/** After these failures, no other node is tried: it would fail in the same way, or no time is left. */
const FINAL = ["bad-context", "too-many-siblings", "too-large", "not-a-number", "bad-request", "timeout"];

/** The phase of a write. `work` keeps track of the requests of this phase and their answers. */
type Phase =
  | Asking
  | { readonly name: "creating"; readonly work: Creation }
  | { readonly name: "catching-up"; readonly work: KeyRead }
  /** `success` is the answer that the client gets once W replicas have the version. */
  | { readonly name: "replicating"; readonly work: Replication; readonly success: PutOutcome }
  | { readonly name: "answered"; readonly work: null };
interface Asking {
  readonly name: "asking";
  readonly work: KeyRead;
  readonly coordinator: NodeId;
  /** Whether a replica already has this write from an earlier attempt. If so, that object is read and replicated. */
  readonly isMade: boolean;
}

const ANSWERED: Phase = { name: "answered", work: null };

/** A write under way. The top of this file describes its phases. */
export class PutUnderWay {
  /** When the write began, on the coordinator's clock. */
  readonly begunAt: number;
  /** Whether a replica has a newer ring than this node. The write starts again when that ring arrives here. */
  outdated = false;
  #phase!: Phase;
  place!: Place;
  /** The nodes that were asked, in this order, to create the new version of the key. */
  tried: NodeId[] = [];
  /** The owner for which this node keeps the write as a hint; null if this node does not stand in for an owner. */
  #standsInFor: NodeId | null = null;
  /** Whether some node may have stored the write. If so, a failure must not claim that nothing was written. */
  #inDoubt = false;
  #lastFailure: Failure | null = null;
  readonly nodes: Nodes;

  /** @param request the client's request. If `replace` is set, the write later reads its context from the replicas */
  constructor(
    public request: PutRequest,
    readonly terms: PutTerms,
    public ticket: number,
    readonly coordinator: Pick<Coordinator, "nodes" | "renew" | "answer">,
  ) {
    this.nodes = coordinator.nodes;
    this.begunAt = this.nodes.now();
  }

  /** Begins the write, or begins it again under a newer ring. */
  start(): void {
    this.outdated = false;
    this.tried = [];
    this.place = this.nodes.placeOf(this.request.key);
    this.#tryNext();
  }

  /** Whether a node was asked to create the version and has not answered yet. */
  get isCreating(): boolean {
    return this.#phase.name === "creating";
  }

  /** Whether the client has its answer. Acknowledgements that arrive later change nothing. */
  get settled(): boolean {
    return this.#phase === ANSWERED;
  }

  #tryNext(): void {
    const { nodes, nodes: { self }, place: { replicas, recipients } } = this;
    const coordinator = nodes.core.nextCoordinator(this);
    if (coordinator === undefined) return this.#giveUp();
    if (this.tried.push(coordinator) > 1) nodes.counts.failovers++;
    const isSelf = coordinator === self;
    this.#standsInFor = isSelf && !replicas.includes(self)
      ? replicas.find((id) => nodes.isDown(id)) ?? replicas[0]!
      : null;
    // A `replace` write overwrites all existing versions. Read them here, before forwarding the write. Otherwise a
    // forwarded write that arrives late would also overwrite the writes that were made in the meantime.
    const isAlone = recipients.length === 1 && recipients[0] === self;
    const asksForContext = this.request.replace && !isAlone;
    if (asksForContext || isSelf && (this.#isAgain || isCutOff(this))) this.#ask(coordinator);
    else this.#createAt(coordinator);
  }

  /** Whether an earlier attempt may already have stored this write on some node. */
  get #isAgain(): boolean {
    return this.request.again === true || this.#inDoubt;
  }

  /**
   * Whether this write must not be retried at a second node. A repeated increment would be added twice. A repeated
   * change of the expiry time could lose increments of a counter (`objects/tally.ts`).
   */
  get #isOnce(): boolean {
    const { adds, ageMs, value } = this.request;
    return adds === true || ageMs !== undefined && value !== null;
  }

  #giveUp(): void {
    const message = this.request.forwarded
      ? "this node is not an owner of the key"
      : "no owner of the key can be reached";
    this.#fail(this.#lastFailure ?? { code: "unavailable", message, definite: true });
  }

  /**
   * Asks a node to create the version. If `caughtUp` is true, the node does so even if it lacks versions that the
   * client has seen.
   */
  #createAt(coordinator: NodeId, caughtUp = false): void {
    if (this.#isOnce && this.#inDoubt) {
      const message = "the change may have been made, so it is not repeated";
      return this.#fail({ code: "timeout", message, definite: false });
    }
    this.outdated = false; // try this ring again; if it is too old, the node answers `wrong-epoch`
    const { nodes, ticket, terms: { needed: w, sloppy }, place: { replicas } } = this;
    this.#phase = { name: "creating", work: new Creation(this, coordinator) };
    this.request.span?.note("coordinators", nodes.nameOf(coordinator));
    const isSent = coordinator === nodes.self
      ? nodes.create(this.#createVersion(caughtUp), this.#standsInFor)
      : nodes.forward(coordinator, {
        ...this.request,
        w,
        sloppy,
        forwarded: true,
        asStandIn: !replicas.includes(coordinator),
        again: this.#isAgain,
        origin: { node: nodes.self, actor: "coordinator" },
        ticket,
      });
    if (!isSent) this.#tryNext();
  }

  /** Builds the request to create a version. Fields are copied one by one, because a spread is much slower. */
  #createVersion(caughtUp: boolean): VersionRequest {
    const { request, ticket, place: { partition, epoch } } = this;
    const { key, value, crc32c, context, requestId, deadline, trace } = request;
    const { replace, ttlMs, expiresMs, contentType, ageMs, adds } = request;
    // deno-fmt-ignore
    return {
      key, value, crc32c, context, requestId, deadline, trace, replace, ttlMs, expiresMs, contentType, ageMs, adds,
      ticket, partition, epoch, caughtUp,
    };
  }

  /** Called when this node's store has created the version, or has refused to. */
  onCreated(answer: VersionAnswer): void {
    const phase = this.#phase;
    if (phase.name !== "creating" || phase.work.coordinator !== this.nodes.self) return;
    if (answer.ok || !answer.definite) this.#inDoubt = true;
    if (answer.ok) return this.#replicate(answer, answer.seen, true);
    const { code, message, definite } = answer;
    if (code === "wrong-epoch") this.outdated = true;
    else if (code === "behind") this.#catchUp();
    else if (FINAL.includes(code)) this.#fail({ code: code as FailureCode, message, definite });
    else {
      // Clients do not know all failure codes of the replica store. Report the unknown ones as `unavailable`.
      const seen: FailureCode = code === "ring-changing" || code === "overloaded" ? code : "unavailable";
      this.#lastFailure = { ok: false, code: seen, message, definite };
      this.#tryNext();
    }
  }

  /** Called when a coordinator to which the write was forwarded has answered. */
  onForwarded(node: NodeId, outcome: PutOutcome): void {
    if (this.settled) return;
    const phase = this.#phase;
    const isAwaited = phase.name === "creating" && phase.work.coordinator === node;
    if (isAwaited) phase.work.onAnswer();
    if (outcome.ok) return this.#answer(outcome);
    if (!outcome.definite) this.#inDoubt = true;
    if (FINAL.includes(outcome.code)) return this.#fail(outcome);
    this.#lastFailure = outcome;
    if (isAwaited) this.#tryNext();
  }

  /** Sends the merged object to all replicas. `isStored` is true if this node's store already has the object. */
  #replicate({ object, stamp }: Pick<Version, "object" | "stamp">, seen: Seen, isStored: boolean): void {
    const { ticket, terms, request: { key, span, adds } } = this;
    span?.set({ siblings: decodeObject(object).siblings.length });
    const version = { key, object, stamp, ticket };
    const standsInFor = isStored ? this.#standsInFor : null;
    const work = new Replication(this.nodes, version, terms, { isStored, standsInFor, span });
    this.place = work.place; // the ring may have changed
    const context = encodeContext(seen, key, this.place.ring.clusterId);
    const success: PutOutcome = adds
      ? { ok: true, context, values: [valueOf(counted(decodeObject(object).siblings))] }
      : { ok: true, context };
    this.#phase = { name: "replicating", work, success };
    this.#conclude();
  }

  #endReplication(work: Replication, success: PutOutcome): void {
    const outcome = work.outcome();
    if (outcome === "enough") {
      if (work.quorum.isSloppy) this.nodes.counts.sloppyPuts++;
      this.#answer(success);
    } else if (outcome !== null && !this.outdated) this.#fail(outcome);
  }

  #fail(failure: Omit<Failure, "ok">): void {
    this.#answer({ ...failure, ok: false, definite: failure.definite && !this.#inDoubt });
  }

  #answer(outcome: PutOutcome): void {
    this.#phase = ANSWERED;
    this.coordinator.answer(this, outcome);
  }

  onReplicaRead(replica: NodeId, answer: ReadAnswer): void {
    const phase = this.#phase;
    if (phase.name !== "asking" && phase.name !== "catching-up") return;
    phase.work.onAnswer(replica, answer);
    this.#conclude();
  }

  onReplicaWrote(replica: NodeId, answer: WriteAnswer): void {
    const phase = this.#phase;
    if (phase.name !== "replicating") return;
    phase.work.onAnswer(replica, answer);
    this.#conclude();
  }

  onPeerLost(node: NodeId): void {
    this.#phase.work?.onPeerLost(node);
    this.#conclude();
  }

  /** If the node that creates the version is silent, tries another node. Asks silent replicas again. */
  onSweep(now: number): void {
    if (this.outdated) return;
    this.#phase.work?.onSweep(now);
    this.#conclude();
  }

  /** Moves the write to its next phase if the current phase has ended. */
  #conclude(): void {
    const phase = this.#phase;
    if (phase.name === "asking") this.#endQuestion(phase);
    else if (phase.name === "catching-up") this.#endCatchUp(phase.work);
    else if (phase.name === "replicating") this.#endReplication(phase.work, phase.success);
    else if (phase.name === "creating" && phase.work.isAbandoned && !this.#isOnce) {
      this.#inDoubt = true;
      this.#tryNext();
    }
  }

  /** Called when the deadline has passed. It is then unknown whether the write happened. */
  expire(): void {
    const phase = this.#phase;
    if (this.settled) return;
    const answered = phase.name === "replicating" ? phase.work.quorum.answered : 0;
    this.#answer({ ok: false, ...this.nodes.core.expiry(answered, this.terms.needed) });
  }

  #ask(coordinator: NodeId, isMade = false): void {
    this.#phase = {
      name: "asking",
      work: this.#read({ ...this.terms, needed: this.terms.r, asksAll: this.#isAgain }, !isMade),
      coordinator,
      isMade,
    };
    this.#endQuestion(this.#phase);
  }

  #read(terms: ReadTerms, withoutValues: boolean): KeyRead {
    const { key, deadline, span } = this.request;
    const read = new KeyRead(this.nodes, { key, deadline, ticket: this.ticket, withoutValues }, terms, span);
    this.place = read.place; // the ring may have changed
    return read;
  }

  #endQuestion({ work: question, coordinator, isMade }: Asking): void {
    const state = question.state();
    if (state === "open" || state === "impossible" && this.outdated) return;
    const found = question.quorum.response();
    if (found !== null && knows(found, this.request.requestId)) {
      if (isMade) return this.#finish(found, question.quorum.stamp);
      // Another coordinator has already executed this write. Read the resulting object and replicate it. Executing the
      // write again might overwrite values that the first execution had kept.
      this.#inDoubt = true;
      this.coordinator.renew(this); // a new request number: late answers without values are ignored
      return this.#ask(coordinator, true);
    }
    if (state === "enough" && !isMade) return this.#onKnown(found, coordinator);
    if (this.#isAgain && question.isAwaited) return; // a node that has not answered yet may know this write
    const { shortage, quorum: { answered } } = question;
    const message = isMade ? "a replica that has the write cannot be read now" : shortage;
    const needed = this.terms.r;
    this.#lastFailure = { ok: false, code: "quorum-unmet", message, definite: true, answered, needed };
    if (isMade || this.request.replace) return this.#giveUp();
    // Skip the replicas that did not answer the read: they would not answer a request to create the version either.
    this.tried.push(...this.place.replicas.filter((node) => question.isLost(node)));
    this.#tryNext();
  }

  /** Replicates a write that another coordinator has made, so that W replicas have it. */
  #finish(found: StoredObject, stamp: number): void {
    const { key, context, requestId } = this.request;
    const before = context && decodeSeen(context, key, this.place.ring.clusterId);
    const seen = seenAfter(found, before ?? { clock: EMPTY_CLOCK }, requestId);
    this.#replicate({ object: encodeObject(found), stamp }, seen, false);
  }

  /** Called when R replicas have answered, and none has this write. `known` is the merge of their objects. */
  #onKnown(known: StoredObject | null, coordinator: NodeId): void {
    const { replace, key } = this.request;
    const context = known !== null && replace
      ? encodeContext(seenIn(known), key, this.place.ring.clusterId)
      : this.request.context;
    this.request = { ...this.request, context, replace: false };
    this.#createAt(coordinator);
  }

  /**
   * Fetches from the other replicas the versions that the client has seen but this node lacks. The write overwrites
   * these versions, and must record their request ids, so that replicas recognize late retries of the overwritten
   * writes (`object.ts`, "Retries").
   */
  #catchUp(): void {
    this.coordinator.renew(this); // a new request number: late answers without values are ignored
    const terms = { ...this.terms, needed: this.place.replicas.length };
    const work = this.#read(terms, false);
    this.#phase = { name: "catching-up", work };
    this.#endCatchUp(work);
  }

  /**
   * Stops fetching missing versions when the replicas have answered or the wait is over. Stores the merge of the
   * fetched objects, and then creates the new version.
   */
  #endCatchUp(read: KeyRead): void {
    const { self } = this.nodes;
    // If no other replica answers, this node may be cut off and unable to get W acknowledgements. Then another node
    // should try the write.
    const isAnswerMissing = !read.isHeard && this.terms.needed > 1 && this.place.replicas.length > 1;
    const patienceMs = CATCH_UP_MS + (isAnswerMissing ? LOST_MS : 0);
    if (read.isAwaited && this.nodes.now() < read.askedAt + patienceMs) return;
    if (isAnswerMissing) {
      const message = "no other replica of the key answers";
      this.#lastFailure = { ok: false, code: "quorum-unmet", message, definite: true };
      return this.#tryNext();
    }
    const found = read.quorum.response();
    if (found !== null) {
      const { partition, epoch } = this.place;
      const merged = { object: encodeObject(found), stamp: read.quorum.stamp };
      const write = { ...merged, key: this.request.key, partition, epoch, ticket: 0, from: self };
      if (this.#standsInFor === null) this.nodes.write(self, write);
      else this.nodes.keepHint(self, this.#standsInFor, write);
    }
    this.#createAt(self, true);
  }
}
