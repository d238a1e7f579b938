/**
 * The common part of the replica store and the hint store. Both read objects from an engine, create versions with
 * unique ids, and answer coordinators.
 */

import type { Engine } from "../../storage/engine/engine.ts";
import type { CoordinatorProtocol } from "../messages/coordinator_protocol.ts";
import { counterOf, type VersionVector } from "../dynamo/object/version_vector.ts";
import { Dots, newWriterId } from "../dynamo/object/dots.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import type { Ref } from "../runtime/messages.ts";
import { CommitGroups, type Space, type Waiter } from "./commit_groups.ts";
import type { VersionAnswer } from "../messages/store_protocol.ts";
import type { PhaseResult } from "../dynamo/atomic/leader.ts";
import { NO_REPLY, type PeerProbe, type ReplicaRead, type ReplicaWrite } from "../messages/key_requests.ts";
import type { ReadAnswer, WriteAnswer, WriteRefusal } from "../dynamo/quorum/answers.ts";
import { Records, type RecordWriter } from "./records.ts";
import type { NodeContext } from "../messages/directory.ts";

/** Why a store refuses a write. `epoch` is the epoch of the store's ring, and only set for the code `wrong-epoch`. */
export interface StoreRefusal {
  readonly code: WriteRefusal;
  readonly epoch?: number;
}

export class ObjectStore extends Records {
  /** Gives each version that this store creates a unique id (a dot). */
  readonly dots: Dots;
  /** Writes records, and acknowledges them when they are durable. */
  readonly groups: CommitGroups;
  readonly #coordinators = new Map<NodeId, Ref<CoordinatorProtocol>>();

  /** @param index if given, all writes go through it, so that it can add its index records (replica store only) */
  constructor(
    readonly node: NodeId,
    engine: Engine,
    readonly context: Pick<NodeContext, "environment" | "log" | "ref" | "crash">,
    space?: Space,
    maxReadersBytes?: number,
    index?: RecordWriter,
  ) {
    const { log, environment: { clock, random } } = context;
    super(engine, log, clock, index);
    this.dots = new Dots(() => newWriterId(random));
    this.groups = new CommitGroups(
      this,
      log,
      (...group) => this.#answerGroup(...group),
      context.crash,
      space,
      maxReadersBytes,
      index !== undefined && engine.localRecords !== undefined,
    );
  }

  override isDiskSlow(): boolean {
    return this.engine.prefetching !== undefined && this.context.environment.disk.isSlow();
  }

  /** Why the store refuses new values: the engine's reason, or a full disk. Null while the store accepts them. */
  get refusing(): string | null {
    return this.engine.stats().refusing ?? this.groups.space?.refusal ?? null;
  }

  /** See `Engine.whyFailing`. */
  get failing(): string | null {
    return this.engine.whyFailing();
  }

  /** Makes everything durable and closes the engine. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.engine.close();
  }

  /**
   * Gives the store a new writer id if the version vector `seen` counts more versions for the current id than the store
   * has created. Otherwise the store could issue the same version id twice. Returns whether the id was changed.
   */
  renewIfAhead(seen: VersionVector): boolean {
    if (!this.dots.isAhead(seen)) return false;
    const { writerId, issued } = this.dots;
    const message =
      "a version vector has versions that this store never issued; the store takes a new writer id";
    this.alarm(message, { writerId, issued, seen: counterOf(seen, writerId) });
    this.dots.renew();
    return true;
  }

  /** Decodes the object of a write. If it is damaged or `refusal` is not null, refuses the write and returns null. */
  accept(body: ReplicaWrite, refusal: StoreRefusal | null): StoredObject | null {
    const object = refusal === null ? this.decode(body.object) : null;
    if (object !== null && !this.renewIfAhead(object.vector)) return object;
    const reason = refusal ?? { code: object === null ? "corrupt" : "future-dot" };
    this.answerWrite(body, { ok: false, definite: true, ...reason });
    return null;
  }

  answerRead({ correlationId, from, span }: ReplicaRead, answer: ReadAnswer): void {
    span?.end(answer.ok ? null : answer.code);
    this.#coordinator(from).tell("replicaRead", { correlationId, replica: this.node, answer });
  }

  answerWrite({ correlationId, from, span }: Waiter, answer: WriteAnswer): void {
    span?.end(answer.ok ? null : answer.code);
    if (correlationId === NO_REPLY) return;
    this.#coordinator(from).tell("replicaWrote", { correlationId, replica: this.node, answer });
  }

  /** Answers all writes of one group commit. These writes have either become durable together or failed together. */
  #answerGroup(waiters: readonly Waiter[], answer: WriteAnswer): void {
    if (!answer.ok) return waiters.forEach((waiter) => this.answerWrite(waiter, answer));
    const stored = new Map<NodeId, number[]>();
    for (const waiter of waiters) {
      const { correlationId, from, span, term, hasUnseen } = waiter;
      if (term !== undefined) {
        this.answerWrite(waiter, { ok: true, term, hasNoUnseen: !hasUnseen });
        continue;
      }
      span?.end();
      const correlationIds = stored.get(from);
      if (correlationIds !== undefined) correlationIds.push(correlationId);
      else if (correlationId !== NO_REPLY) stored.set(from, [correlationId]);
    }
    for (const [node, correlationIds] of stored) {
      this.#coordinator(node).tell("stored", { correlationIds, replica: this.node });
    }
  }

  /** Tells this node's coordinator that a version was created, or why no version was created. */
  answerCreated(correlationId: number, answer: VersionAnswer): void {
    this.#coordinator(this.node).tell("created", { correlationId, answer });
  }

  /**
   * Sends this node's coordinator the result of one step of an atomic change: claiming a term or creating a version.
   */
  answerPhase(correlationId: number, answer: PhaseResult<object>): void {
    this.#coordinator(this.node).tell("phaseDone", { correlationId, answer });
  }

  answerProbe({ from, sentAtUs }: PeerProbe): void {
    this.#coordinator(from).tell("probed", { from: this.node, sentAtUs });
  }

  #coordinator(node: NodeId): Ref<CoordinatorProtocol> {
    let ref = this.#coordinators.get(node);
    if (ref === undefined) {
      ref = this.context.ref({ node, actor: "coordinator" });
      this.#coordinators.set(node, ref);
    }
    return ref;
  }
}
