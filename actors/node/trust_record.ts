/**
 * Encodes what a node may have forgotten, such as votes on the ring or acknowledged writes ({@link SavedTrust}), as a
 * record in the node's journal. `storage/FORMAT.md` describes the record's bytes.
 */

import { array, bytesOf, u16 } from "../runtime/binary.ts";
import { readWhole } from "../runtime/byte_reader.ts";
import type { Fact, NodeJournal } from "./node_journal.ts";
import type { SavedTrust } from "./trust.ts";

/** The names of the record's fields. They are on disk, so they never change. */
const VOTES = "abstains";
const MISSING = "not-whole";
const ROUNDS = "unsure";
const OUTDATED = "suspects";
/** On disk, a field stores the index of its value in one of these lists. Index 0 is stored as an empty field. */
const VOTES_VALUES = [true, false] as const;
const MISSING_VALUES = ["nothing", "any", "last"] as const;
const ROUNDS_VALUES = ["sure", "doubted", "new"] as const;
const partitionList = array(null, u16);
/** In the field `OUTDATED`, this value means "all partitions". No encoded list of partitions is one byte long. */
const ALL = Uint8Array.of(1);

/** Encodes a {@link SavedTrust} as journal fields. The caller saves them with one call of `NodeJournal.setAll`. */
export function trustRecord({ remembersVotes, missing, rounds, outdated }: SavedTrust): Fact[] {
  const field = <T>(values: readonly T[], value: T) =>
    value === values[0] ? new Uint8Array(0) : Uint8Array.of(values.indexOf(value));
  return [
    [VOTES, field(VOTES_VALUES, remembersVotes)],
    [MISSING, field(MISSING_VALUES, missing)],
    [ROUNDS, field(ROUNDS_VALUES, rounds)],
    [OUTDATED, outdated === "all" ? ALL : bytesOf(partitionList, outdated)],
  ];
}

/**
 * Reads the marks that say whether the node may have lost votes, writes or deletes. An absent mark means that nothing
 * was lost. A mark with an unknown value counts as a loss.
 */
export function savedTrust(journal: Pick<NodeJournal, "get">): SavedTrust {
  const field = <T>(values: readonly T[], name: string) => values[journal.get(name)?.[0] ?? 0] ?? values[1]!;
  return {
    remembersVotes: field(VOTES_VALUES, VOTES),
    missing: field(MISSING_VALUES, MISSING),
    outdated: readWhole(journal.get(OUTDATED) ?? new Uint8Array(0), partitionList.read) ?? "all",
    rounds: field(ROUNDS_VALUES, ROUNDS),
  };
}
