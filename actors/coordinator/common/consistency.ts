import { majorityOf } from "../../dynamo/atomic/reading.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";

/** Whose answers a read or a write needs (Dynamo, sections 4.5 and 4.6). `needed` is R or W. */
export type Consistency =
  /** A fallback may count in place of an owner that is down. */
  | { readonly kind: "sloppy"; readonly needed: number }
  /** Only owners count. */
  | { readonly kind: "strict"; readonly needed: number }
  /**
   * A majority of the owners must answer, regardless of R and W. While the partition moves, a write needs a majority of
   * both the old and the new owners. A leader's read also needs the leader's own answer.
   */
  | { readonly kind: "majority"; readonly isLeader?: boolean };

/** The consistency of a plain read or write. */
export type PlainConsistency = Exclude<Consistency, { kind: "majority" }>;

/** How many of these owners must answer. While a cluster grows, a partition may have fewer than R or W owners. */
export function quorumSize(consistency: Consistency, { length }: readonly NodeId[]): number {
  return consistency.kind === "majority" ? majorityOf(length) : Math.min(consistency.needed, length);
}
