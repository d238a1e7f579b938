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
 * A phase interrupts those below it. For example, a seeking node asks a seed, gets no answer, and is in doubt. It asks
 * again, is refused for good, and goes on seeking. Only a settled node admits other nodes.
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
  /** This node's rank in case two new nodes try to join each other. Null if it is not new or does not use seeds. */
  readonly claim: Claim | null;
  /** Whether this node has promised to join another new node. Then this search must not found a cluster. */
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

  /** `asked` is the saved join request, or null. */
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

  /** Returns why this node must serve no keys while it is alone: it may belong in another cluster. Else null. */
  whyNotJoined(): string | null {
    if (this.#misplaced !== null) return this.#misplaced.message;
    if (this.#isSeeking && this.#refusal?.code === "has-data") {
      return `the cluster at ${this.#refusal.by} refuses this node: ${this.#refusal.message}`;
    }
    return this.#isSeeking || this.#inDoubtWith !== null ? NOT_JOINED : null;
  }

  // Seeking

  /** Whether the node looks for a cluster, also while another phase interrupts the search. */
  get isSeeking(): boolean {
    return this.#isSeeking;
  }

  /** The present search, or the last one. */
  get search(): SeedSearch {
    return this.#search;
  }

  beginSearch(silentSeeds: readonly string[], claim: Claim | null): void {
    this.#search = { silentSeeds, claim, hasGivenWay: false };
  }

  /** Whether this node should join a new node that asks to join this one. It cannot while its own request is open. */
  shouldGiveWayTo(rival: Claim): boolean {
    const { claim } = this.#search;
    return claim !== null && this.#inDoubtWith === null && goesFirst(rival, claim);
  }

  giveWay(): void {
    this.#search = { ...this.#search, hasGivenWay: true };
  }

  /** The node has founded a cluster, or its ring has other members. */
  stopSeeking(): void {
    this.#isSeeking = false;
    this.#refusal = null;
  }

  /** The node is alone in its cluster, and has found that a seed belongs to another one. */
  resumeSeeking(): void {
    this.#isSeeking = true;
  }

  // Asking

  /** Why the last attempt or search has failed; null if no reason is known. */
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

  // In doubt

  /** The address to which this node sent a join request whose outcome is still unknown; else null. Saved on disk. */
  get inDoubtWith(): string | null {
    return this.#inDoubtWith;
  }

  /** The id of the member whose place this node has asked to take; null for an ordinary join. Saved on disk. */
  get replaces(): NodeId | null {
    return this.#replaces;
  }

  /** A join request is saved, and is about to go to the address `known`. */
  openRequest(known: string, replaces: NodeId | null): void {
    this.#inDoubtWith = known;
    this.#replaces = replaces;
  }

  /** The outcome of the join request is known. */
  closeRequest(): void {
    this.#inDoubtWith = null;
  }

  // Misplaced

  /** Why clients are refused; null if this node is not misplaced. */
  get misplaced(): HandshakeRefusal | null {
    return this.#misplaced;
  }

  /** Keeps the first reason. */
  onMisplaced(reason: HandshakeRefusal): void {
    this.#misplaced ??= reason;
  }

  /** The cluster at `known` does not list this node's address. That ends only its own objection. */
  onAddressFree(known: string): void {
    if (this.#misplaced?.by === known) this.#misplaced = null;
  }

  // Taking turns

  /** Whether an attempt may begin: no other one runs, and this node handles no join request of another node. */
  get mayAsk(): boolean {
    return !this.#isAsking && this.#admissions === 0;
  }

  beginAdmission(): void {
    this.#admissions++;
  }

  endAdmission(): void {
    this.#admissions--;
  }

  /** Whether an administrator's command waits until it may ask. Meanwhile the node begins no attempt itself. */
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
