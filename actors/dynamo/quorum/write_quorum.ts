/**
 * Collects the answers of the replicas to a write, and decides whether they are enough (Dynamo, sections 4.5 and 4.6).
 * It sends no messages and has no clock.
 *
 * W acknowledgements mean that W nodes have the write on stable storage. Fewer acknowledgements do not mean that
 * the write did not happen: if one replica stored it, or may have, repair spreads it to the others. So a failure is
 * `definite` only if every replica has said that it certainly did not store the write.
 *
 * A sloppy quorum also counts fallbacks, but only if the remaining replicas cannot reach W by themselves. Suppose that
 * fallbacks always counted, W = 2, and one of three replicas is down. Then one replica and one fallback would be
 * enough. When the third replica is back, a read of the two replicas without the write would miss it. So while W
 * replicas can be reached, a sloppy write is as safe as a strict one. If fewer than W can be reached, a strict write
 * fails, and a sloppy write counts fallbacks.
 *
 * The owners of a partition normally run on separate machines, but a fallback may run on the same machine as an
 * owner or another fallback. A machine that is cut off could then acknowledge a write alone, and lose it with its disk.
 * So a quorum that needs a fallback also needs W different machines (`actors/dynamo/ring/machines.ts`). W owners always
 * suffice.
 *
 * While a partition moves from some owners to others, a write needs W of the old and W of the new owners. These are two
 * quorums that share the answers, like the joint quorum of etcd's raft. Fallbacks count in each of them. The data that
 * the new owners copy may lack a write that a fallback holds. But a hint goes to the nodes that own the partition when
 * it is delivered (`actors/repair/handoff.ts`), like a hint from before the move.
 */

import type { WriteAnswer } from "./answers.ts";
import type { NodeId } from "../object/ids.ts";
import { countCopies, type MachineMap, SEPARATE_MACHINES } from "../ring/machines.ts";
import type { Failure, FailureCode } from "./failure.ts";
import type { QuorumOptions } from "./read_quorum.ts";

export type WriteFailure = Required<Omit<Failure, "ok" | "isLate" | "neededBytes" | "isDiskFull">>;

/** The failure that is reported for a write whose deadline has passed. The write may have happened all the same. */
export function expiry(answered: number, needed: number): WriteFailure {
  const message = `${answered} of ${needed} needed replicas acknowledged the write in time`;
  return { code: "timeout", message, definite: false, answered, needed };
}

interface WriteQuorumOptions extends QuorumOptions {
  /** While a partition moves, a write needs a quorum of both its old and its new owners. This is the second quorum. */
  readonly others?: QuorumOptions;
  /** Whether acknowledgements from fallbacks may count towards the quorum. Default: false. */
  readonly sloppy?: boolean;
  /** Maps each node to its machine. By default, every node counts as a separate machine. */
  readonly machines?: MachineMap;
}

/**
 * Describes a write whose copies are on too few machines. `replica` needs another fallback, on a different machine from
 * all the current `holders` of the write.
 */
export interface Crowding {
  readonly replica: NodeId;
  readonly holders: readonly NodeId[];
}

const NOBODY: readonly NodeId[] = [];
const NO_FALLBACKS: ReadonlyMap<NodeId, NodeId> = new Map();

/**
 * @example
 * ```ts
 * import { WriteQuorum } from "./write_quorum.ts";
 * import { assert, assertEquals } from "@std/assert";
 *
 * const quorum = new WriteQuorum({ needed: 2, replicas: ["a", "b", "c"] });
 * quorum.add("a", { ok: true });
 * quorum.add("b", { ok: false, code: "overloaded", definite: true });
 * assert(!quorum.enough() && !quorum.impossible());
 * quorum.add("c", { ok: false, code: "unavailable", definite: true });
 * assert(quorum.impossible());
 * assertEquals(quorum.failure().definite, false); // a has it
 * ```
 *
 * @example A partition that passes from a, b and c to b, c and d
 * ```ts
 * import { WriteQuorum } from "./write_quorum.ts";
 * import { assert, assertEquals } from "@std/assert";
 *
 * const others = { needed: 2, replicas: ["b", "c", "d"] };
 * const quorum = new WriteQuorum({ needed: 2, replicas: ["a", "b", "c"], others });
 * assertEquals(quorum.silent(), ["a", "b", "c", "d"]);
 * for (const replica of ["a", "b"]) quorum.add(replica, { ok: true });
 * assert(!quorum.enough()); // among b, c and d, only b has it
 * quorum.add("d", { ok: true });
 * assert(quorum.enough());
 * ```
 */
