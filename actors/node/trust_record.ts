/** Encodes the record of the node's journal that holds the saved trust. `storage/FORMAT.md` describes its bytes. */

import { array, bytesOf, u16 } from "../runtime/binary.ts";
import { readWhole } from "../runtime/byte_reader.ts";
import type { Fact, NodeJournal } from "./node_journal.ts";
import type { SavedTrust } from "./trust.ts";

/** The names of the record's fields. They are on disk, so they never change. */
const VOTES = "abstains";
const MISSING = "not-whole";
const ROUNDS = "unsure";
const OUTDATED = "suspects";
/** A field holds the position of its value in one of these lists. Position 0 is written as an empty field. */
const VOTES_VALUES = [true, false] as const;
const MISSING_VALUES = ["nothing", "any", "last"] as const;
const ROUNDS_VALUES = ["sure", "doubted", "new"] as const;
const partitionList = array(null, u16);
/** Stands for all partitions. No real list has a length of one byte. */
const ALL = Uint8Array.of(1);

/** Returns the whole record. The caller saves it with one call of `NodeJournal.setAll`. */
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

/** Reads the record. A journal without it has full trust. A field with an unknown value means the least trust. */
export function savedTrust(journal: Pick<NodeJournal, "get">): SavedTrust {
  const field = <T>(values: readonly T[], name: string) => values[journal.get(name)?.[0] ?? 0] ?? values[1]!;
  return {
    remembersVotes: field(VOTES_VALUES, VOTES),
    missing: field(MISSING_VALUES, MISSING),
    outdated: readWhole(journal.get(OUTDATED) ?? new Uint8Array(0), partitionList.read) ?? "all",
    rounds: field(ROUNDS_VALUES, ROUNDS),
  };
}
