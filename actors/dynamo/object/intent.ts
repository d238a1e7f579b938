/**
 * An intent is the version that a transaction will give a key if it commits (`../transaction/transaction.ts`).
 *
 * It is stored as a sibling with a dot of its own, beside the value that it would replace. So merges, repair, moves and
 * backups carry it like any other version, and a plain write that has not seen it cannot drop it. It is not a value:
 * `winner.ts` ignores it, and no reader may answer from an object that has one.
 */

import { type Layout, recurringHex, struct, u16, u64 } from "../../../storage/util/binary.ts";
import { HexCache } from "../../../storage/util/hex_cache.ts";
import type { NodeId } from "./ids.ts";
import { RECENT_IDS } from "./layout.ts";
import type { Sibling, StoredObject } from "./object.ts";
import { covers, type Dot, type VersionVector } from "./version_vector.ts";
import { compareBallots } from "./winner.ts";

/** Identifies one attempt of a transaction, and says where its fate is recorded. */
export interface TransactionAttempt {
  /** The node that coordinates the attempt. */
  readonly coordinator: NodeId;
  /** The partition whose ledger records whether the attempt has committed. */
  readonly ledger: number;
  /** A random name for one start of the coordinator. It is never used again, not even after a restore. */
  readonly run: string;
  /** Counts the attempts of the run. */
  readonly number: number;
  /**
   * When the transaction's first attempt began, in microseconds since the Unix epoch. The older one wins a conflict.
   */
  readonly beganUs: number;
}

/** The size of {@link TransactionAttempt.run}, which is held in memory as hex digits. */
export const RUN_BYTES = 8;

export const transactionAttempt: Layout<TransactionAttempt> = struct({
  coordinator: recurringHex(RECENT_IDS),
  ledger: u16,
  run: recurringHex(new HexCache(RUN_BYTES)),
  number: u64,
  beganUs: u64,
});
/** The position of `beganUs` in an encoded attempt. */
export const BEGAN_AT: number = 16 + 2 + RUN_BYTES + 8;

/** What a commit does to the key. The position in this list is stored, so only append to it. */
export const INTENT_EFFECTS = ["none", "delete", "value"] as const;

/** The fields that make a sibling an intent. Its other fields are those of the version that the commit creates. */
export interface Intent {
  readonly attempt: TransactionAttempt;
  readonly effect: typeof INTENT_EFFECTS[number];
  /** The siblings that the commit replaces. Those that arrive after the intent stay. */
  readonly replaces: readonly Dot[];
}

export type IntentSibling = Sibling & { readonly intent: Intent };

/** How long after its creation the expirer resolves an intent that nobody has met. */
export const ORPHAN_MS = 10_000;

/**
 * Since when an intent counts as holding its key. Its write time alone may be years ahead, because it exceeds that of
 * every earlier version, even of one from a node whose clock was wrong.
 */
export function heldSinceMs(wallMs: number, beganUs: number): number {
  return Math.min(wallMs, Math.ceil(beganUs / 1_000));
}

/**
 * Returns the intent that holds the key, which is the one with the highest ballot. Any other intent has reached no
 * majority, or the later one's leader would have read it. Its attempt can therefore never commit.
 */
export function findIntent(siblings: readonly Sibling[]): IntentSibling | undefined {
  let found: Sibling | undefined;
  for (const sibling of siblings) {
    if (sibling.intent === undefined) continue;
    if (found === undefined || compareBallots(sibling.ballot!, found.ballot!) > 0) found = sibling;
  }
  return found as IntentSibling | undefined;
}

export function isSameAttempt(a: TransactionAttempt, b: TransactionAttempt): boolean {
  return a.number === b.number && a.run === b.run;
}

/**
 * Returns the object as it was before its intents, for a sloppy read. The vector covers no intent, so a write with
 * this context cannot remove one. The result must never be stored.
 */
export function beforeIntents({ vector, siblings }: StoredObject): StoredObject {
  const intents = siblings.filter(({ intent }) => intent !== undefined);
  return {
    vector: intents.reduce((shortened, { dot }) => endingBefore(shortened, dot), vector),
    siblings: siblings.filter(({ intent }) => intent === undefined),
  };
}

function endingBefore(vector: VersionVector, dot: Dot): VersionVector {
  if (!covers(vector, dot)) return vector;
  const before = { writerId: dot.writerId, counter: dot.counter - 1 };
  return vector.map((entry) => entry.writerId === dot.writerId ? before : entry).filter(({ counter }) =>
    counter > 0
  );
}
