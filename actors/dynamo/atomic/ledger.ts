/**
 * A ledger records which attempts of transactions have committed (`../transaction/transaction.ts`). Each partition has
 * one, under a reserved key (`ledgerKeyOf`), and it is changed like any other atomic key.
 *
 * It has a page for each run of a coordinator that has used it. A page lists the attempts that are committed or
 * aborted, and has a floor: every attempt below it that is not listed as committed counts as aborted. With each commit,
 * the coordinator raises the floor, and removes the attempts whose intents are all gone. So a page stays short.
 */

import { array, encodeWhole, hex, type LaidOut, struct, u32, u64 } from "../../../storage/util/binary.ts";
import { assert } from "../../../storage/util/assert.ts";
import { readWhole } from "../../../storage/util/byte_reader.ts";
import { RUN_BYTES } from "../object/intent.ts";
import type { AtomicChange } from "./change_layout.ts";

export type LedgerChange = AtomicChange & { readonly kind: "commit" | "decide" };

const page = struct({
  run: hex(RUN_BYTES),
  floor: u64,
  committed: array(u32, u64),
  aborted: array(u32, u64),
});
const ledger = array(null, page);

export type LedgerPage = LaidOut<typeof page>;

/** The fate of an attempt, and the ledger's new value if it has changed. */
export interface LedgerVerdict {
  readonly isCommitted: boolean;
  readonly next?: Uint8Array;
}

/** Returns the pages of a ledger's value, which is null until the first change. */
export function decodeLedger(value: Uint8Array | null): readonly LedgerPage[] {
  const pages = value === null ? [] : readWhole(value, ledger.read);
  assert(pages !== null, "a ledger has a value that no leader wrote");
  return pages;
}

/**
 * Runs a change on the value of a ledger. If the attempt's fate is still open, `commit` records it as committed, and
 * `decide` as aborted. Otherwise both only report that fate, so both may be repeated.
 */
export function changeLedger(value: Uint8Array | null, change: LedgerChange): LedgerVerdict {
  const { run, number } = change.attempt;
  const pages = decodeLedger(value);
  const old = pages.find((page) => page.run === run) ?? { run, floor: 0, committed: [], aborted: [] };
  if (old.committed.includes(number)) return { isCommitted: true };
  if (number < old.floor || old.aborted.includes(number)) return { isCommitted: false };
  const changed = change.kind === "commit"
    ? withCommit(old, change)
    : { ...old, aborted: [...old.aborted, number] };
  const next = encodeWhole(ledger, [...pages.filter((page) => page !== old), changed]);
  return { isCommitted: change.kind === "commit", next };
}

function withCommit(old: LedgerPage, change: LedgerChange & { readonly kind: "commit" }): LedgerPage {
  const floor = Math.max(old.floor, change.floor);
  const finished = new Set(change.finished);
  return {
    run: old.run,
    floor,
    committed: [...old.committed.filter((number) => !finished.has(number)), change.attempt.number],
    aborted: old.aborted.filter((number) => number >= floor),
  };
}

/** The answer to a change of a ledger. {@link saysCommitted} reads it. */
export function encodeVerdict({ isCommitted }: LedgerVerdict): Uint8Array {
  return Uint8Array.of(Number(isCommitted));
}

export function saysCommitted({ answer }: { readonly answer: Uint8Array | null }): boolean {
  return answer?.[0] === 1;
}
