/**
 * The requests that the coordinator makes for the actor `leader`: a read and a write that need majorities under a term,
 * and the question whether a node answers. `actors/dynamo/atomic/reading.ts` decides which answers count.
 */

import type { Setback, StepResult } from "../dynamo/atomic/leader.ts";
import {
  areEqual,
  countsForRead,
  countsForWrite,
  majorityOf,
  type MajorityReading,
  STALL_MS,
} from "../dynamo/atomic/reading.ts";
import { laterTerm } from "../dynamo/atomic/term.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { NO_TERM, type Term } from "../dynamo/object/winner.ts";
import type { ReadAnswer, WriteAnswer } from "../dynamo/quorum/answers.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import type { PreferenceList } from "../dynamo/ring/preference_list.ts";
import type { CoordinatorProtocol, LeaderRequest } from "../messages/coordinator_protocol.ts";
import { KeyRead, type KeyReadOptions } from "./key_read.ts";
import type { PeerTable } from "./peer_table.ts";
import { Replication } from "./replication.ts";

const SILENT: ReadAnswer = { ok: false, code: "unavailable" };
const OTHER_TERM: WriteAnswer = { ok: false, code: "other-term", definite: false };

/** What a read records in place of an answer that does not count. The object of such an answer is not merged. */
export function uncounted(answer: ReadAnswer): ReadAnswer {
  return "object" in answer ? SILENT : answer;
}

/** Summarizes a read that has its majority. `term` is the highest term that the answers have named. */
export function summarizeRead({ quorum, preferenceList }: KeyRead, term: Term): MajorityReading {
  const isEqual = areEqual(quorum.isUnanimous, preferenceList.others.length > 0);
  return {
    object: quorum.response(),
    gcRound: quorum.gcRound,
    term,
    isEqual,
    hasLateCopy: quorum.hasLateCopy,
  };
}

/** What a read and a write of a leader have in common. The coordinator calls the public methods. */
export abstract class LeaderOperation<R extends LeaderRequest = LeaderRequest, T = never> {
  readonly begunAt: number;
  /** Whether a replica has a newer ring than this node. The operation starts again when that ring arrives here. */
  outdated = false;
  /** Whether the leader has its result. */
  settled = false;
  preferenceList!: PreferenceList;
  /** The highest term of the replicas that did not count because of their term; undefined if there was none. */
  #otherTerm: Term | undefined;

  constructor(
    readonly request: R,
    public correlationId: number,
    readonly peers: PeerTable,
    readonly report: (result: StepResult<T>) => void,
  ) {
    this.begunAt = peers.now();
  }

  /** Sends the requests. Called again under a newer ring. */
  abstract start(): void;
  abstract onPeerLost(node: NodeId): void;
  abstract onSweep(nowMs: number): void;

  expire(): void {
    this.fail({ code: "timeout", message: "no majority of the key's owners has answered in time" });
  }

  protected get options(): KeyReadOptions {
    const needed = majorityOf(this.peers.preferenceListOf(this.request.key).replicas.length);
    return { needed, isMajority: true, sloppy: false, patient: this.request.patient };
  }

  protected noteOtherTerm(answer: ReadAnswer | WriteAnswer): void {
    if (answer.ok && answer.term !== undefined) {
      this.#otherTerm = laterTerm(this.#otherTerm ?? NO_TERM, answer.term);
    }
  }

  /** Whether a replica did not count because of its term. Then the leader must act, and waiting longer is of no use. */
  protected get hasMetOtherTerm(): boolean {
    return this.#otherTerm !== undefined;
  }

  /** Another owner may lead if this one finds no majority, but not if all are merely busy. */
  protected fail({ code, message, answered, needed }: Omit<Failure, "ok" | "definite">): void {
    const otherTerm = this.#otherTerm;
    const setback: Setback = {
      ok: false,
      code,
      message: message.slice(0, 500),
      definite: true,
      ...(answered !== undefined && needed !== undefined && { answered, needed }),
      ...(code !== "overloaded" && code !== "timeout" && { declined: "unable" }),
      ...(otherTerm !== undefined && { otherTerm }),
    };
    this.end(setback);
  }

  protected end(result: StepResult<T>): void {
    if (this.settled) return;
    this.settled = true;
    this.request.span?.end(result.ok ? null : `${result.code}: ${result.message}`);
    this.report(result);
  }
}

/** Reads a key from a majority that includes this node, and whose replicas all hold the leader's term. */
export class LeaderRead extends LeaderOperation<LeaderRequest, MajorityReading> {
  #read!: KeyRead;
  /** Since when this node's own answer is missing, although a majority has answered or has named another term. */
  #othersDoneAt: number | undefined;

