/**
 * One read of a key: R replicas must answer (Dynamo, section 4.5). Client reads use this, and so do writes that must
 * first know what the replicas hold.
 *
 * While the replicas agree, it would be a waste of time to ask all N of them. So only R are asked at first. This node
 * is one of them if it is a replica, and the choice of the others rotates from read to read. The remaining replicas are
 * asked if an answer is late or missing. They are also asked if the answers differ, because then they may be stale,
 * too. If any member seems to be away, all replicas are asked at once. An answer is late if it takes much longer than
 * usual: see `PeerTable.timeoutMs`.
 *
 * An atomic read fetches the values from one replica, its source, and asks the others only for their versions. The
 * source is this node if it is a replica. If the source fails or is late, the next replica that is asked becomes a
 * source, too. A replica whose versions are newer than the source's is asked again, for its values. `ReadQuorum`
 * decides when an answer without values counts.
 *
 * If replicas are away and the read is sloppy, the nodes that may hold hints for these replicas are asked, too.
 */

import type { ReplicaRead } from "../messages/key_requests.ts";
import type { ReadAnswer } from "../dynamo/quorum/answers.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { OpenSpan } from "../runtime/tracing.ts";
import type { PeerTable } from "./peer_table.ts";
import type { PreferenceList } from "../dynamo/ring/preference_list.ts";
import { ReadQuorum } from "../dynamo/quorum/read_quorum.ts";
import { carryMs, LOST_MS, Resend } from "./resend.ts";
import { majorityOf } from "../dynamo/atomic/reading.ts";

/** The conditions under which a read succeeds. */
export interface KeyReadOptions {
  readonly needed: number;
  /** Whether each list of owners needs a majority, whatever `needed` says. */
  readonly isMajority?: boolean;
  /** Whether a stand-in that holds a hint for the key may count towards R, in place of a replica that is down. */
  readonly sloppy: boolean;
  /**
   * Whether to wait until the deadline for nodes that do not answer. By default, the read gives up after a second. A
   * read of a majority always does: nothing is written yet, so the client can learn quickly that the call has failed.
   */
  readonly patient?: boolean;
  /** For the read of a write: the size of the value. A large value gives the nodes more time to answer. */
  readonly valueBytes?: number;
}

/** How many of these owners must answer. While a cluster grows, a partition may have fewer than R or W owners. */
export function quorumSize({ needed, isMajority }: KeyReadOptions, { length }: readonly NodeId[]): number {
  return isMajority ? majorityOf(length) : Math.min(needed, length);
}

/** The shortest time that a read waits for the first R replicas before it also asks the remaining ones. */
const LATE_MS = 25;
/** A read asks the remaining replicas after this time at the latest, so that they can answer before the read fails. */
const LATEST_MS = LOST_MS / 4;
const SILENT: ReadAnswer = { ok: false, code: "unavailable" };

export class KeyRead {
  readonly preferenceList: PreferenceList;
  readonly quorum: ReadQuorum;
  readonly askedAt: number;
  /** The nodes that have answered this read. A node that is unavailable or overloaded does not count. */
  readonly heard: NodeId[] = [];
  readonly #read: ReplicaRead;
  /** Decides when to repeat the read at nodes that have not answered. Null until the read has taken `LATE_MS`. */
  #resend: Resend | null = null;
  #answerBytes = 0;
  /** How many replicas were too busy to answer. */
  #busy = 0;
  /** Whether this read was also sent to nodes that may hold hints for the replicas that are away. */
  #isWide = false;
  /** The replicas in the order in which they are asked. The first `#asked` of them were asked already. */
  readonly #order: readonly NodeId[];
  #asked = 0;
  /** True until an answer is late, missing or an error. Until then, the read assumes that R replicas will answer. */
  #isHopeful = true;
  /** The replicas that an atomic read has asked for their values. Null for other reads, which ask all in one way. */
  readonly #sources: NodeId[] | null;
  /** Whether the read has waited longer than answers usually take. */
  #isLate = false;

