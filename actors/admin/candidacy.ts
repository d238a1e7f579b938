/**
 * The state of this node's attempts to join another cluster. `seeds.ts`, `join.ts` and `accept_join.ts` send the
 * messages, and report each event here.
 *
 * | phase      | the node                                   | begins with               | ends with                 |
 * | ---------- | ------------------------------------------ | ------------------------- | ------------------------- |
 * | `asking`   | talks to another cluster about a join      | `beginAsking`             | `endAsking`               |
 * | `in-doubt` | may have been admitted, and must ask again | a start, `openRequest`    | `closeRequest`            |
 * | `seeking`  | looks for a cluster at its seeds           | a start, `resumeSeeking`  | `onJoined`, `stopSeeking` |
 * | `settled`  | tries to join no cluster                   | the end of all the others |                           |
 *
 * A phase takes precedence over those below it in the table. For example, a seeking node asks a seed, gets no answer,
 * and is in doubt. It retries, is definitively refused, and resumes seeking. Only a settled node admits other nodes.
 *
 * In any phase, the node may also be misplaced: it runs alone while another cluster lists its id or its address. Then
 * it serves no keys, and admits no node.
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { HandshakeRefusal } from "./health_inputs.ts";

export const NOT_JOINED = "this node has not joined a cluster";

export type CandidacyPhase = "asking" | "in-doubt" | "seeking" | "settled";

/** One pass over the seeds, in search of a cluster. */
export interface SeedSearch {
  /** The seeds that did not answer. */
  readonly silentSeeds: readonly string[];
  /**
   * This node's rank, which breaks the tie if two new nodes try to join each other. Null if this node is not new or
   * has not searched for a cluster.
   */
  readonly claim: Claim | null;
  /** Whether this node has promised to join another new node. If so, this search must not bootstrap a cluster. */
  readonly hasGivenWay: boolean;
}

export class Candidacy {
  #isAsking = false;
  #inDoubtWith: string | null;
  #isSeeking: boolean;
  #replaces: NodeId | null;
  #search: SeedSearch = { silentSeeds: [], claim: null, hasGivenWay: false };
  #refusal: HandshakeRefusal | null = null;
  #misplaced: HandshakeRefusal | null = null;
  #admissions = 0;
  #waitingCommands = 0;

  /** `asked` is the pending join request that was saved on disk, or null if there is none. */
  constructor(asked: string | null, isSeeking: boolean) {
    const [inDoubtWith = null, replaces = null] = asked?.split(" ") ?? [];
    this.#inDoubtWith = inDoubtWith;
    this.#replaces = replaces;
    this.#isSeeking = isSeeking;
  }