  start(): void {
    const { key, deadline, span } = this.request;
    this.outdated = false;
    this.#othersDoneAt = undefined;
    this.#read = new KeyRead(
      this.peers,
      { key, correlationId: this.correlationId, deadline, isAtomic: true },
      this.options,
      span,
    );
    this.preferenceList = this.#read.preferenceList;
    this.#conclude();
  }

  onReplicaRead(replica: NodeId, answer: ReadAnswer): void {
    const counts = countsForRead(answer, this.request.term);
    if (!counts) this.noteOtherTerm(answer);
    this.#read.onAnswer(replica, counts ? answer : uncounted(answer));
    this.#conclude();
  }

  onPeerLost(node: NodeId): void {
    this.#read.onPeerLost(node);
    this.#conclude();
  }

  onSweep(nowMs: number): void {
    if (this.outdated) return;
    this.#read.onSweep(nowMs);
    this.#conclude();
  }

  /** Whether the leader's own answer is in. Only its own store is sure to hold every version of its term. */
  includesSelf(): boolean {
    return this.#read.quorum.hasMerged(this.peers.self);
  }

  #conclude(): void {
    const read = this.#read;
    const state = read.state();
    if (state === "enough" && this.includesSelf()) {
      return this.end({ ok: true, ...summarizeRead(read, this.request.term) });
    }
    if (this.outdated) return;
    const { peers: { self }, options: { needed } } = this;
    const silent = read.quorum.silent();
    const nowMs = this.peers.now();
    const waitsForSelf = !this.includesSelf() && (state === "enough" || this.hasMetOtherTerm);
    const isStalled = waitsForSelf && nowMs - (this.#othersDoneAt ??= nowMs) >= STALL_MS;
    if (isStalled || !this.includesSelf() && !silent.includes(self)) {
      this.fail({ code: "unavailable", message: "this node cannot read its copy of the key now" });
    } else if (
      state === "impossible" ||
      state === "open" && this.hasMetOtherTerm && silent.every((id) => this.peers.isDown(id))
    ) {
      const code = read.isOverloaded ? "overloaded" : "quorum-unmet";
      const message = `an atomic call needs a majority of the key's owners: ${read.shortage}`;
      this.fail({ code, message, answered: read.quorum.answered, needed });
    }
  }
}

/** Sends an object to all owners. Each list of owners needs a majority that knows no later term than the leader's. */
export class LeaderWrite extends LeaderOperation<CoordinatorProtocol["writeAsLeader"][0], object> {
  #replication!: Replication;

  start(): void {
    const { key, object, gcRound, span } = this.request;
    this.outdated = false;
    const version = { key, object, gcRound, correlationId: this.correlationId, isAtomic: true };
    this.#replication = new Replication(this.peers, version, this.options, {
      isStored: false,
      standsInFor: null,
      span,
    });
    this.preferenceList = this.#replication.preferenceList;
    this.#conclude();
  }

  onReplicaWrote(replica: NodeId, answer: WriteAnswer): void {
    const isOwner = this.preferenceList.recipients.includes(replica);
    const isRefused = isOwner && answer.ok && !countsForWrite(answer, this.request.term);
    if (isRefused) this.noteOtherTerm(answer);
    this.#replication.onAnswer(replica, isRefused ? OTHER_TERM : answer);
    this.#conclude();
  }

  onPeerLost(node: NodeId): void {
    this.#replication.onPeerLost(node);
    this.#conclude();
  }

  onSweep(nowMs: number): void {
    if (this.outdated) return;
    this.#replication.onSweep(nowMs);
    this.#conclude();
  }

  #conclude(): void {
    const outcome = this.#replication.outcome();
    if (outcome === "enough") this.end({ ok: true });
    else if (outcome !== null && !this.outdated) {
      this.fail({
        ...outcome,
        message: `an atomic call needs a majority of the key's owners: ${outcome.message}`,
      });
    }
  }
}

/** A node counts as reachable without a probe if it has answered within this time. */
const FRESH_MS = 200;

/** Finds out whether a node answers. It ends when the node has answered anything, or counts as lost. */
export class Probe {
  settled = false;
  readonly outdated = false;
  readonly request = { deadline: Infinity };
  readonly #askedAt: number;

  constructor(
    readonly node: NodeId,
    readonly correlationId: number,
    readonly peers: PeerTable,
    readonly report: (answers: boolean) => void,
  ) {
    this.#askedAt = peers.now();
  }

  start(): void {
    const { node, peers } = this;
    if (peers.isDown(node) || peers.lost.has(node)) this.#end(false);
    else if (peers.hasAnswered(node, this.#askedAt - FRESH_MS)) this.#end(true);
    else if (!peers.ping(node, this.correlationId)) this.#end(false);
  }

  onAnswer(): void {
    this.#end(true);
  }

  onPeerLost(node: NodeId): void {
    if (node === this.node) this.#end(false);
  }

  onSweep(): void {
    if (this.peers.hasAnswered(this.node, this.#askedAt)) this.#end(true);
    else if (this.peers.isLost(this.node, this.#askedAt)) this.#end(false);
  }

  expire(): void {
    this.#end(false);
  }

  #end(answers: boolean): void {
    if (!this.settled) this.report(answers);
    this.settled = true;
  }
}
