/**
 * Records where the log of a store ended when the node stopped cleanly.
 *
 * A log that has lost its end looks like a log whose last write was interrupted by a power failure. But after a clean
 * stop, no write was in flight. So the node saves the end of the log in its own journal, and the next start treats a
 * shorter log as damaged (`JournalOptions.closedAt`).
 *
 * The entry does not claim that the last stop was clean, but only that a store's log has reached a position. That stays
 * true whatever happens next, so a crash, an offline command or a release that ignores the entry cannot make it cause a
 * false report. The entry has the id of its store, and does not apply to a store that has replaced that one. The next
 * start erases it.
 */

import { ByteWriter } from "../../storage/util/byte_writer.ts";
import { equalBytes, u32At } from "../../storage/util/bytes.ts";
import type { EngineName } from "../../storage/engine/engines.ts";
import type { LogEnd } from "../../storage/journal/options.ts";
import { STORE_ID_BYTES } from "../../storage/journal/log_records.ts";
import type { NodeJournal } from "./node_journal.ts";

const ENTRY_BYTES = STORE_ID_BYTES + 12;

/** Names a store: `idKey` is the journal's key for the id of the store. */
export interface StoreName {
  readonly idKey: string;
  readonly engine: EngineName;
}

/** Returns the options with which a store checks its log. They are empty if no clean stop is recorded for it. */
export function loadCleanStop(journal: NodeJournal, store: StoreName): { readonly closedAt?: LogEnd } {
  const bytes = journal.get(journalKey(store));
  const id = journal.get(store.idKey);
  if (bytes?.length !== ENTRY_BYTES || id === null) return {};
  if (!equalBytes(bytes.subarray(0, STORE_ID_BYTES), id)) return {};
  const field = (index: number) => u32At(bytes, STORE_ID_BYTES + 4 * index);
  return { closedAt: { last: field(0), seed: field(1), recordsEnd: field(2) } };
}

/** Saves the end of the log of the store with this id. @throws {EngineError} rejects if the journal cannot write */
export function saveCleanStop(
  journal: NodeJournal,
  store: StoreName,
  id: Uint8Array,
  { last, seed, recordsEnd }: LogEnd,
): Promise<void> {
  const entry = new ByteWriter(ENTRY_BYTES);
  entry.bytes(id);
  for (const field of [last, seed, recordsEnd]) entry.u32(field);
  return journal.set(journalKey(store), entry.result);
}

/** Erases the entry of a store, if it has one. @throws {EngineError} rejects if the journal cannot write */
export async function forgetCleanStop(journal: NodeJournal, store: StoreName): Promise<void> {
  if (journal.get(journalKey(store))?.length) await journal.set(journalKey(store), new Uint8Array(0));
}

function journalKey({ idKey, engine }: StoreName): string {
  return `stopped/${idKey}/${engine}`;
}
