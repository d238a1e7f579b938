/**
 * A client's write while it is under way (Dynamo, sections 4.4 to 4.6). Every write goes through two phases:
 *
 *  - `creating`: one node merges the write into its own copy of the object, and so creates the version. This is the
 *    local node if it owns the key, otherwise the owner that has been answering fastest. If that node does not answer
 *    or cannot create the version, the next owner is tried, by the rules of `actors/dynamo/quorum/attempts.ts`. If no
 *    owner can be reached, the first healthy stand-in creates the version in its hint store. Strict writes do not use
 *    stand-ins, and neither do writes to a partition that moves.
 *  - `replicating`: the merged object goes to all replicas, and W of them must acknowledge it.
 *
 * Before the version is created, some writes go through other phases:
 *
 *  - `asking`: R replicas report which versions of the key they hold. There are two reasons to ask:
 *    - A write with `replace` replaces all earlier writes. So its context is the merged version vector of the replicas,
 *      which covers every write that was acknowledged before (while R + W > N and quorums are strict).
 *      If fewer than R replicas can answer, a sloppy write goes on with the versions that it has learned of.
 *    - This node seems to reach fewer than W nodes, so the write would probably fail. The read tests this. If it fails,
 *      this node creates no version, and can tell the client that nothing was written.
 *  - `catching-up`: the client has seen versions that the local replica lacks. The replica first fetches them.
 *    A write with `replace` skips this phase.
 */

import { decodeObject, encodeObject } from "../dynamo/object/codec.ts";
import type { ConflictPolicy } from "../dynamo/object/conflicts.ts";
import { decodeSeen, encodeContext } from "../dynamo/object/context.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { newestWriteMs } from "../dynamo/object/object.ts";
import { covers, descends } from "../dynamo/object/version_vector.ts";
import type { VersionAnswer, VersionRequest } from "../messages/store_protocol.ts";
import type { ReadAnswer, WriteAnswer } from "../dynamo/quorum/answers.ts";
import { Attempts, CLIENT_STEP, NODE_STEP } from "../dynamo/quorum/attempts.ts";
import type { OperationHost } from "./coordinator.ts";
import { Creation, isCutOff, leaseMs, nextCoordinator } from "./creation.ts";
import { KeyRead, type KeyReadOptions } from "./key_read.ts";
import type { PeerTable } from "./peer_table.ts";
import type { PreferenceList } from "../dynamo/ring/preference_list.ts";
import type { PutOutcome, PutRequest, PutSuccess } from "../messages/coordinator_protocol.ts";
import type { Failure, FailureCode } from "../dynamo/quorum/failure.ts";
import { Replication } from "./replication.ts";
import { carryMs, LOST_MS } from "./resend.ts";
import { expiry } from "../dynamo/quorum/write_quorum.ts";

export interface PutOperationOptions extends KeyReadOptions {
  /** The read quorum, for a write that first asks the replicas which versions of the key exist. */
  readonly r: number;
  readonly conflicts: ConflictPolicy;
}

/** If this node lacks versions that the client has seen, a write waits this long to fetch them from other replicas. */
const CATCH_UP_MS = 100;

/** A large write stops waiting for its turn when it has only this much time left. */
const MIN_LEFT_MS = 2_000;

/** After these failures, no other node is tried: it would fail in the same way, or no time is left. */
const FINAL = ["bad-context", "too-many-siblings", "too-large", "bad-request", "timeout"];

/** The phase of a write. `work` keeps track of the requests of this phase and their answers. */
type PutPhase =
  /** A large write waits for its turn (`large_writes.ts`). */
  | { readonly name: "waiting"; readonly work: null }
  | { readonly name: "asking"; readonly work: KeyRead }
  | { readonly name: "creating"; readonly work: Creation }
  | { readonly name: "catching-up"; readonly work: KeyRead }
  /** `success` is the answer that the client gets once W replicas have the version. */
  | { readonly name: "replicating"; readonly work: Replication; readonly success: PutSuccess }
  | { readonly name: "answered"; readonly work: null };

const WAITING: PutPhase = { name: "waiting", work: null };
const ANSWERED: PutPhase = { name: "answered", work: null };
const NOBODY: readonly NodeId[] = [];

/** A version that this node's replica store or hint store has created. */
type Created = VersionAnswer & { readonly ok: true };

