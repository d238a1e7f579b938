/**
 * Tracks whether a node's data directory may lack writes, still hold deleted values, or have lost the node's votes on
 * the ring (`Trust`). Saves each change in the node's journal. The decision logic is in
 * `actors/dynamo/recovery/trust.ts`.
 */

import type { MetadataEntry, NodeJournal } from "./node_journal.ts";
import {
  after,
  assertDoubtsKept,
  decideTrust,
  isChecked,
  type Trust,
  type TrustEvent,
  type TrustEvidence,
  type TrustKeeper,
} from "../dynamo/recovery/trust.ts";
import { trustRecord } from "./trust_record.ts";

export class JournalTrustKeeper implements TrustKeeper {
  /** Says how far the node may rely on its data directory. An event updates this value before the save ends. */
  now: Trust;
  #evidence: TrustEvidence;
  /** The latest journal write that `save` has begun; null if there was none, or if it failed. */
  #saving: Promise<void> | null = null;
  /** The `alongside` entries of calls to `save` that are not durable yet. Each `save` writes all of them again. */
  readonly #unsaved = new Map<string, Uint8Array>();
  #isSettling = false;

  /**
   * `onOlderCopy` is called when the data directory turns out to be an older copy. The replica store must then mark its
   * partitions as outdated, and report the event `storeChecked`.
   */
  constructor(
    evidence: TrustEvidence,
    readonly journal: Pick<NodeJournal, "setAll" | "settle">,
    readonly onOlderCopy: () => void,
  ) {
    this.#evidence = evidence;
    this.now = decideTrust(evidence);
    this.#settle();
  }

  /**
   * Updates `now` for an event, such as a loss of data, and saves the result. The journal entries in `alongside` are
   * saved atomically with it. If saving fails, the promise rejects, and the next event saves again.
   */
  note(event: TrustEvent, alongside: readonly MetadataEntry[] = []): Promise<void> {
    const before = this.#evidence;
    const next = after(before, event);
    assertDoubtsKept(before, next, event);
    this.#evidence = next;
    if (next !== before) this.now = decideTrust(next);
    const isSame = next.remembersVotes === before.remembersVotes && next.missing === before.missing &&
      next.lost === before.lost && next.outdated === before.outdated && next.rounds === before.rounds &&
      next.hasDiscarded === before.hasDiscarded && alongside.length === 0;
    const saving = isSame && this.#saving !== null ? this.#saving : this.save(alongside);
    if (event.kind === "forgotStart" || event.kind === "missedRound") this.onOlderCopy();
    this.#settle();
    return saving;
  }

  /** Saves the data directory's state and the entries in `alongside` atomically. The next call retries a failure. */
  save(alongside: readonly MetadataEntry[]): Promise<void> {
    for (const [name, bytes] of alongside) this.#unsaved.set(name, bytes);
    const saving = this.journal.setAll([...this.#unsaved, ...trustRecord(this.#evidence)]);
    this.#saving = saving;
    const ifLast = (end: () => void) => () => {
      if (saving === this.#saving) end();
    };
    saving.then(ifLast(() => this.#unsaved.clear()), ifLast(() => this.#saving = null));
    return saving;
  }

  /**
   * Records in the journal that all members have accepted this node's moved or restored data directory. Does nothing
   * until they have. If saving fails, the next event tries again.
   */
  #settle(): void {
    if (this.#isSettling || !this.#evidence.isCopy || !isChecked(this.#evidence)) return;
    this.#isSettling = true;
    this.journal.settle().then(() => void this.note({ kind: "settled" }), () => this.#isSettling = false);
  }
}
