/**
 * Decides whether and when the client repeats a call that has failed.
 *
 * The naive attempt: the application wraps its calls in a loop. But that loop cannot know what is safe. It sends an
 * increment twice, gives a repeated `put` a new request id and so a sibling, and forgets that an attempt was in doubt.
 * So the client repeats each call by itself, and never a function that makes several calls.
 *
 * Every client waits for a busy cluster. An outage lasts longer, so a call reports it at once, unless its client has
 * `failFast: false` (gRPC calls this "wait for ready").
 */

import { backoffMs } from "../../storage/util/backoff.ts";
import type { ClientEnvironment } from "./client_settings.ts";
import { abortedBy, type ClientFailure, isOutage, isTemporary, type Outcome } from "./errors.ts";
import { waitFor } from "./wait_for.ts";

/** The kinds of call that differ in what they repeat. Reads and always-writeable writes are `plain`. */
export type RetryKind = "plain" | "update" | "atomic" | "listing";

const BUSY_BACKOFF = { minMs: 10, maxMs: 500 };
/** The pause before a call is repeated in an outage. */
export const OUTAGE_BACKOFF = { minMs: 100, maxMs: 1_000 };
/**
 * In an outage, a pause lasts at least this long for each call that pauses already, before jitter. So a client repeats
 * a few hundred calls per second however many fail, and does not flood the nodes that are left.
 */
const SPACING_MS = 5;
/** In an outage, a call is repeated only if this much time is left. */
const MIN_ATTEMPT_MS = 100;

/** Repeats the calls of one client. */
export class RetryLoop {
  /** For each call that pauses, the function that ends its pause. */
  readonly #pauses = new Set<() => void>();
  #isClosed = false;

  constructor(readonly environment: ClientEnvironment, readonly failFast: boolean) {}

  /** Whether another attempt is safe, and may succeed. */
  mayRetry(kind: RetryKind, { code, definite, mayHaveOverwritten }: ClientFailure): boolean {
    if (kind === "atomic" && !definite) return false; // the change could take effect twice
    if (code === "too-many-siblings") return kind === "update"; // it reads again, and replaces all siblings
    if (!isOutage(code)) return isTemporary(code);
    if (mayHaveOverwritten) return false; // each attempt would remove what other clients have written since the last
    // A listing takes long, so it always has to survive the restart of a node.
    return !this.failFast || kind === "listing";
  }

  /** Repeats `attempt` while that is safe and there is time left. Returns the last outcome. */
  async run<T extends { readonly ok: true }>(
    kind: RetryKind,
    deadline: number,
    signal: AbortSignal | undefined,
    attempt: () => Promise<Outcome<T>>,
  ): Promise<Outcome<T>> {
    const { clock } = this.environment;
    for (let tries = 0, neededMs = 0;; tries++) {
      const beganAt = clock.now();
      const outcome = await attempt();
      if (outcome.ok || !this.mayRetry(kind, outcome)) return outcome;
      const againAt = clock.now() + this.#choosePauseMs(outcome, tries);
      // A retry that has less time than a refusal takes would likely end as a timeout, with an unknown outcome.
      if (outcome.code === "overloaded") neededMs = Math.max(neededMs, clock.now() - beganAt);
      if (isOutage(outcome.code)) neededMs = Math.max(neededMs, MIN_ATTEMPT_MS);
      if (againAt + neededMs >= deadline) return outcome;
      const end = await waitFor(clock, againAt, signal, (wake) => {
        if (this.#isClosed) return null;
        this.#pauses.add(wake);
        return () => this.#pauses.delete(wake);
      });
      if (end === "aborted") return { ...abortedBy(signal!), definite: outcome.definite };
    }
  }

  /** Ends all pauses, so that their calls find the client closed. */
  close(): void {
    this.#isClosed = true;
    for (const wake of this.#pauses) wake();
    this.#pauses.clear();
  }

  #choosePauseMs({ code }: ClientFailure, tries: number): number {
    const chance = this.environment.random.next();
    if (!isOutage(code)) return backoffMs(BUSY_BACKOFF, tries, chance);
    const spacingMs = this.#pauses.size * SPACING_MS;
    return Math.max(backoffMs(OUTAGE_BACKOFF, tries, chance), spacingMs * (0.5 + chance / 2));
  }
}