  /** Starts the read. Asks R replicas, or all replicas if any member of the cluster seems to be down. */
  constructor(
    readonly peers: PeerTable,
    question: Pick<ReplicaRead, "key" | "correlationId" | "deadline" | "withoutValues" | "isAtomic">,
    readonly requestOptions: KeyReadOptions,
    readonly span?: OpenSpan,
  ) {
    const { partition, epoch, replicas } = this.preferenceList = peers.preferenceListOf(question.key);
    const needed = quorumSize(requestOptions, replicas);
    const { key, correlationId, deadline, withoutValues, isAtomic } = question;
    this.quorum = new ReadQuorum({ needed, replicas, ignoresValues: withoutValues });
    this.#sources = isAtomic ? [] : null;
    const read = {
      key,
      correlationId,
      deadline,
      partition,
      epoch,
      from: peers.self,
      withoutValues,
      isAtomic,
    };
    this.#read = span === undefined ? read : { ...read, trace: span.trace };
    this.askedAt = peers.now();
    this.#order = peers.inTurn(this.preferenceList);
    this.#ask(needed);
    if (!peers.areAllThere) this.#askOthers();
  }

  /** Asks more replicas, until `count` of them were asked. */
  #ask(count: number): void {
    while (this.#asked < count) {
      const replica = this.#order[this.#asked++]!;
      if (this.#sources?.every((one) => !this.quorum.hasMerged(one) && !this.#isExpected(one))) {
        this.#sources.push(replica);
      }
      if (this.#send(replica)) {
        if (!this.peers.isDown(replica)) continue;
        this.quorum.doubt(replica);
      }
      this.#widen();
      this.#askOthers();
    }
  }

  /** Asks a replica. If the request cannot be sent, counts the replica as failed and returns false. */
  #send(replica: NodeId): boolean {
    if (this.peers.read(replica, this.#questionFor(replica))) return true;
    this.#add(replica, { ok: false, code: this.peers.whyUnsent(replica) });
    return false;
  }

  #questionFor(replica: NodeId): ReplicaRead {
    const isShort = this.#sources !== null && !this.#sources.includes(replica);
    return isShort ? { ...this.#read, withoutValues: true } : this.#read;
  }

  /** Whether the answer of a replica is still missing, and will probably come soon. */
  #isExpected(replica: NodeId): boolean {
    return !this.#isLate && this.quorum.silent().includes(replica) && !this.peers.isDown(replica) &&
      !this.peers.lost.has(replica);
  }

  /**
   * Asks replicas that have sent only their versions for the values, unless a source may still bring these. The read
   * does not wait for its first source if the other answers would be enough.
   */
  #fetchValues(): void {
    const sources = this.#sources;
    if (sources === null) return;
    for (const replica of this.quorum.lackingValues()) {
      if (sources.includes(replica)) continue;
      const awaited = this.#hasEnoughVersions() ? this.quorum.lackingValues() : sources;
      if (awaited.some((one) => sources.includes(one) && this.#isExpected(one))) return;
      sources.push(replica);
      this.span?.note("values_from", this.peers.nameOf(replica));
      if (!this.#send(replica)) this.#askOthers();
    }
  }

  /** Whether the answers so far would be enough if the read held their values. */
  #hasEnoughVersions(): boolean {
    const { quorum, requestOptions, preferenceList } = this;
    return quorum.enough() ||
      quorum.answered + quorum.lackingValues().length >= quorumSize(requestOptions, preferenceList.replicas);
  }

  /** Called when an answer is missing or may never come. Asks the replicas that were not asked yet. */
  #askOthers(): void {
    this.#isHopeful = false;
    this.#ask(this.#order.length);
  }

  onAnswer(node: NodeId, answer: ReadAnswer): void {
    const isHeard = answer.ok || answer.code !== "unavailable" && answer.code !== "overloaded";
    if (isHeard && !this.heard.includes(node)) this.heard.push(node);
    if ("object" in answer && answer.object !== null) {
      this.#answerBytes = Math.max(this.#answerBytes, answer.object.length);
    }
    this.#add(node, answer);
    const haveAllAnswered = this.quorum.settled(
      this.#order.length - this.#asked + this.quorum.lackingValues().length,
    );
    if (!answer.ok || haveAllAnswered && !this.#hasEnoughVersions()) this.#askOthers();
    this.#fetchValues();
  }

  #add(node: NodeId, answer: ReadAnswer): void {
    if (!answer.ok && answer.code === "overloaded" && this.quorum.silent().includes(node)) this.#busy++;
    this.quorum.add(node, answer);
  }

  onPeerLost(node: NodeId): void {
    // The versions that the node has sent stay valid, and a source may still bring their values.
    if (this.#sources?.includes(node) || !this.quorum.lackingValues().includes(node)) {
      this.quorum.add(node, SILENT);
    }
    if (!this.preferenceList.replicas.includes(node)) return;
    this.#askOthers();
    this.#fetchValues();
    this.#widen();
  }

  /** Whether all replicas that were asked have answered. */
  get isSettled(): boolean {
    return this.quorum.settled(this.#order.length - this.#asked);
  }

  /** Called after the client is answered. If one replica is stale, reads the remaining ones too, for read repair. */
  lookForStale(): void {
    if (this.#asked < this.#order.length && this.quorum.repairs().length > 0) this.#askOthers();
  }

  /** Called periodically. If answers are late, asks the remaining replicas and repeats unanswered requests. */
  onSweep(nowMs: number): void {
    const waitedMs = nowMs - this.askedAt;
    if (waitedMs < LATE_MS) return;
    this.#isHopeful = false;
    const timeoutMs = this.peers.timeoutMs(this.#order);
    if (waitedMs >= Math.min(timeoutMs, LATEST_MS)) {
      this.#isLate = true;
      this.#askOthers();
      this.#fetchValues();
    }
    this.#resend ??= new Resend(this.askedAt, 0, timeoutMs);
    this.#resend.expect(this.#answerBytes);
    if (!this.#resend.isDue(nowMs)) return;
    for (const replica of this.quorum.silent()) {
      this.quorum.doubt(replica);
      this.span?.note("sent_again", this.peers.nameOf(replica));
      this.peers.read(replica, this.#questionFor(replica));
    }
    for (const standIn of this.quorum.silentStandIns()) this.peers.readHints(standIn, this.#read);
    this.#widen();
  }

  /** `enough`: R replicas have answered. `impossible`: R replicas can no longer answer. `open`: neither. */
  state(): "open" | "enough" | "impossible" {
    if (this.quorum.enough()) return "enough";
    if (this.#isHopeful) return "open";
    const isImpossible = () => this.quorum.impossible((node) => this.isLost(node));
    return isImpossible() && !(this.#widen() && !isImpossible()) ? "impossible" : "open";
  }

  /** Whether a node has not answered for so long that this read no longer waits for it. */
  isLost(node: NodeId): boolean {
    const timeoutMs = LOST_MS + carryMs(this.requestOptions.valueBytes ?? 0);
    const { patient, isMajority } = this.requestOptions;
    return this.peers.isLost(node, this.askedAt, timeoutMs) && (!patient || isMajority === true);
  }

  /** Whether at least one more node may still answer. */
  get isAwaited(): boolean {
    return [...this.quorum.silent(), ...this.quorum.silentStandIns()].some((node) => !this.isLost(node));
  }

  /** Whether R replicas could answer if none were too busy. Then the read fails as `overloaded`. */
  get isOverloaded(): boolean {
    return this.#busy > 0 &&
      this.#busy + this.quorum.possible((node) => this.isLost(node)) >= this.requestOptions.needed;
  }

  /** The error message for a read that fails because fewer than R replicas can answer. */
  get shortage(): string {
    const possible = this.quorum.possible((node) => this.isLost(node));
    const { replicas: { length } } = this.preferenceList;
    return `only ${possible} of ${length} replicas can answer a read, and ${this.requestOptions.needed} must`;
  }

  /** Asks the nodes that may hold hints, at most once. Returns whether any node was asked. */
  #widen(): boolean {
    if (!this.requestOptions.sloppy || this.#isWide || this.quorum.enough()) return false;
    this.#isWide = true;
    const asked = this.preferenceList.nearestHintHolders((id) => this.peers.isDown(id));
    this.quorum.widen(asked);
    for (const node of asked) {
      this.span?.note("stand_ins", this.peers.nameOf(node));
      if (!this.peers.readHints(node, this.#read)) this.quorum.add(node, SILENT);
    }
    return asked.length > 0;
  }
}
