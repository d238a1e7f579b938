/**
 * The replication of one version (Dynamo, sections 4.5 and 4.6). The merged object is sent to all owners of the
 * key, and W of them must have it on stable storage.
 *
 * If an owner seems to be down or does not answer, the next healthy node keeps the object for it as a hint
 * (`actors/repair/handoff.ts`). A sloppy write can count this stand-in in place of the owner. A strict write also
 * leaves hints, but never counts them. A term leaves no hints: its leader sends it again to an owner that it needs.
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import { isTermKey } from "../dynamo/object/stored_key.ts";
import type { ReplicaWrite } from "../messages/key_requests.ts";
import type { WriteAnswer } from "../dynamo/quorum/answers.ts";
import type { OpenSpan } from "../runtime/tracing.ts";
import { type KeyReadOptions, quorumSize } from "./key_read.ts";
import type { PeerTable } from "./peer_table.ts";
import type { PreferenceList } from "../dynamo/ring/preference_list.ts";
import { carryMs, LOST_MS, Resend } from "./resend.ts";
import { type WriteFailure, WriteQuorum } from "../dynamo/quorum/write_quorum.ts";

/** The object to replicate. `correlationId` is a request id, which the replicas repeat in their answers. */
export type ReplicatedVersion = Pick<
  ReplicaWrite,
  "key" | "object" | "gcRound" | "correlationId" | "isAtomic"
>;

/** The state of a write when its replication begins. */
interface ReplicationOptions {
  /** Whether this node's store has the object already. */
  readonly isStored: boolean;
  /** The owner for which this node keeps the object as a hint; null if this node does not stand in for an owner. */
  readonly standsInFor: NodeId | null;
  readonly span: OpenSpan | undefined;
}

/** After a write has waited this long, the coordinator starts checking whether W acknowledgements are possible. */
const LATE_MS = 100;
const UNSENT = { ok: false, code: "unavailable", definite: true } as const;
const LOST: WriteAnswer = { ok: false, code: "unavailable", definite: false };

export class Replication {
  readonly preferenceList: PreferenceList;
  readonly quorum: WriteQuorum;
  readonly #write: ReplicaWrite;
  /** Decides when to resend the object to nodes that have not answered. Null until the write has taken `LATE_MS`. */
  #resend: Resend | null = null;
  readonly #sentAt: number;
  /** True until a node is unreachable, late or refuses. Until then, `outcome` assumes that W nodes will acknowledge. */
  #isHopeful: boolean;

  constructor(
    readonly peers: PeerTable,
    version: ReplicatedVersion,
    readonly requestOptions: KeyReadOptions,
    readonly options: ReplicationOptions,
  ) {
    const { sloppy } = requestOptions;
    const { isStored, standsInFor, span } = options;
    const { partition, epoch, replicas, others, recipients } = this.preferenceList = peers.preferenceListOf(
      version.key,
    );
    const { key, object, gcRound, correlationId, isAtomic } = version;
    const write = { key, object, gcRound, correlationId, partition, epoch, from: peers.self, isAtomic };
    this.#write = span === undefined ? write : { ...write, trace: span.trace };
    const quorum = { needed: quorumSize(requestOptions, replicas), replicas, sloppy };
    this.quorum = new WriteQuorum(
      others.length === 0
        ? quorum
        : { ...quorum, others: { needed: quorumSize(requestOptions, others), replicas: others } },
    );
    if (standsInFor !== null) this.quorum.standIn(peers.self, standsInFor);
    this.#sentAt = peers.now();
    this.#isHopeful = peers.areAllThere;
    for (const replica of recipients) {
      if (this.#isAway(replica)) this.quorum.doubt(replica);
      if (isStored && replica === peers.self || peers.write(replica, this.#write)) continue;
      this.#isHopeful = false;
      this.quorum.doubt(replica);
      this.quorum.add(replica, { ...UNSENT, code: peers.whyUnsent(replica) });
    }
    this.#findStandIns();
  }

  /** `enough` if W nodes have the object; a failure if fewer than W can still store it; otherwise null. */
  outcome(): "enough" | WriteFailure | null {
    if (this.quorum.enough()) return "enough";
    if (this.#isHopeful) return null;
    const isLost = (node: NodeId) => this.#isLost(node);
    return this.quorum.impossible(isLost) ? this.quorum.failure(isLost) : null;
  }

  onAnswer(node: NodeId, answer: WriteAnswer): void {
    this.quorum.add(node, answer);
    if (answer.ok) return;
    this.#isHopeful = false;
    if (answer.code === "unavailable" || answer.code === "unreadable") this.quorum.doubt(node);
    this.#findStandIns();
  }

  /**
   * Called when the connection to `node` is lost; that node may still have stored the object. If `node` is this node,
   * its store has lost data, and its earlier acknowledgement of this write no longer counts.
   */
  onPeerLost(node: NodeId): void {
    if (node === this.peers.self) this.quorum.forget(node);
    this.onAnswer(node, LOST);
  }

  /** Called periodically. If acknowledgements are late, resends the object to the nodes that have not answered. */
  onSweep(nowMs: number): void {
    if (nowMs < this.#sentAt + LATE_MS) return;
    this.#isHopeful = false;
    const { length } = this.#write.object;
    this.#resend ??= new Resend(this.#sentAt, length, this.peers.timeoutMs(this.preferenceList.recipients));
    if (!this.#resend.isDue(nowMs)) return;
    for (const replica of this.quorum.silent()) {
      this.quorum.doubt(replica);
      this.options.span?.note("sent_again", this.peers.nameOf(replica));
      this.peers.write(replica, this.#write);
    }
    for (const [standIn, replica] of this.quorum.silentStandIns()) {
      this.peers.keepHint(standIn, replica, this.#write);
    }
    this.#findStandIns(true);
  }

  /** Whether a node has not answered for so long that this write no longer waits for it. */
  #isLost(node: NodeId): boolean {
    const timeoutMs = LOST_MS + carryMs(this.#write.object.length);
    return this.peers.isLost(node, this.#sentAt, timeoutMs) && !this.requestOptions.patient;
  }

  /** Whether a node is down, or has stopped answering although the gossiper has not noticed that yet. */
  #isAway(node: NodeId): boolean {
    return this.peers.isDown(node) || this.peers.lost.has(node) && this.#isLost(node);
  }

  /**
   * Sends the object to a stand-in for each replica that is probably down and has no stand-in yet. With `impatient`, a
   * replica gets another stand-in if its first one has not answered.
   */
  #findStandIns(impatient = false): void {
    const { peers } = this;
    for (const replica of this.quorum.wanting(impatient)) {
      if (isTermKey(this.#write.key)) return;
      while (true) {
        const standIn = this.preferenceList.nextStandIn(
          (id) => this.#isAway(id),
          replica,
          this.quorum.standIns(),
        );
        if (standIn === undefined) return;
        this.quorum.standIn(standIn, replica);
        this.options.span?.note("stand_ins", `${peers.nameOf(standIn)} for ${peers.nameOf(replica)}`);
        if (peers.keepHint(standIn, replica, this.#write)) break;
        this.quorum.add(standIn, UNSENT);
      }
    }
  }
}
