/**
 * A client's read while it is under way. The client gets its answer once R replicas have answered. The read then waits
 * a little longer for the other replicas, and repairs replicas that are stale (Dynamo, sections 4.5 to 4.7).
 */

import type { ReadAnswer } from "../dynamo/quorum/answers.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { canExpire, seenByReader, shownValues } from "../dynamo/object/conflicts.ts";
import { encodeContext } from "../dynamo/object/context.ts";
import type { CoordinatorOptions, OperationHost } from "./coordinator.ts";
import { KeyRead, type KeyReadOptions } from "./key_read.ts";
import type { PreferenceList } from "../dynamo/ring/preference_list.ts";
import { type GetOutcome, type GetRequest, NOT_FINAL } from "../messages/coordinator_protocol.ts";
import { countsForRead, isFinal, needsTombstone } from "../dynamo/atomic/reading.ts";
import { laterTerm } from "../dynamo/atomic/term.ts";
import { NO_TERM } from "../dynamo/object/winner.ts";
import { summarizeRead, uncounted } from "./leader_operations.ts";

/** How long a read still waits for slow replicas after the client has its answer, to repair them. */
const LINGER_MS = 250;
const NOTHING: GetOutcome = { ok: true, values: [], context: new Uint8Array(0) };

type GetPhase =
  /** The client waits for its answer. */
  | { readonly name: "reading" }
  /** The client has its answer. The read waits for slow replicas until `endsAt`. */
  | { readonly name: "lingering"; readonly endsAt: number }
  /** The read is over, and no longer waits for slow replicas. */
  | { readonly name: "ended" };

const READING: GetPhase = { name: "reading" };
const ENDED: GetPhase = { name: "ended" };

export class GetOperation {
  /** When the read began, on the coordinator's clock. */
  readonly begunAt: number;
  /** Whether a replica has a newer ring than this node. The read starts again when that ring arrives here. */
  outdated = false;
  #phase = READING;
  #read!: KeyRead;
  /** For a linearizable read: the highest term that a replica has named. */
  #term = NO_TERM;

  constructor(
    readonly request: GetRequest,
    readonly requestOptions: KeyReadOptions,
    public correlationId: number,
    readonly coordinator: OperationHost,
    readonly options: Pick<CoordinatorOptions, "budget" | "conflicts" | "wallMs">,
  ) {
    this.begunAt = coordinator.peers.now();
  }

  /** Asks the replicas. Called again if the read must start again under a newer ring. */
  start(): void {
    const { key, deadline, span, isLinearizable: isAtomic } = this.request;
    this.outdated = false;
    this.#read = new KeyRead(
      this.coordinator.peers,
      { key, correlationId: this.correlationId, deadline, isAtomic },
      this.requestOptions,
      span,
    );
    this.#conclude();
  }

  get preferenceList(): PreferenceList {
    return this.#read.preferenceList;
  }

  get answered(): boolean {
    return this.#phase !== READING;
  }

  /** Whether the client has its answer, and the read no longer waits for any replica. */
  get settled(): boolean {
    return this.#phase === ENDED || this.answered && this.#read.isSettled;
  }

  onReplicaRead(replica: NodeId, answer: ReadAnswer): void {
    if (this.request.isLinearizable) {
      if (!countsForRead(answer, null)) answer = uncounted(answer);
      else if (answer.ok) this.#term = laterTerm(this.#term, answer.term ?? NO_TERM);
    }
    this.#read.onAnswer(replica, answer);
    this.#conclude();
  }

  onPeerLost(replica: NodeId): void {
    this.#read.onPeerLost(replica);
    this.#conclude();
  }

  onSweep(now: number): void {
    if (this.#phase.name === "lingering" && now >= this.#phase.endsAt) this.#phase = ENDED;
    if (this.answered || this.outdated) return;
    this.#read.onSweep(now);
    this.#conclude();
  }

  /** Called when the deadline has passed. The read fails, unless the client already has its answer. */
  expire(): void {
    if (!this.answered) this.#fail(this.#read.state() === "impossible" ? "quorum-unmet" : "timeout");
  }

  /** Sends the merged object to the stale replicas. */
  repair(): void {
    const { quorum, quorum: { gcRound }, preferenceList: { partition, epoch } } = this.#read;
    const { coordinator: { peers }, options: { budget } } = this;
    for (const { replica, object } of quorum.repairs()) {
      // Skip the repair if the budget for background work is spent: the next read or anti-entropy will do it.
      if (budget.trySpend(object.length)) {
        peers.counts.readRepairs++;
        const { key } = this.request;
        peers.write(replica, { key, object, gcRound, partition, epoch, correlationId: 0, from: peers.self });
      } else peers.counts.repairsLeft++;
    }
  }

  #conclude(): void {
    if (this.answered) return;
    const state = this.#read.state();
    if (state === "impossible" && !this.outdated) this.#fail("quorum-unmet");
    if (state !== "enough") return;
    const object = this.#read.quorum.response();
    const nowMs = object?.siblings.some(canExpire) ? this.#begunWallMs() : -Infinity;
    if (this.request.isLinearizable && !this.#isFinal(nowMs)) return this.#answer(NOT_FINAL);
    this.#read.lookForStale();
    if (object === null) return this.#answer(NOTHING);
    const shown = shownValues(this.options.conflicts, object, () => nowMs);
    const { values } = shown;
    const seen = seenByReader(object, shown, this.#read.quorum.isUnanimous);
    const context = encodeContext(seen, this.request.key, this.#read.preferenceList.ring.clusterId);
    this.#answer(
      object.siblings.length < 2 ? { ok: true, values, context } : { ok: true, ...shown, context },
    );
  }

  /** Whether a linearizable read may answer. Without the cluster's time, it cannot tell whether a value has expired. */
  #isFinal(nowMs: number | null): boolean {
    const reading = summarizeRead(this.#read, this.#term);
    return isFinal(reading) && nowMs !== null && !needsTombstone(reading.object, nowMs);
  }

  /**
   * The cluster's time when the read began; null if it is unknown. Expiry is judged at this time, because a client may
   * have extended the time to live since the replicas answered.
   */
  #begunWallMs(): number | null {
    const wallMs = this.options.wallMs();
    return wallMs === null ? null : wallMs - (this.coordinator.peers.now() - this.begunAt);
  }

  #fail(code: "quorum-unmet" | "timeout"): void {
    const { quorum: { answered }, shortage } = this.#read;
    const { needed } = this.requestOptions;
    const message = code === "quorum-unmet"
      ? shortage
      : `${answered} of ${needed} needed replicas answered the read in time`;
    const isOverloaded = code === "quorum-unmet" && this.#read.isOverloaded;
    this.#answer({
      ok: false,
      code: isOverloaded ? "overloaded" : code,
      message,
      definite: true,
      answered,
      needed,
    });
  }

  #answer(outcome: GetOutcome): void {
    this.#phase = { name: "lingering", endsAt: this.coordinator.peers.now() + LINGER_MS };
    this.coordinator.answer(this, outcome);
  }
}