/** A write under way. The top of this file describes its phases. */
export class PutOperation {
  /** When the write began, on the coordinator's clock. */
  readonly begunAt: number;
  /** Whether a replica has a newer ring than this node. The write starts again when that ring arrives here. */
  outdated = false;
  #phase = WAITING;
  preferenceList!: PreferenceList;
  /** The nodes that were asked, in this order, to create the new version of the key. */
  tried: NodeId[] = [];
  /** The nodes that have answered this write's read; none if it has not read. */
  heard = NOBODY;
  /** The owner for which this node keeps the write as a hint; null if this node does not stand in for an owner. */
  #standsInFor: NodeId | null = null;
  readonly #attempts: Attempts;
  /** Whether the write replaces versions that its client has not seen. Only then do its attempts need a lease. */
  readonly #isBlind: boolean;
  /** How many attempts were refused because their lease had ended. */
  #late = 0;
  /** Whether fewer than R replicas have told this write which versions it must replace. */
  #isUninformed = false;
  #created: Created | null = null;
  #lastFailure: Failure | null = null;
  readonly peers: PeerTable;

  /** @param request the client's request. If `replace` is set, the write later reads its context from the replicas */
  constructor(
    public request: PutRequest,
    readonly requestOptions: PutOperationOptions,
    public correlationId: number,
    readonly coordinator: OperationHost,
  ) {
    this.peers = coordinator.peers;
    this.begunAt = this.peers.now();
    this.#attempts = new Attempts(request.attempt ?? 0, NODE_STEP);
    this.#isBlind = request.replace === true || requestOptions.conflicts === "last-write-wins";
  }

  /** Begins the write, or begins it again under a newer ring. A version that exists is only replicated again. */
  start(): void {
    this.outdated = false;
    this.tried = [];
    this.preferenceList = this.peers.preferenceListOf(this.request.key);
    if (this.#created === null) this.#tryNext();
    else this.#replicate(this.#created, false);
  }

  /** Whether a node was asked to create the version and has not answered yet. */
  get isCreating(): boolean {
    return this.#phase.name === "creating";
  }

  /** Whether the client has its answer. Acknowledgements that arrive later change nothing. */
  get settled(): boolean {
    return this.#phase === ANSWERED;
  }

  /** The end of the lease that the sender has given to this write. */
  get #createBy(): number {
    const { createBy = Infinity, deadline, forwarded } = this.request;
    return this.#isBlind || forwarded ? Math.min(createBy, deadline) : deadline;
  }

