/** Makes the answer of `denamo explain` from the answers of the replicas. */

import type { Liveness } from "../dynamo/gossip/rumour.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { decodeObject, ObjectFormatError } from "../dynamo/object/codec.ts";
import { findIntent } from "../dynamo/object/intent.ts";
import type { ReadAnswer } from "../dynamo/quorum/answers.ts";
import type { EncodedObject, NodeId } from "../dynamo/object/ids.ts";

/** The result of `denamo explain`: a key's partition, its replicas in preference order, and the data on each. */
export type Explanation = {
  readonly partition: number;
  readonly epoch: number;
  readonly replicas: readonly ReplicaExplanation[];
};

/** One replica in an {@link Explanation}. */
export type ReplicaExplanation = {
  readonly node: NodeId;
  readonly address: string;
  readonly liveness: Liveness;
  /** The outcome of reading the key at this replica. `silent` means that the replica did not respond in time. */
  readonly answer:
    | "found"
    | "missing"
    | "incomplete"
    | "unreadable"
    | "wrong-epoch"
    | "unavailable"
    | "silent";
  /**
   * The version vector of the replica's copy, as `writerId:counter` pairs with the first 8 digits of each writer id.
   */
  readonly version: readonly string[];
  readonly siblings: readonly {
    readonly dot: string;
    readonly sizeBytes: number;
    readonly tombstone: boolean;
  }[];
  /** Present if a transaction holds the replica's copy. Its write is not among the siblings until it is finished. */
  readonly heldBy?: {
    readonly coordinator: NodeId;
    /** The partition whose ledger records whether the transaction has committed. */
    readonly ledger: number;
  };
};

export function explainAnswer(
  answer: ReadAnswer | null,
): Pick<ReplicaExplanation, "answer" | "version" | "siblings" | "heldBy"> {
  if (answer === null) return { answer: "silent", version: [], siblings: [] };
  if (!answer.ok && answer.code !== "incomplete") {
    const said = answer.code === "overloaded" || answer.code === "over-max-bytes"
      ? "unavailable"
      : answer.code;
    return { answer: said, version: [], siblings: [] };
  }
  const presence = answer.object === null ? "missing" : "found";
  const word = answer.ok ? presence : "incomplete";
  if (answer.object === null) return { answer: word, version: [], siblings: [] };
  const object = decoded(answer.object);
  if (object === null) return { answer: "unreadable", version: [], siblings: [] };
  const { vector, siblings } = object;
  const short = (dot: { writerId: string; counter: number }) => `${dot.writerId.slice(0, 8)}:${dot.counter}`;
  const shown = siblings.filter(({ intent }) => intent === undefined).map(({ dot, value, tombstone }) => (
    { dot: short(dot), sizeBytes: value.length, tombstone }
  ));
  const attempt = findIntent(siblings)?.intent.attempt;
  const held = attempt && { heldBy: { coordinator: attempt.coordinator, ledger: attempt.ledger } };
  return { answer: word, version: vector.map(short), siblings: shown, ...held };
}

function decoded(bytes: EncodedObject): StoredObject | null {
  try {
    return decodeObject(bytes);
  } catch (error) {
    if (error instanceof ObjectFormatError) return null;
    throw error;
  }
}
