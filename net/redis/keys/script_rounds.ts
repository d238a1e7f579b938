/**
 * The rounds in which a script finds the keys that it has not declared (`computed_run.ts`).
 *
 * A script that needs the value of each key to continue finds only one key in each round, and every round runs it from
 * its start. Its work therefore grows with the square of the number of keys, and is limited here.
 */

import type { Shown } from "../../../actors/dynamo/object/conflicts.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import type { Failure } from "../../../actors/dynamo/quorum/failure.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { CommandServices } from "../client/command_client.ts";

/** This many rounds are always allowed. If they are slow, the cause is the cluster rather than the script. */
const FEW_ROUNDS = 8;

const TOO_SLOW = definiteFailure(
  "bad-request",
  "the script takes too long to find the other keys that it uses; declare them in KEYS. Nothing was changed",
);

export class ScriptRounds {
  /**
   * The cluster's time as the script sees it; null if it is unknown. It stays the same from round to round, so that a
   * script that derives the name of a key from TIME finds that key.
   */
  nowMs: number | null = null;
  /**
   * The keys of an earlier attempt that needed many rounds. The next attempt reads them at once, because it would
   * otherwise be just as slow, and meet another conflict.
   */
  #slowKeys: readonly Uint8Array[] = [];
  /** The keys of the latest round; null before the first round. */
  #keys: readonly Uint8Array[] | null = null;
  /** The number of rounds in the current attempt. */
  #count = 0;
  #work = 0;
  readonly #endsAt: number;

  constructor(readonly server: Pick<CommandServices, "environment" | "options">) {
    this.#endsAt = server.environment.clock.now() + LIMITS.scriptRoundsMs;
  }

  /** Takes note of the keys that have been read for a round. Returns whether the round begins a new attempt. */
  begin(keys: readonly Uint8Array[], read: readonly Shown[]): boolean {
    const earlier = this.#keys;
    const isNewAttempt = earlier === null || keys.length <= earlier.length;
    if (isNewAttempt) {
      if (this.#count > FEW_ROUNDS) this.#slowKeys = earlier!;
      this.#count = 0;
    }
    // A script must not see a value from its own future, so such a value makes it start over at the present time.
    const isNewer = ({ values }: Shown) => values.some(({ writtenMs }) => writtenMs > this.nowMs!);
    if (isNewAttempt || this.nowMs === null || read.slice(earlier.length).some(isNewer)) {
      this.nowMs = this.server.options.wallMs();
    }
    this.#keys = keys;
    return isNewAttempt;
  }

  /** Charges the work of a run, in the units of `LIMITS.stepWork`. */
  spend(work: number): void {
    this.#work += work;
  }

  /** Counts a round that has lacked something. Returns a failure if no further round may follow. */
  countIncomplete(): Failure | null {
    this.#count++;
    if (this.#count <= FEW_ROUNDS) return null;
    const isLate = this.server.environment.clock.now() >= this.#endsAt;
    return isLate || this.#work > LIMITS.scriptRoundsWork ? TOO_SLOW : null;
  }

  /** Returns the keys to read for the next round, given those that the latest round has lacked. */
  chooseKeys(missing: readonly Uint8Array[]): readonly Uint8Array[] {
    if (this.#slowKeys.length === 0) return missing;
    const known = new Set([...this.#keys!, ...missing].map((key) => key.toHex()));
    const likely = this.#slowKeys.filter((key) => !known.has(key.toHex()));
    return known.size + likely.length > LIMITS.transactionKeys ? missing : [...missing, ...likely];
  }
}
