/**
 * The interface between the actors and the implementation of Redis commands. To the actors, Redis commands are bytes in
 * an atomic change of the kind `commands`. The node's wiring passes in an executor that understands them. Any node may
 * lead a key, so a node without a Redis port needs the executor, too.
 */

import { encodeEntries, Entries } from "../../storage/collections/entries.ts";
import type { AtomicChange, ChangeEffect, ChangeInput } from "../dynamo/atomic/change.ts";

type Arguments = readonly Uint8Array[];

/** Runs Redis commands for a leader. Its functions are pure, so one that throws has changed nothing. */
export interface CommandExecutor {
  /**
   * Runs the commands of a change on its key. `maxWork` has the units of `LIMITS.stepWork`.
   *
   * @throws {ImpossibleChange} with `too-much-work` if they need more work. Any other kind of error is a bug.
   */
  runStep(change: AtomicChange & { kind: "commands" }, input: ChangeInput, maxWork: number): ChangeEffect;
  /**
   * Whether the encoded commands only overwrite the key, regardless of its value (see `DataTypes.isBlind`). False if
   * the bytes are not valid commands.
   */
  readonly isBlind: (calls: Uint8Array) => boolean;
  /** Whether a command may write a new value. Otherwise it only reads or deletes. */
  needsSpace(words: Arguments): boolean;
}

/** Whether a change writes no new value, so that a node with a full disk may still make it. */
export function needsNoSpace(change: AtomicChange, executor: CommandExecutor): boolean {
  if ("value" in change) return change.value === null;
  if (change.kind === "part") return change.changes.every((inner) => needsNoSpace(inner, executor));
  if (change.kind !== "commands") return change.kind !== "increment";
  return !decodeCalls(change.calls)?.some((words) => executor.needsSpace(words));
}

/** Encodes commands for the message to a leader. */
export function encodeCalls(calls: readonly Arguments[]): Uint8Array {
  return encodeEntries(calls.map(encodeEntries));
}

/** Decodes the output of {@link encodeCalls}. Returns null if the bytes are not valid. */
export function decodeCalls(bytes: Uint8Array): Arguments[] | null {
  const calls = Entries.decode(bytes)?.slice().map((call) => Entries.decode(call)?.slice());
  return calls?.every((words) => words !== undefined) ? calls : null;
}
