/** A node's health report: its problems, how long each has existed, and the commands that help. */

/** `degraded`: the node serves requests, but something needs attention. `failing`: some or all requests fail. */
export type Severity = "healthy" | "degraded" | "failing";

/** A command that helps with a problem, and its purpose in words. */
export type Help = { readonly purpose: string; readonly command: string };

/** The kinds of problems. Programs can rely on these codes. */
export type ProblemCode =
  | "stopping"
  | "not-joined"
  | "not-reached"
  | "no-quorum"
  | "requests-fail"
  | "writes-held-up"
  | "unconfirmed"
  | "member-down"
  | "member-unreachable"
  | "member-slow"
  | "member-failing"
  | "no-majority"
  | "change-waits"
  | "disk-slow"
  | "disk-low"
  | "disk-full"
  | "poisoned"
  | "store-failing"
  | "job-failing"
  | "data-lost"
  | "damaged"
  | "incomplete"
  | "catching-up"
  | "hints-full"
  | "hints-stuck"
  | "no-vote"
  | "no-voting-majority"
  | "certificate-expires"
  | "clock-off"
  | "paused"
  | "rebalance-needed"
  | "settings-differ"
  | "crowded-machine"
  | "oversized-partition"
  | "collection-behind"
  | "expiry-behind"
  | "keys-held"
  | "overloaded"
  | "under-replicated";

/** A problem of a node. */
export type Problem = {
  readonly code: ProblemCode;
  /**
   * The address of the member that has the problem. Null for cluster-wide problems, and for most problems of this node.
   */
  readonly member: string | null;
  readonly severity: Exclude<Severity, "healthy">;
  readonly message: string;
  /** How long the problem has existed, as far as this process knows. */
  readonly forMs: number;
  /** Commands that help with the problem, the most useful one first. */
  readonly help: readonly Help[];
};

/** A node's health: its problems, sorted worst first, and the severity of the worst problem. */
export type HealthReport = { readonly severity: Severity; readonly problems: readonly Problem[] };

/**
 * A problem that a health check has found. `graceMs` is how long the problem must last before it is reported. `forMs`
 * is how long it has lasted; if `forMs` is absent, {@link Memory} measures that time.
 */
export type Finding = Omit<Problem, "forMs"> & { readonly graceMs?: number; readonly forMs?: number };

/** Tracks how long each problem has lasted, and hides a problem until its grace period has passed. */
export class Memory {
  readonly #since = new Map<string, number>();

  reportFor(found: readonly Finding[], nowMs: number): HealthReport {
    const keys = new Set(found.map(keyOf));
    for (const key of this.#since.keys()) if (!keys.has(key)) this.#since.delete(key);
    const problems = found.flatMap((finding): Problem[] => {
      const key = keyOf(finding);
      const since = this.#since.get(key) ?? nowMs;
      this.#since.set(key, since);
      const { graceMs = 0, ...problem } = finding;
      const forMs = finding.forMs ?? Math.round(nowMs - since);
      return forMs < graceMs ? [] : [{ ...problem, forMs }];
    });
    return { severity: problems[0]?.severity ?? "healthy", problems };
  }
}

/** Moves the problems that make requests fail to the front. Otherwise keeps the order. */
export function worstFirst<P extends Pick<Problem, "severity">>(problems: readonly P[]): P[] {
  return problems.toSorted((a, b) => Number(b.severity === "failing") - Number(a.severity === "failing"));
}

function keyOf({ code, member }: Finding): string {
  return `${code} ${member}`;
}
