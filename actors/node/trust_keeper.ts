/** Holds the trust of a running node, and saves it in the journal. All decisions are in `trust.ts`. */

import type { Fact, NodeJournal } from "./node_journal.ts";
import { after, type Evidence, isChecked, type Trust, type TrustEvent, trustOf } from "./trust.ts";
import { trustRecord } from "./trust_record.ts";

export class TrustKeeper {
  /** What the node may claim now. An event changes this value at once, before it is saved. */
  now: Trust;
  /** Called when the directory turns out to be an older copy. The store must then report `storeChecked`. */
  onOlderCopy: () => void = () => {};
  #evidence: Evidence;
  /** The last write of the record; null if there was none, or if it failed. */
  #saving: Promise<void> | null = null;
  /** Round numbers and store ids that are not durable yet. The trust relies on them, so it is never saved first. */
  readonly #unsaved = new Map<string, Uint8Array>();
  #isSettling = false;

  constructor(evidence: Evidence, readonly journal: Pick<NodeJournal, "setAll" | "settle">) {
    this.#evidence = evidence;
    this.now = trustOf(evidence);
    this.#settle();
  }

  /**
   * Applies an event. Resolves when the new trust is durable, together with the values in `alongside`. If the journal
   * fails, the promise rejects, and the next event saves the trust again. So a caller may ignore the promise.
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

  /** Saves the trust and other values in one record. If this fails, the next record contains these values again. */
  save(alongside: readonly Fact[]): Promise<void> {
    for (const [name, bytes] of alongside) this.#unsaved.set(name, bytes);
    const saving = this.#saving = this.journal.setAll([...this.#unsaved, ...trustRecord(this.#evidence)]);
    const ifLast = (end: () => void) => () => saving === this.#saving && end();
    saving.then(ifLast(() => this.#unsaved.clear()), ifLast(() => this.#saving = null));
    return saving;
  }

  /** Saves that all members have confirmed a moved or restored directory. After a failure, the next event retries. */
  #settle(): void {
    if (this.#isSettling || !this.#evidence.isCopy || !isChecked(this.#evidence)) return;
    this.#isSettling = true;
    this.journal.settle().then(() => void this.note({ kind: "settled" }), () => this.#isSettling = false);
  }
}
