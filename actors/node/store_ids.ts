/** The node's journal saves the id of each store, so that the node notices a store that was replaced or repaired. */

import { encodeUtf8, equalBytes, fromHex } from "../../storage/util/bytes.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import type { MetadataEntry, NodeJournal } from "./node_journal.ts";

/** The journal saves the id of the replica store under this name, to detect a replaced store. */
export const STORE = "store";
/** The placeholder that the journal saves as the id of a store that keeps its data only in memory. */
const VOLATILE = encodeUtf8("volatile");

/**
 * Whether the engine's store id matches the id saved in the node's journal. A store gets a new id if opening it reveals
 * lost data.
 */
export function isOwnStore(journal: NodeJournal, engine: Engine): boolean {
  return compareId(journal, STORE, engine).isTheSame;
}

/** Whether the node's journal has saved the id of a store that keeps its data on disk. */
export function hadStoreOnDisk(journal: NodeJournal): boolean {
  return !equalBytes(journal.get(STORE) ?? VOLATILE, VOLATILE);
}

/** Compare a store's id with the id saved in the journal. If they differ, `metadata` has the id to save. */
export function compareId(
  journal: NodeJournal,
  name: string,
  { storeId }: Engine,
): { readonly hadStore: boolean; readonly isTheSame: boolean; readonly metadata: readonly MetadataEntry[] } {
  const known = journal.get(name);
  const id = storeId === null ? VOLATILE : fromHex(storeId)!;
  const isTheSame = storeId !== null && known !== null && equalBytes(known, id);
  return { hadStore: known !== null && known.length > 0, isTheSame, metadata: isTheSame ? [] : [[name, id]] };
}