  #tryNext(): void {
    const { peers, peers: { self }, preferenceList: { recipients } } = this;
    const coordinator = nextCoordinator(this);
    if (coordinator === undefined) return this.#giveUp();
    const isAlone = recipients.length === 1 && recipients[0] === self;
    const asksForContext = this.request.replace && !isAlone;
    if (asksForContext || coordinator === self && this.heard === NOBODY && isCutOff(this)) return this.#ask();
    if (this.tried.push(coordinator) > 1) peers.counts.failovers++;
    this.#createAt(coordinator);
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
    const { peers, requestOptions: { needed: w, sloppy }, preferenceList: { replicas } } = this;
    const attempts = this.#attempts;
    // The numbers from the next multiple of `CLIENT_STEP` on belong to the client.
    if (attempts.isInDoubt && (this.request.forwarded || attempts.next % CLIENT_STEP < NODE_STEP)) {
      return this.#failInDoubt();
    }
    if (peers.now() >= this.#createBy) return this.#failLate();
    // Only the answer to the newest attempt counts. A new request number keeps the earlier answers away.
    if (this.tried.length > 1 || this.#late > 0) this.coordinator.renew(this);
    this.outdated = false; // try this ring again; if it is too old, the node answers `wrong-epoch`
    this.#phase = { name: "creating", work: new Creation(this, coordinator) };
    this.request.span?.note("coordinators", peers.nameOf(coordinator));
    const isSelf = coordinator === peers.self;
    this.#standsInFor = isSelf && !replicas.includes(coordinator)
      ? replicas.find((id) => peers.isDown(id) || peers.lost.has(id)) ?? replicas[0]!
      : null;
    const createBy = this.#isBlind && !this.request.forwarded
      ? Math.min(this.#createBy, peers.now() + leaseMs(this.request.value?.length ?? 0, this.#late))
      : this.#createBy;
    const attempt = attempts.begin(this.#isBlind ? createBy : -Infinity);
    const isSent = isSelf
      ? peers.create(this.#createVersion(attempt, createBy, caughtUp), this.#standsInFor)
      : peers.forward(coordinator, {
        ...this.request,
        w,
        sloppy,
        forwarded: true,
        asStandIn: !replicas.includes(coordinator),
        attempt,
        createBy: this.#isBlind ? createBy : undefined,
        origin: { node: peers.self, actor: "coordinator" },
        correlationId: this.correlationId,
      });
    if (isSent) return;
    attempts.end(true);
    this.#tryNext();
  }

  /** Called when a node has refused an attempt because its lease had ended. Asks it again, with a longer lease. */
  #onLate(coordinator: NodeId): void {
    this.#late++;
    if (this.request.forwarded) this.#failLate();
    else this.#createAt(coordinator);
  }

  #failInDoubt(): void {
    const message = "the change may have been made, so it is not repeated";
    this.#fail({ code: "timeout", message, definite: false });
  }

  #failBusy(): void {
    this.#fail({
      code: "overloaded",
      message: "this node has too many large writes; try again",
      definite: true,
    });
  }

  #failLate(): void {
    const message = "the write waited too long for its turn; try again";
    const isLate = this.request.createBy !== undefined;
    this.#fail({ code: "overloaded", message, definite: true, ...(isLate && { isLate }) });
  }

  /** Builds the request to create a version. Fields are copied one by one, because a spread is much slower. */
  #createVersion(attempt: number, createBy: number, caughtUp: boolean): VersionRequest {
    const { request, correlationId, preferenceList: { partition, epoch } } = this;
    const { key, value, crc32c, context, requestId, trace } = request;
    const { replace, ttlMs, expiresMs, contentType, afterMs, isImport } = request;
    // deno-fmt-ignore
    return {
      key, value, crc32c, context, requestId, trace, replace, ttlMs, expiresMs, contentType,
      afterMs, isImport, correlationId, partition, epoch, attempt, createBy, caughtUp,
    };
  }

  /** Called when this node's store has created the version, or has refused to. */
  onCreated(answer: VersionAnswer): void {
    const phase = this.#phase;
    if (phase.name !== "creating" || phase.work.coordinator !== this.peers.self) return;
    this.#attempts.end(!answer.ok && answer.definite);
    if (answer.ok) return this.#replicate(this.#created = answer, true);
    const { code, message, definite } = answer;
    if (code === "wrong-epoch") this.outdated = true;
    else if (code === "behind") this.#catchUp();
    else if (code === "late") this.#onLate(this.peers.self);
    else if (code === "superseded") this.#fail({ code: "timeout", message, definite });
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
    const phase = this.#phase;
    if (phase.name !== "creating" || phase.work.coordinator !== node) return;
    phase.work.onAnswer();
    this.#attempts.end(!outcome.ok && outcome.definite);
    if (outcome.ok) return this.#succeed(outcome, false);
    if (outcome.isLate) return this.#onLate(node);
    if (FINAL.includes(outcome.code)) return this.#fail(outcome);
    this.#lastFailure = outcome;
    this.#tryNext();
  }

  /** Sends the merged object to all replicas. `isStored` is true if this node's store already has the object. */
  #replicate({ object, gcRound, seen }: Created, isStored: boolean): void {
    const { correlationId, requestOptions, request: { key, span } } = this;
    span?.set({ siblings: decodeObject(object).siblings.length });
    const version = { key, object, gcRound, correlationId };
    const standsInFor = isStored ? this.#standsInFor : null;
    const work = new Replication(this.peers, version, requestOptions, { isStored, standsInFor, span });
    this.preferenceList = work.preferenceList; // the ring may have changed
    const context = encodeContext(seen, key, this.preferenceList.ring.clusterId);
    this.#phase = { name: "replicating", work, success: { ok: true, context } };
    this.#conclude();
  }

  #endReplication(work: Replication, success: PutSuccess): void {
    const outcome = work.outcome();
    if (outcome === "enough") {
      if (work.quorum.isSloppy) this.peers.counts.sloppyPuts++;
      this.#succeed(success, work.quorum.isSloppy);
    } else if (outcome !== null && !this.outdated) this.#fail(outcome);
  }

  #succeed(success: PutSuccess, hasStandIns: boolean): void {
    this.#answer(hasStandIns || this.#isUninformed ? { ...success, sloppy: true } : success);
  }

  #fail(failure: Omit<Failure, "ok">): void {
    this.#answer({ ...failure, ok: false, definite: failure.definite && !this.#attempts.isInDoubt });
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
    // Refuse a waiting write while that is still certain to reach the client. Begun so late, it would end in doubt.
    if (this.#phase === WAITING && now + MIN_LEFT_MS >= this.request.deadline) return this.#failBusy();
    this.#phase.work?.onSweep(now);
    this.#conclude();
  }

  /** Moves the write to its next phase if the current phase has ended. */
  #conclude(): void {
    const phase = this.#phase;
    if (phase.name === "asking") this.#endQuestion(phase.work);
    else if (phase.name === "catching-up") this.#endCatchUp(phase.work);
    else if (phase.name === "replicating") this.#endReplication(phase.work, phase.success);
    else if (phase.name === "creating" && phase.work.isAbandoned) {
      if (!this.#attempts.isLeased(this.peers.now())) this.#tryNext();
    }
  }

  /** Called when the deadline has passed. It is then unknown whether the write happened. */
  expire(): void {
    const phase = this.#phase;
    if (this.settled) return;
    if (phase === WAITING) return this.#failBusy();
    const answered = phase.name === "replicating" ? phase.work.quorum.answered : 0;
    this.#answer({ ok: false, ...expiry(answered, this.requestOptions.needed) });
  }

  #ask(): void {
    const work = this.#read(this.requestOptions.r, true);
    this.#phase = { name: "asking", work };
    this.#endQuestion(work);
  }

  #read(needed: number, withoutValues: boolean): KeyRead {
    const { request: { key, value, deadline, span }, requestOptions: { sloppy, patient = false } } = this;
    const requestOptions = { needed, sloppy, patient, valueBytes: value?.length ?? 0 };
    const read = new KeyRead(
      this.peers,
      { key, deadline, correlationId: this.correlationId, withoutValues },
      requestOptions,
      span,
    );
    this.preferenceList = read.preferenceList; // the ring may have changed
    return read;
  }

  /** Ends the read of versions when R replicas have answered, or when all nodes have answered that can. */
  #endQuestion(question: KeyRead): void {
    const state = question.state();
    if (state === "open" || state === "impossible" && this.outdated) return;
    const { request, requestOptions: { sloppy, needed: w, r } } = this;
    const isShort = state === "impossible";
    if (isShort && sloppy && question.isAwaited) return;
    this.heard = question.heard;
    // Without R replicas, go on only if they are not just busy, and enough nodes have answered to store the write.
    if (isShort && !(sloppy && !question.isOverloaded && this.heard.length >= w)) {
      const code = question.isOverloaded ? "overloaded" : "quorum-unmet";
      const { shortage: message, quorum: { answered } } = question;
      this.#lastFailure = { ok: false, code, message, definite: true, answered, needed: r };
      if (request.replace) return this.#giveUp();
      // Skip the replicas that did not answer the read: they would not answer a request to create the version either.
      this.tried.push(
        this.peers.self,
        ...this.preferenceList.replicas.filter((node) => question.isLost(node)),
      );
    } else if (request.replace) {
      const found = question.quorum.response();
      const context = found &&
        encodeContext({ vector: found.vector }, request.key, this.preferenceList.ring.clusterId);
      this.#isUninformed = question.quorum.isSloppy;
      const afterMs = Math.max(0, newestWriteMs(found?.siblings ?? []));
      this.request = { ...request, context: context ?? request.context, afterMs, replace: false };
    }
    this.#tryNext();
  }

  /**
   * Fetches from the other replicas the versions that the client has seen but this node lacks. The new version must get
   * a later write time than these. It can also replace the client's own last write only if this replica holds it.
   */
  #catchUp(): void {
    this.coordinator.renew(this); // a new request number: late answers without values are ignored
    const work = this.#read(this.preferenceList.replicas.length, false);
    this.#phase = { name: "catching-up", work };
    this.#endCatchUp(work);
  }

  /**
   * Stops fetching missing versions when the replicas have answered or the wait is over. Stores the merge of the
   * fetched objects, and then creates the new version.
   */
  #endCatchUp(read: KeyRead): void {
    const { self } = this.peers;
    // If no other replica answers, this node may be cut off and unable to get W acknowledgements. Then another node
    // should try the write.
    const isHeard = read.heard.some((node) => node !== self);
    const isAnswerMissing = !isHeard && this.requestOptions.needed > 1 &&
      this.preferenceList.replicas.length > 1;
    const timeoutMs = CATCH_UP_MS +
      (isAnswerMissing ? LOST_MS + carryMs(this.request.value?.length ?? 0) : 0);
    if (read.isAwaited && this.peers.now() < read.askedAt + timeoutMs && !this.#hasCaughtUp(read)) return;
    if (isAnswerMissing) {
      const message = "no other replica of the key answers";
      this.#lastFailure = { ok: false, code: "quorum-unmet", message, definite: true };
      return this.#tryNext();
    }
    const found = read.quorum.response();
    if (found !== null) {
      const { partition, epoch } = this.preferenceList;
      const merged = { object: encodeObject(found), gcRound: read.quorum.gcRound };
      const write = { ...merged, key: this.request.key, partition, epoch, correlationId: 0, from: self };
      if (this.#standsInFor === null) this.peers.write(self, write);
      else this.peers.keepHint(self, this.#standsInFor, write);
    }
    this.#createAt(self, true);
  }

  /** Whether the answers so far have all versions that the client has seen. */
  #hasCaughtUp({ quorum }: KeyRead): boolean {
    const { key, context } = this.request;
    const vector = quorum.response()?.vector ?? [];
    const seen = context && decodeSeen(context, key, this.preferenceList.ring.clusterId);
    return seen !== null && descends(vector, seen.vector) &&
      (seen.own === undefined || covers(vector, seen.own));
  }
}