export class WriteQuorum {
  /** The quorums that must all be met: one for each list of owners. A partition has two lists while it moves. */
  readonly #quorums: readonly QuorumOptions[];
  /** The replicas of all quorums, without duplicates. */
  readonly #replicas: readonly NodeId[];
  readonly #sloppy: boolean;
  readonly #machines: MachineMap;
  /** The replicas and fallbacks that have answered. Their answers are in `#answers`, in the same order. */
  readonly #heard: NodeId[] = [];
  readonly #answers: WriteAnswer[] = [];
  #doubted = NOBODY;
  /** The fallbacks that were asked to keep the write. Maps each one to the replica that it replaces. */
  #fallbacks = NO_FALLBACKS;
  #acknowledged = 0;

  /** Creates a quorum that has no answers yet. @throws {RangeError} when `needed` is less than 1. */
  constructor(options: WriteQuorumOptions) {
    const { replicas, others, sloppy = false, machines = SEPARATE_MACHINES } = options;
    this.#quorums = others === undefined ? [options] : [options, others];
    this.#replicas = others === undefined ? replicas : [...new Set([...replicas, ...others.replicas])];
    this.#sloppy = sloppy;
    this.#machines = machines;
    for (const { needed } of this.#quorums) {
      if (!(needed >= 1)) throw new RangeError(`a quorum needs at least 1 node, not ${needed}`);
    }
  }