  get phase(): CandidacyPhase {
    if (this.#isAsking) return "asking";
    if (this.#inDoubtWith !== null) return "in-doubt";
    return this.#isSeeking ? "seeking" : "settled";
  }

  /** Whether this node tries to join a cluster, or does not know the outcome of an attempt. */
  get isJoining(): boolean {
    return this.phase !== "settled";
  }

  /**
   * Returns why this node, while it is the only member of its ring, must not serve keys: it may belong in another
   * cluster. Returns null if it may serve them.
   */
  whyNotJoined(): string | null {
    if (this.#misplaced !== null) return this.#misplaced.message;
    if (this.#isSeeking && this.#refusal?.code === "has-data") {
      return `the cluster at ${this.#refusal.by} refuses this node: ${this.#refusal.message}`;
    }
    return this.#isSeeking || this.#inDoubtWith !== null ? NOT_JOINED : null;
  }

  // Phase `seeking`: looking for a cluster at the seeds

  /** Whether the node is looking for a cluster. Stays true even while another phase interrupts the search. */
  get isSeeking(): boolean {
    return this.#isSeeking;
  }

  /** The current search of the seeds, or the most recent one. */
  get search(): SeedSearch {
    return this.#search;
  }

  beginSearch(silentSeeds: readonly string[], claim: Claim | null): void {
    this.#search = { silentSeeds, claim, hasGivenWay: false };
  }

  /**
   * Called when another new node asks to join this one. Returns whether this node should join the other node instead,
   * which it cannot do while the outcome of its own join request is unknown.
   */
  shouldGiveWayTo(rival: Claim): boolean {
    const { claim } = this.#search;
    return claim !== null && this.#inDoubtWith === null && goesFirst(rival, claim);
  }

  giveWay(): void {
    this.#search = { ...this.#search, hasGivenWay: true };
  }

  /** Called when this node has bootstrapped a cluster, or its ring has other members. */
  stopSeeking(): void {
    this.#isSeeking = false;
    this.#refusal = null;
  }

  /** Called when this node is alone in its cluster and finds that a seed belongs to another cluster. */
  resumeSeeking(): void {
    this.#isSeeking = true;
  }

  // Phase `asking`: talking to another cluster about a join

  /** Why the last join attempt or search of the seeds failed; null if no reason is known. */
  get refusal(): HandshakeRefusal | null {
    return this.#refusal;
  }

  beginAsking(): void {
    this.#isAsking = true;
  }

  onJoined(): void {
    this.#isSeeking = false;
    this.#misplaced = null;
    this.#refusal = null;
  }

  onNotJoined(reason: HandshakeRefusal | null): void {
    this.#refusal = reason;
  }

  endAsking(): void {
    this.#isAsking = false;
  }

  // Phase `in-doubt`: the outcome of a join request is unknown

  /** The address to which this node sent a join request whose outcome is still unknown; else null. Saved on disk. */
  get inDoubtWith(): string | null {
    return this.#inDoubtWith;
  }

  /** The id of the member whose place this node has asked to take; null for an ordinary join. Saved on disk. */
  get replaces(): NodeId | null {
    return this.#replaces;
  }

  /** Called when a join request has been saved to disk and is about to be sent to the address `known`. */
  openRequest(known: string, replaces: NodeId | null): void {
    this.#inDoubtWith = known;
    this.#replaces = replaces;
  }

  /** Called when the outcome of the join request is known. */
  closeRequest(): void {
    this.#inDoubtWith = null;
  }

  // Misplaced: this node runs alone, but another cluster lists its id or address

  /** Why this node refuses clients because another cluster lists its id or address; null if no cluster does. */
  get misplaced(): HandshakeRefusal | null {
    return this.#misplaced;
  }

  /** Records that another cluster lists this node's id or address. If a reason is already recorded, it is kept. */
  onMisplaced(reason: HandshakeRefusal): void {
    this.#misplaced ??= reason;
  }

  /**
   * Called when the cluster at `known` does not list this node's address. Clears `misplaced` only if that same cluster
   * caused it.
   */
  onAddressFree(known: string): void {
    if (this.#misplaced?.by === known) this.#misplaced = null;
  }

  // Mutual exclusion between join attempts and admitting other nodes

  /** Whether a join attempt may start: no other attempt is running, and this node is not admitting another node. */
  get mayAsk(): boolean {
    return !this.#isAsking && this.#admissions === 0;
  }

  beginAdmission(): void {
    this.#admissions++;
  }

  endAdmission(): void {
    this.#admissions--;
  }

  /**
   * Whether an administrator's join command is waiting for its turn. Meanwhile the node starts no automatic attempt.
   */
  get hasWaitingCommand(): boolean {
    return this.#waitingCommands > 0;
  }

  beginCommandWait(): void {
    this.#waitingCommands++;
  }

  endCommandWait(): void {
    this.#waitingCommands--;
  }
}

/** Whether an empty node has no sign of an older cluster: all seeds have answered, and no cluster lists its address. */
export function isFirstStart({ search, misplaced }: Candidacy): boolean {
  return search.silentSeeds.length === 0 && misplaced === null;
}

/** A node's rank when two new nodes ask to join each other. It decides which one founds the cluster (`seeds.ts`). */
export interface Claim {
  readonly node: NodeId;
  readonly isFirst: boolean;
  readonly mayBootstrap: boolean;
}

/** Breaks the tie when two new nodes try to join each other. True if `a` founds the cluster and `b` joins it. */
function goesFirst(a: Claim, b: Claim): boolean {
  if (!a.mayBootstrap || !b.mayBootstrap) return a.mayBootstrap;
  return a.isFirst === b.isFirst ? a.node < b.node : a.isFirst;
}

/** Error code when two new nodes try to join each other: the receiver refuses, and will join the sender instead. */
export const JOINS_SENDER = "joins-sender";
