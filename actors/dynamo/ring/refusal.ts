/** How a change of the ring, or another command of an operator, is refused. */

/** A refused request. Programs may depend on its `code`. */
export type Refusal = {
  readonly ok: false;
  readonly code:
    | "address-taken"
    | "after-you"
    | "alive"
    | "already-joined"
    | "already-member"
    | "bad-address"
    | "bad-member"
    | "bad-path"
    | "bad-ring"
    | "busy"
    | "change-under-way"
    | "disk"
    | "failed"
    | "has-data"
    | "in-doubt"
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
    | "not-itself"
    | "not-reached"
    | "not-saved"
    | "outdated-plan"
    | "timeout"
    | "too-early"
    | "too-large"
    | "too-late"
    | "unavailable"
    | "unknown"
    | "unreachable"
    | "volatile"
    | "was-removed";
  readonly message: string;
};
