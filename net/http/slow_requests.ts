/** Remembers the slowest requests of the last minutes, with the steps that each node took for them. */

import { mayDo } from "../../actors/messages/users.ts";
import type { Span } from "../../actors/runtime/tracing.ts";
import { Client } from "../client/client.ts";
import { DenamoError } from "../client/errors.ts";
import { json, refusal } from "./http_message.ts";
import { type Route, route } from "./route.ts";
import { describeAnswer } from "./openapi.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";

/** How many of the slowest requests are remembered, and for how long. */
const MAX = 10, MEMORY_MS = 600_000;
/** How long tracing stays switched on after somebody has asked for the slowest requests. */
const WANTED_MS = 30_000;
/** How many requests to trace per second. At a higher rate, nodes would drop spans before this node fetches them. */
const PER_SECOND = 10;
/** How long to wait after a request has ended before fetching its spans, so that slow replicas have recorded theirs. */
const LATE_MS = 200;
const ASK = { timeoutMs: 2_000 };

interface Slow {
  /** The root span of the request's trace. */
  readonly whole: Span;
  readonly endedAt: number;
  /** The request's spans from all nodes; null until they are collected. */
  steps: readonly Span[] | null;
}

export class SlowRequests {
  #slowest: readonly Slow[] = [];
  #wantedUntil = -Infinity;
  /** Whether the node exports traces to a tool such as Jaeger. If so, this class leaves the sampling rate alone. */
  readonly #isExporting: boolean;
  /** How many requests were traced since the last call of {@link SlowRequests.adjust}. */
  #traced = 0;

  constructor(
    readonly context: Pick<NodeContext, "environment" | "ref" | "self" | "tracer" | "onStop">,
  ) {
    const { tracer } = context;
    const { onSpan } = tracer;
    this.#isExporting = onSpan !== null;
    tracer.onSpan = (span) => {
      onSpan?.(span);
      if (span.parentId === null) this.#add(span);
    };
    context.onStop(() => {
      tracer.onSpan = onSpan;
      if (!this.#isExporting) tracer.sample = 0;
    });
  }

  /** Adjust the sampling rate, so that about {@link PER_SECOND} requests are traced per second. Runs every second. */
  adjust(): void {
    const { tracer, environment: { clock } } = this.context;
    if (this.#isExporting) return;
    const factor = clock.now() > this.#wantedUntil ? 0 : PER_SECOND / Math.max(1, this.#traced);
    tracer.sample = factor && Math.min(1, Math.max(1e-6, tracer.sample * factor));
    this.#traced = 0;
  }

  /** Returns the trace spans of each of the slowest requests. */
  async list(): Promise<readonly (readonly Span[])[]> {
    const { tracer, environment: { clock } } = this.context;
    if (!this.#isExporting && tracer.sample === 0) tracer.sample = 1;
    const now = clock.now();
    this.#wantedUntil = now + WANTED_MS;
    this.#slowest = this.#slowest.filter(({ endedAt }) => endedAt > now - MEMORY_MS);
    const fresh = this.#slowest.filter(({ steps, endedAt }) => steps === null && endedAt + LATE_MS <= now);
    if (fresh.length > 0) await this.#collect(fresh);
    return this.#slowest.map(({ whole, steps }) => steps ?? tracer.spansOf(whole.traceId));
  }

  #add(whole: Span): void {
    this.#traced++;
    const endedAt = this.context.environment.clock.now();
    const last = this.#slowest.at(-1);
    const isFull = this.#slowest.length === MAX && last!.endedAt > endedAt - MEMORY_MS;
    if (isFull && whole.durationMs <= last!.whole.durationMs) return;
    this.#slowest = [...this.#slowest, { whole, endedAt, steps: null }]
      .filter((slow) => slow.endedAt > endedAt - MEMORY_MS)
      .sort((a, b) => b.whole.durationMs - a.whole.durationMs)
      .slice(0, MAX);
  }

  /** Fetch the trace spans of the given requests from all live members. */
  async #collect(requests: readonly Slow[]): Promise<void> {
    const { environment, ref, self, tracer } = this.context;
    const { members, clusterId } = await ref("operator").ask("clusterState", {}, ASK);
    const others = members.filter(({ id, liveness }) => liveness === "alive" && id !== self.address.node);
    const ids = requests.map(({ whole }) => whole.traceId);
    const theirs = await Promise.all(others.map(async ({ address }) => {
      try {
        await using client = await Client.connect(address, { environment, discover: false, clusterId });
        return await Promise.all(ids.map((id) => client.admin("trace", { id }, ASK)));
      } catch (error) {
        if (error instanceof DenamoError) return []; // the result then lacks the steps of this member
        throw error;
      }
    }));
    for (const [at, request] of requests.entries()) {
      request.steps = [...tracer.spansOf(ids[at]!), ...theirs.flatMap((lists) => lists[at] ?? [])];
    }
  }
}

export function slowRequestsRoute(slow: SlowRequests): Route {
  return route("GET /v1/slow-requests", {
    summary: "Show the slowest requests of the last ten minutes, and what each node did for them",
    description:
      "Requests are traced only for half a minute after each call. So the first answer is empty. " +
      "Only users who may read all keys may see this.",
    answers: describeAnswer("Traces"),
    async answer({ user }) {
      if (user === null || mayDo(user, "read")) return json(await slow.list());
      throw refusal("forbidden", `user ${user.name} may not see requests for the keys of other users`);
    },
  });
}
