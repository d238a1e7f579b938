/** Encodes the journal record that says which kinds of state a node may have lost. See `storage/FORMAT.md`. */

import { array, encodeWhole, u16 } from "../../storage/util/binary.ts";
import { readWhole } from "../../storage/util/byte_reader.ts";
import type { MetadataEntry, NodeJournal } from "./node_journal.ts";
import type { SavedTrust } from "../dynamo/recovery/trust.ts";

/** The names of the record's fields. They are on disk, so they never change. */
const VOTES = "abstains";
const MISSING = "not-whole";
const LOST = "lost";
const ROUNDS = "unsure";
const OUTDATED = "suspects";
/** The possible values of three journal fields. A field stores its value's index, or is empty for index 0. */
const VOTES_VALUES = [true, false] as const;
const MISSING_VALUES = ["nothing", "any", "last"] as const;
const ROUNDS_VALUES = ["sure", "doubted", "new"] as const;
const partitionList = array(null, u16);
/** In the journal field `OUTDATED`, this byte means "all partitions". A real list has two bytes per partition. */
const ALL = Uint8Array.of(1);
/** As the second byte of the field `MISSING`, this means `hasDiscarded`. Release 0.1.0 reads only the first byte. */
const DISCARDED = 1;

/** Encodes a {@link SavedTrust} as journal fields. The caller saves them with one call of `NodeJournal.setAll`. */
export function trustRecord(
  { remembersVotes, missing, lost, rounds, outdated, hasDiscarded }: SavedTrust,
): MetadataEntry[] {
  const field = <T>(values: readonly T[], value: T) =>
    value === values[0] ? new Uint8Array(0) : Uint8Array.of(values.indexOf(value));
  return [
    [VOTES, field(VOTES_VALUES, remembersVotes)],
    [
      MISSING,
      hasDiscarded
        ? Uint8Array.of(MISSING_VALUES.indexOf(missing), DISCARDED)
        : field(MISSING_VALUES, missing),
    ],
    [ROUNDS, field(ROUNDS_VALUES, rounds)],
    [OUTDATED, encodePartitions(outdated)],
    [LOST, encodePartitions(lost)],
  ];
}

/**
 * Reads from the journal whether the node may have lost Paxos votes, writes or deletes. An absent field means that
 * nothing was lost. A field with an unknown value counts as a loss.
 */
export function savedTrust(journal: Pick<NodeJournal, "get">): SavedTrust {
  const field = <T>(values: readonly T[], name: string) => values[journal.get(name)?.[0] ?? 0] ?? values[1]!;
  const lost = decodePartitions(journal.get(LOST));
  return {
    remembersVotes: field(VOTES_VALUES, VOTES),
    missing: lost === "all" ? "any" : field(MISSING_VALUES, MISSING),
    lost: lost === "all" ? [] : lost,
    outdated: decodePartitions(journal.get(OUTDATED)),
    rounds: field(ROUNDS_VALUES, ROUNDS),
    ...journal.get(MISSING)?.[1] === DISCARDED && { hasDiscarded: true },
  };
}

export function encodePartitions(partitions: readonly number[] | "all"): Uint8Array {
  return partitions === "all" ? ALL : encodeWhole(partitionList, partitions);
}

export function decodePartitions(field: Uint8Array | null): readonly number[] | "all" {
  return readWhole(field ?? new Uint8Array(0), partitionList.read) ?? "all";
}
