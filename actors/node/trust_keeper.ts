/**
 * Holds a running node's `Trust`: how far it may rely on its data directory. Saves each change in the node's journal.
 * All decisions are in `trust.ts`.
 */

import type { Fact, NodeJournal } from "./node_journal.ts";
import { after, type Evidence, isChecked, type Trust, type TrustEvent, trustOf } from "./trust.ts";
import { trustRecord } from "./trust_record.ts";

export class TrustKeeper {
  /** How far the node may rely on its data directory now. An event changes this value at once, before it is saved. */
  now: Trust;
  /**
   * Called when the data directory turns out to be an older copy. The replica store must then mark its partitions as
   * outdated, and report the event `storeChecked`.
   */
  onOlderCopy: () => void = () => {};
  #evidence: Evidence;
  /** The latest journal write that `save` has begun; null if there was none, or if it failed. */
  #saving: Promise<void> | null = null;
  /**
   * Tombstone collection rounds and store ids that are not durable yet. The saved `Trust` is only true together with
   * these values, so `save` writes them in the same record.
   */
  readonly #unsaved = new Map<string, Uint8Array>();
  #isSettling = false;

  constructor(evidence: Evidence, readonly journal: Pick<NodeJournal, "setAll" | "settle">) {
    this.#evidence = evidence;
    this.now = trustOf(evidence);
    this.#settle();
  }

  /**
   * Records an event that changes how far the node may rely on its directory, and saves the result. `alongside` are
   * other journal entries for the same record. If the journal fails, the promise rejects, and the next event repeats
   * the write. So a caller may ignore the promise.
   */
  note(event: TrustEvent, alongside: readonly Fact[] = []): Promise<void> {
    const before = this.#evidence;
    const next = this.#evidence = after(before, event);
    if (next !== before) this.now = trustOf(next);
    const isSame = next.remembersVotes === before.remembersVotes && next.missing === before.missing &&
      next.outdated === before.outdated && next.rounds === before.rounds && alongside.length === 0;
    const saving = isSame && this.#saving || this.save(alongside);
    if (event.kind === "forgotStart" || event.kind === "missedRound") this.onOlderCopy();
    this.#settle();
    return saving;
  }

  /** Saves the node's `SavedTrust` and `alongside` in one journal record. After a failure, the next call saves both. */
  save(alongside: readonly Fact[]): Promise<void> {
    for (const [name, bytes] of alongside) this.#unsaved.set(name, bytes);
    const saving = this.#saving = this.journal.setAll([...this.#unsaved, ...trustRecord(this.#evidence)]);
    const ifLast = (end: () => void) => () => saving === this.#saving && end();
    saving.then(ifLast(() => this.#unsaved.clear()), ifLast(() => this.#saving = null));
    return saving;
  }

  /**
   * If the data directory was moved or restored, and all members have now accepted this node, saves this fact in the
   * journal. After a failure, the next event retries.
   */
  #settle(): void {
    if (this.#isSettling || !this.#evidence.isCopy || !isChecked(this.#evidence)) return;
    this.#isSettling = true;
    this.journal.settle().then(() => void this.note({ kind: "settled" }), () => this.#isSettling = false);
  }
}
