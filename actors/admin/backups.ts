/** Makes backups of a node, one at a time. A backup may take longer than a request, so clients ask for its progress. */

import type { Random } from "../../storage/env/environment.ts";
import type { BackupBegun, BackupOutcome, BackupProgress } from "../messages/operator_protocol.ts";

/** Makes a backup in a directory. Resolves to an outcome even if the backup fails. */
export type BackUp = (directory: string, onProgress: (fraction: number) => void) => Promise<BackupOutcome>;

const NUMBERS = 2 ** 30;

export class Backups {
  readonly #last = { number: 0, fraction: 0, outcome: null as BackupOutcome | null };

  constructor(readonly backUp: BackUp, readonly random: Pick<Random, "integer">) {}

  begin(directory: string): BackupBegun {
    const last = this.#last;
    if (last.number > 0 && last.outcome === null) {
      return { ok: false, code: "busy", message: "another backup is being made; try again when it is done" };
    }
    // The number is random: a counter would repeat after a restart, and a client could then poll the wrong backup.
    const number = 1 + this.random.integer(NUMBERS);
    Object.assign(last, { number, fraction: 0, outcome: null });
    const failed = (error: unknown): BackupOutcome => ({ ok: false, code: "failed", message: String(error) });
    void this.backUp(directory, (fraction) => last.fraction = fraction)
      .catch(failed)
      .then((outcome) => last.outcome = outcome);
    return { ok: true, number };
  }

  progress(asked: number): BackupProgress {
    const { number, fraction, outcome } = this.#last;
    if (asked === number) return { ok: true, fraction, outcome };
    const message =
      `the node does not know backup ${asked}, because it has restarted; begin the backup again`;
    return { ok: false, code: "unknown", message };
  }
}
