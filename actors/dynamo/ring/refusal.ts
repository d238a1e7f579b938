/** The result type for a refused ring change or other operator command. */

/** A refused request. Programs may depend on its `code`. */
export type Refusal = {
  readonly ok: false;
  readonly code:
    | "address-taken"
    | "alive"
    | "already-joined"
    | "already-member"
    | "bad-address"
    | "bad-member"
    | "bad-path"
    | "bad-ring"
    | "busy"
    | "change-under-way"
    | "cluster-limit"
    | "data-lost"
    | "disk"
    | "failed"
    | "has-data"
    | "in-doubt"
    | "joins-sender"
    | "last-member"
    | "majority-votes"
    | "mismatch"
    | "misplaced"
    | "no-agreement"
    | "no-change"
    | "no-secret"
    | "not-a-member"
    | "not-empty"
    | "not-found"
    | "not-reached"
    | "not-saved"
    | "outdated-plan"
    | "self-removal"
    | "timeout"
    | "too-early"
    | "too-late"
    | "unavailable"
    | "unconfirmed"
    | "unknown"
    | "unreachable"
    | "volatile"
    | "was-removed";
  readonly message: string;
  /**
   * For `change-under-way`: the running change no longer waits for the lost members, so the request can be retried once
   * that change finishes.
   */
  readonly awaitsTurn?: true;
  /**
   * For `unconfirmed`: the ring epoch to send with the confirmation, so that the operator confirms only the risks that
   * were reported for this ring.
   */
  readonly epoch?: number;
  /** For `mismatch`: the command-line flag, without dashes, and the value that the cluster requires. */
  readonly setting?: { readonly flag: string; readonly value: string };
};

export function refusal(code: Refusal["code"], message: string): Refusal {
  return { ok: false, code, message };
}
