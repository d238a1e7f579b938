/** The verdict on a node: its problems, how long each has existed, and the commands that help. */

/** `degraded`: the node serves requests, but something needs attention. `failing`: some or all requests fail. */
export type Severity = "healthy" | "degraded" | "failing";

/** A command that helps with a problem, and its purpose in words. */
export type Help = { readonly purpose: string; readonly command: string };

/** The kinds of problems. Programs can rely on these codes. */
export type ProblemCode =
  | "stopping"
  | "not-let-in"
  | "no-quorum"
  | "requests-fail"
  | "writes-held-up"
  | "unconfirmed"
  | "member-down"
  | "member-unreachable"
  | "no-majority"
  | "change-waits"
  | "disk-full"
  | "poisoned"
  | "damaged"
  | "incomplete"
  | "hints-full"
  | "hints-stuck"
  | "no-vote"
  | "clock-off"
  | "paused"
  | "under-replicated";

/** A problem of a node. */
export type Problem = {
  readonly code: ProblemCode;
  /** The address of the member that has the problem; null for this node or the cluster. */
  readonly member: string | null;
  readonly severity: Exclude<Severity, "healthy">;
  readonly message: string;
  /** How long the problem has existed, as far as this process knows. */
  readonly forMs: number;
  /** The best command first. */
  readonly help: readonly Help[];
};

/** The problems begin with the worst one, which determines the severity. */
export type Verdict = { readonly severity: Severity; readonly problems: readonly Problem[] };

/** A problem found at one moment. If it is normal for a short time, it is reported only after `graceMs`. */
export type Finding = Omit<Problem, "forMs"> & { readonly graceMs?: number };

/** Remembers since when each problem exists, and leaves out problems that are normal for a short time. */
export class Memory {
  readonly #since = new Map<string, number>();

  judge(found: readonly Finding[], nowMs: number): Verdict {
    const keys = new Set(found.map(keyOf));
    for (const key of this.#since.keys()) if (!keys.has(key)) this.#since.delete(key);
    const problems = found.flatMap((finding): Problem[] => {
      const key = keyOf(finding);
      const since = this.#since.get(key) ?? nowMs;
      this.#since.set(key, since);
      const { graceMs = 0, ...problem } = finding;
      const forMs = Math.round(nowMs - since);
      return forMs < graceMs ? [] : [{ ...problem, forMs }];
    });
    return { severity: problems[0]?.severity ?? "healthy", problems };
  }
}

/** Returns the problems in the same order, but first those that make requests fail. */
export function worstFirst<P extends Pick<Problem, "severity">>(problems: readonly P[]): P[] {
  return problems.toSorted((a, b) => Number(b.severity === "failing") - Number(a.severity === "failing"));
}

function keyOf({ code, member }: Finding): string {
  return `${code} ${member}`;
}