  /** Marks a replica as probably down, so that a fallback may count in its place. */
  doubt(replica: NodeId): void {
    if (!this.#doubted.includes(replica)) this.#doubted = [...this.#doubted, replica];
  }

  /** Whether any replica is marked as probably down. A write needs fallbacks only in that case. */
  get hasDoubts(): boolean {
    return this.#doubted.length > 0;
  }

  /** Records that a node was asked to keep the write for a replica that is probably down. */
  addFallback(node: NodeId, replica: NodeId): void {
    if (this.#fallbacks.has(node) || !this.#replicas.includes(replica)) return;
    this.doubt(replica);
    this.#fallbacks = new Map([...this.#fallbacks, [node, replica]]);
  }

  fallbacks(): NodeId[] {
    return [...this.#fallbacks.keys()];
  }

  /**
   * Returns the replicas that still need a fallback: they are probably down, and none of their fallbacks has stored the
   * write or may still do so. If `skipsSilent` is true, a fallback that has not responded yet counts as failed.
   * Fallbacks may be scarce, so replicas that are both old and new owners of a moving partition come first.
   */
  wanting(skipsSilent = false): readonly NodeId[] {
    const isKept = (node: NodeId) => this.#answerOf(node)?.ok ?? !skipsSilent;
    const weightOf = (replica: NodeId) =>
      this.#quorums.filter(({ replicas }) => replicas.includes(replica)).length;
    return this.#replicas.filter((replica) =>
      this.#doubted.includes(replica) && !this.#hasWrite(replica) && !this.#fallbacksOf(replica).some(isKept)
    ).sort((a, b) => weightOf(b) - weightOf(a));
  }

  /**
   * Returns the absent replicas that lack the write, and for which no fallback has stored it or is likely to. A
   * fallback that has not answered yet is likely to, unless it is absent or `mayRefuse`.
   */
  skipped(isAbsent: (node: NodeId) => boolean, mayRefuse: (node: NodeId) => boolean): readonly NodeId[] {
    const isKept = (node: NodeId) => this.#answerOf(node)?.ok ?? !(isAbsent(node) || mayRefuse(node));
    return this.#replicas.filter((replica) =>
      !this.#hasWrite(replica) && isAbsent(replica) && !this.#fallbacksOf(replica).some(isKept)
    );
  }

  /**
   * Checks whether the write can expect enough copies but on too few distinct machines, and if so returns a replica
   * that needs another fallback. Assumes that replicas that are probably down and the `late` fallbacks will not
   * respond.
   */
  crowding(late: readonly NodeId[] = NOBODY): Crowding | null {
    const mayHave = (node: NodeId) =>
      this.#answerOf(node)?.ok ?? !(this.#doubted.includes(node) || late.includes(node));
    for (const { needed, replicas } of this.#quorums) {
      const { kept, holders, count } = this.#tally(replicas, mayHave);
      if (kept.length >= needed && count < needed) {
        return { replica: kept.find((node) => !mayHave(node))!, holders };
      }
    }
    return null;
  }

  /** Adds an answer. Only the first answer of each node counts. Answers of nodes that were not asked are ignored. */
  add(node: NodeId, answer: WriteAnswer): void {
    const isReplica = this.#replicas.includes(node);
    if (this.#heard.includes(node)) return;
    if (!isReplica && !this.#fallbacks.has(node)) return;
    this.#heard.push(node);
    this.#answers.push(answer);
    if (isReplica && answer.ok) this.#acknowledged++;
  }

  /** Removes the answer of a node, if it has answered. */
  forget(node: NodeId): void {
    const index = this.#heard.indexOf(node);
    if (index < 0) return;
    if (this.#replicas.includes(node) && this.#answers[index]!.ok) this.#acknowledged--;
    this.#heard.splice(index, 1);
    this.#answers.splice(index, 1);
  }

  #answerOf(node: NodeId): WriteAnswer | undefined {
    const index = this.#heard.indexOf(node);
    return index < 0 ? undefined : this.#answers[index];
  }

  /**
   * How many replicas acknowledged the write, directly or through a fallback. While the partition moves, its old and
   * its new owners are counted separately, and the count of the group that is further from its quorum is returned.
   */
  get answered(): number {
    return this.#weakestQuorum().answered;
  }

  #weakestQuorum(): { readonly answered: number; readonly needed: number } {
    const counts = this.#quorums.map(({ needed, replicas }) => {
      const answered = this.#tally(replicas, (node) => this.#hasWrite(node)).count;
      return { answered, needed, lacking: needed - answered };
    });
    return counts.reduce((a, b) => b.lacking > a.lacking ? b : a);
  }

  /**
   * Whether the quorum is met. A replica for which `isBusy` returns true is still expected to respond, even if it was
   * marked as probably down.
   */
  enough(isBusy?: (replica: NodeId) => boolean): boolean {
    if (!this.isSloppy) return true;
    if (!this.#sloppy || this.#fallbacks.size === 0) return false;
    if (!this.#isMetWithFallbacks((node) => this.#hasWrite(node))) return false;
    const isUp = (replica: NodeId) => !this.#doubted.includes(replica) || isBusy?.(replica) === true;
    const isHopeful = (replica: NodeId) => !this.#heard.includes(replica) && isUp(replica);
    return !this.#isMet((replica) => this.#hasWrite(replica) || isHopeful(replica));
  }

  /** Whether fewer than W replicas acknowledged, so that the quorum depends on fallbacks. */
  get isSloppy(): boolean {
    if (this.#quorums.length > 1) return !this.#isMet((replica) => this.#hasWrite(replica));
    return this.#acknowledged < this.#quorums[0]!.needed;
  }

  /** Whether the quorum can no longer be met. Nodes for which `isLost` is true are not expected to answer. */
  impossible(isLost: (node: NodeId) => boolean = () => false): boolean {
    const mayHave = (node: NodeId) => this.#answerOf(node)?.ok ?? !isLost(node);
    return !this.#isMetWithFallbacks(mayHave);
  }

  /** Whether each list of owners has at least its `needed` number of replicas that satisfy the predicate `isSuch`. */
  #isMet(isSuch: (replica: NodeId) => boolean): boolean {
    for (const { needed, replicas } of this.#quorums) {
      let count = 0;
      for (const replica of replicas) if (isSuch(replica)) count++;
      if (count < needed) return false;
    }
    return true;
  }

  #hasWrite(node: NodeId): boolean {
    return this.#answerOf(node)?.ok === true;
  }

  #isMetWithFallbacks(has: (node: NodeId) => boolean): boolean {
    return this.#isMet(has) ||
      this.#quorums.every(({ needed, replicas }) => this.#tally(replicas, has).count >= needed);
  }

