/** Derives the data that several checkers need from a history's evidence, so that it is computed only once. */

import type { ClientOperation } from "./history.ts";
import { amountsIn, originsOf, typeOf } from "../plans/key_types.ts";
import type { Evidence } from "./evidence.ts";
import { KeyHistory } from "./key_history.ts";
import { withListingsAsReads } from "./listings.ts";
import { isSerializable } from "./transactions.ts";

/** The evidence of one history, plus derived values that several checkers need. */
export interface Case extends Evidence {
  /** The final number of members, or 0 if the evidence contains no report from any node. */
  readonly members: number;
  /** The final number of replicas per key: N, or the number of members if that is lower. */
  readonly replicas: number;
  /** The operations of the history, grouped by key. */
  readonly keys: ReadonlyMap<string, KeyHistory>;
}

/**
 * Prepares the evidence for the checkers. With `strict`, they do not tolerate retried writes that took effect twice.
 */
export function caseOf(evidence: Evidence, strict = false): Case {
  const { n, operations, ending: { nodes } } = evidence;
  const members = Math.max(0, ...nodes.map(({ state }) => state.members.length));
  const replicas = members === 0 ? n : Math.min(n, members);
  // A key may have had more replicas before members left. Use the largest number, because read and write quorums are
  // only certain to overlap if R + W exceeds it.
  const max = members === 0 ? n : Math.min(n, Math.max(members, evidence.maxMembers ?? 0));
  const keys = new Map<string, KeyHistory>();
  for (const [key, some] of byKey(operations)) {
    keys.set(key, new KeyHistory(some, { ...evidence, n: max, strict }));
  }
  return { ...evidence, members, replicas, keys };
}

/**
 * Groups the operations by key, and converts each read's result into the values of the individual writes behind it. A
 * counter's total is split into the amounts that were set or added, and the string of a `shared` key into its appended
 * parts. A `list` call becomes one read of each key in its range.
 */
function byKey(operations: readonly ClientOperation[]): Map<string, ClientOperation[]> {
  const keys = Map.groupBy(withListingsAsReads(operations), ({ key }) => key);
  for (const [key, some] of keys) {
    if (isSerializable(key)) {
      keys.set(key, some.filter(({ kind }) => kind === "atomic")); // `serializable.ts` judges the plain reads
    } else if (typeOf(key) === "counter") {
      keys.set(
        key,
        some.map((operation) => ({
          ...operation,
          values: operation.values.flatMap(amountsIn),
          losers: operation.losers?.flatMap(amountsIn) ?? [],
        })),
      );
    } else if (typeOf(key) === "shared") {
      const partsOf = (
        { values }: ClientOperation,
      ) => [...new Set(values.flatMap((text) => originsOf(key, text)))];
      keys.set(key, some.map((operation) => ({ ...operation, values: partsOf(operation) })));
    }
  }
  for (const some of keys.values()) some.sort((a, b) => a.id - b.id);
  return keys;
}
