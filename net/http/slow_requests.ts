/** Shows the slow requests (`actors/kv/slow_log.ts`). Those that were traced have the spans of each node. */

import type { SlowEntry, SlowLog } from "../../actors/kv/slow_log.ts";
import { mayDo } from "../../actors/admin_rules/users.ts";
import { type Span, traceIdOf } from "../../actors/runtime/tracing.ts";
import { Client } from "../client/client.ts";
import { DenamoError } from "../client/errors.ts";
import { json, refusal } from "./http_message.ts";
import { type Route, route } from "./route.ts";
import { describeAnswer } from "./openapi.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";

/** How long tracing stays switched on after somebody has asked for the slowest requests. */
const WANTED_MS = 30_000;
/** How many requests to trace per second. At a higher rate, nodes would drop spans before this node fetches them. */
const PER_SECOND = 10;
/** How long to wait after a request has ended before fetching its spans, so that slow replicas have recorded theirs. */
const LATE_MS = 200;
const ASK = { timeoutMs: 2_000 };

export class SlowRequests {
  /** The spans of traced requests from all nodes, once they are collected. */
  readonly #spans = new WeakMap<SlowEntry, readonly Span[]>();
  #wantedUntil = -Infinity;
  /** Whether the node exports traces to a tool such as Jaeger. If so, this class leaves the sampling rate alone. */
  readonly #isExporting: boolean;
  /** How many requests were traced since the last call of {@link SlowRequests.adjust}. */
  #traced = 0;

  constructor(
    readonly context: Pick<NodeContext, "environment" | "ref" | "self" | "tracer" | "onStop">,
    readonly log: SlowLog | undefined,
  ) {
    const { tracer } = context;
    const { onSpan } = tracer;
    this.#isExporting = onSpan !== null;
    tracer.onSpan = (span) => {
      onSpan?.(span);
      if (span.parentId === null) this.#traced++;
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

  /** Returns the spans of each slow request. */
  async list(): Promise<readonly (readonly Span[])[]> {
    const { tracer, environment: { clock } } = this.context;
    if (!this.#isExporting && tracer.sample === 0) tracer.sample = 1;
    const now = clock.now();
    this.#wantedUntil = now + WANTED_MS;
    const entries = this.log?.entries() ?? [];
    const fresh = entries.filter((entry) =>
      entry.trace && !this.#spans.has(entry) && entry.endedAt + LATE_MS <= now
    );
    if (fresh.length > 0) await this.#collect(fresh);
    return entries.map((entry) => this.#spansOf(entry));
  }

  /**
   * Returns the spans of a slow request, under a root span that describes it. The root span is created only for this
   * view, so that keys and user names never reach a trace collector.
   */
  #spansOf(entry: SlowEntry): readonly Span[] {
    const { tracer, environment: { clock } } = this.context;
    const { number, cause, durationMs, endedAt, trace, names: { command, ...names } } = entry;
    const id = number.toString(16).padStart(16, "0");
    const traceId = trace ? traceIdOf(trace) : id.padStart(32, "0");
    const spans = trace ? this.#spans.get(entry) ?? tracer.spansOf(traceId) : [];
    const ids = new Set<string | null>(spans.map((span) => span.id));
    const first = spans.find(({ parentId }) => !ids.has(parentId));
    const whole: Span = {
      traceId,
      id,
      parentId: null,
      name: command,
      node: tracer.node,
      startMs: first?.startMs ?? clock.wall() - (clock.now() - endedAt) - durationMs,
      durationMs,
      attributes: { cause, ...names },
      error: first?.error ?? null,
    };
    return [whole, ...spans.map((span) => ids.has(span.parentId) ? span : { ...span, parentId: id })];
  }

  /** Fetch the trace spans of the given requests from all live members. */
  async #collect(requests: readonly SlowEntry[]): Promise<void> {
    const { environment, ref, self, tracer } = this.context;
    const { members, clusterId } = await ref("operator").ask("clusterState", {}, ASK);
    const others = members.filter(({ id, liveness }) => liveness === "alive" && id !== self.address.node);
    const ids = requests.map(({ trace }) => traceIdOf(trace!));
    const theirs = await Promise.all(others.map(async ({ address }) => {
      try {
        await using client = await Client.connect(address, { environment, discover: false, clusterId });
        return await Promise.all(ids.map((id) => client.admin("trace", { id }, ASK)));
      } catch (error) {
        if (error instanceof DenamoError) return []; // the result then lacks the spans of this member
        throw error;
      }
    }));
    for (const [at, request] of requests.entries()) {
      this.#spans.set(request, [...tracer.spansOf(ids[at]!), ...theirs.flatMap((lists) => lists[at] ?? [])]);
    }
  }
}

export function slowRequestsRoute(slow: SlowRequests): Route {
  return route("GET /v1/slow-requests", {
    operationId: "getSlowRequests",
    summary: "Show the slowest requests of the last ten minutes, and what each node did for them",
    description:
      "The first span of a request has the name of its command, and the attributes key, user and cause. " +
      "Further spans exist for a sample of the requests, for half a minute after each call. " +
      "Only users who may read all keys may see this.",
    answers: describeAnswer("Traces"),
    async answer({ user }) {
      if (user === null || mayDo(user, "read")) return json(await slow.list());
      throw refusal("forbidden", `user ${user.name} may not see requests for the keys of other users`);
    },
  });
}
