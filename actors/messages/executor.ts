/** All that the actors know of Redis's commands. */

import { encodeEntries, Entries } from "../../storage/collections/entries.ts";
import type { AtomicChange, ChangeInput, DataTypes } from "../dynamo/atomic/change.ts";

type Arguments = readonly Uint8Array[];

export interface CommandExecutor {
  types(maxWorkOf: (change: AtomicChange, input: ChangeInput) => number): DataTypes;
  needsNoSpace(change: AtomicChange): boolean;
}

/** Encodes commands for the message to a leader. */
export function encodeCalls(calls: readonly Arguments[]): Uint8Array {
  return encodeEntries(calls.map(encodeEntries));
}

/** Reads the result of {@link encodeCalls}. Returns null if the bytes are not valid. */
export function decodeCalls(bytes: Uint8Array): Arguments[] | null {
  const calls = Entries.decode(bytes)?.slice().map((call) => Entries.decode(call)?.slice());
  return calls?.every((words) => words !== undefined) ? calls : null;
}