  /**
   * Counts the copies for one list of owners. `kept` are the replicas that have the write, or in a sloppy quorum have a
   * fallback that does. `holders` are the nodes with these copies.
   */
  #tally(replicas: readonly NodeId[], has: (node: NodeId) => boolean) {
    const fallbacksOf = (replica: NodeId) => this.#sloppy ? this.#fallbacksOf(replica).filter(has) : NOBODY;
    const kept = replicas.filter((replica) => has(replica) || fallbacksOf(replica).length > 0);
    const owners = replicas.filter(has);
    const fallbacks = replicas.flatMap(fallbacksOf);
    const count = Math.min(kept.length, countCopies(this.#machines, owners, fallbacks));
    return { kept, holders: [...owners, ...fallbacks], count };
  }

  #fallbacksOf(replica: NodeId): readonly NodeId[] {
    if (this.#fallbacks.size === 0) return NOBODY;
    return this.fallbacks().filter((node) => this.#fallbacks.get(node) === replica);
  }

  silent(): readonly NodeId[] {
    return this.#replicas.filter((replica) => !this.#heard.includes(replica));
  }

  /** The fallbacks that have not answered, each paired with the replica that it replaces. */
  silentFallbacks(): (readonly [fallback: NodeId, replica: NodeId])[] {
    return [...this.#fallbacks].filter(([node]) => !this.#heard.includes(node));
  }

  /** Describes why the quorum is not met. The code is `timeout` if it could still be met by more answers. */
  failure(isLost?: (node: NodeId) => boolean): WriteFailure {
    const { answered, needed } = this.#weakestQuorum();
    const twice = this.#quorums.length === 1 ? "" : " in each owner list (before and after the move)";
    const nodes = [
      ...this.#replicas.map((replica) => this.#inWords(replica)),
      ...[...this.#fallbacks].map(([node, replica]) =>
        `${this.#inWords(node)} as fallback for ${replica.slice(0, 8)}`
      ),
    ].join(", ");
    const once = this.crowding(this.fallbacks()) === null
      ? ""
      : "; nodes on the same machine count as one replica";
    return {
      code: this.#code(isLost),
      message: `${answered} of ${needed} needed replicas${twice} acknowledged the write (${nodes})${once}`,
      definite: [...this.#replicas, ...this.fallbacks()].every((node) => this.#refusal(node) !== null),
      answered,
      needed,
    };
  }

  /**
   * The failure code: `timeout` if the quorum could still be met. Otherwise `overloaded` if it is missed only because
   * replicas were too busy, `ring-changing` if all replicas refused with that code, and else `quorum-unmet`.
   */
  #code(isLost: (node: NodeId) => boolean = () => false): FailureCode {
    if (!this.impossible(isLost)) return "timeout";
    const isUp = (node: NodeId) =>
      this.#refusal(node) === "overloaded" || (this.#answerOf(node)?.ok ?? !isLost(node));
    if (this.#isMet(isUp)) return "overloaded";
    return this.#replicas.every((node) => this.#refusal(node) === "ring-changing")
      ? "ring-changing"
      : "quorum-unmet";
  }

  /** The reason with which a node refused the write; null if the node may have stored it. */
  #refusal(node: NodeId): string | null {
    const answer = this.#answerOf(node);
    if (answer === undefined || answer.ok || !answer.definite) return null;
    return answer.code === "wrong-epoch" ? "ring-changing" : answer.code;
  }

  #inWords(node: NodeId): string {
    const answer = this.#answerOf(node);
    const name = node.slice(0, 8);
    if (answer === undefined) return `${name} no answer yet`;
    return `${name} ${answer.ok ? "ok" : answer.code}`;
  }
}
