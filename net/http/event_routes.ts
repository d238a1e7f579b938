/** The routes that send events (https://html.spec.whatwg.org/multipage/server-sent-events.html). */

import { RecentHistory } from "../../actors/admin/recent_events.ts";
import type { OperatorProtocol } from "../../actors/messages/operator_protocol.ts";
import type { Sample } from "../../actors/messages/overview.ts";
import type { User } from "../../actors/admin_rules/users.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { AskError, type Ref } from "../../actors/runtime/messages.ts";
import {
  type BeginStream,
  type HttpAnswer,
  type HttpRequest,
  type SendText,
  type ShownFailure,
  shownFailure,
} from "./http_message.ts";
import { splitTarget } from "./parameters.ts";
import { type Route, route } from "./route.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";

/** How often this node collects the cluster's status: `EVERY_MS` while a dashboard is open, otherwise `UNSEEN_MS`. */
export const EVERY_MS = 3_000, UNSEEN_MS = 10_000;
/** The time between two events of `/v1/events`. */
const STATE_MS = 1_000;
/** How many samples of the cluster's status this node keeps. They cover 3 hours (10 hours without a dashboard). */
export const SAMPLES = 3_600;
const ASK = { timeoutMs: 2_000 };
/** During a membership change, an overview may wait for a silent member several times, for a second each. */
const ASK_OVERVIEW = { timeoutMs: 5_000 };

export const STREAM = {
  200: {
    description: "Server-sent events. A node that is starting or stopping sends only the event `failure`.",
    content: { "text/event-stream": { type: "string" } },
  },
};

/**
 * Matches the paths of the routes that answer with `STREAM`. The routing table cannot be used for this, because it
 * exists only while the `http` actor is running.
 */
const STREAM_PATH = /^\/v1\/(events|overview|watch\/[^/]+)$/;

/** A proxy that buffers or compresses a stream holds events back. These headers forbid both. */
const STREAM_HEADERS = {
  "content-type": "text/event-stream",
  "cache-control": "no-store, no-transform",
  "x-accel-buffering": "no",
};

export function asksForStream({ method, target }: HttpRequest): boolean {
  const isRead = method === "GET" || method === "HEAD";
  return isRead && STREAM_PATH.test(splitTarget(target).path);
}

/** Make a response of server-sent events. `begin` starts sending, and returns a function that stops sending. */
export function eventStream(begin: BeginStream): HttpAnswer {
  return { status: 200, headers: STREAM_HEADERS, begin };
}

/**
 * Makes a stream that reports a failure and then ends. A node that is starting or stopping sends it instead of a 503,
 * because an `EventSource` reconnects when a stream ends, but gives up after any status other than 200.
 */
export function failedStream(failure: ShownFailure): HttpAnswer {
  return { status: 200, headers: STREAM_HEADERS, body: event("failure", shownFailure(failure)) };
}

export function event(name: string, data: unknown): string {
  return `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`;
}

/**
 * Collects overviews of the cluster even while no dashboard is open, so that a dashboard can show the last hours. A
 * dashboard treats each overview that it receives as current, so an overview is sent only right after it was fetched.
 */
export class Watcher {
  readonly #history = new RecentHistory(SAMPLES);
  /** For each open dashboard, the sample of the last overview that it was sent; null before the first one. */
  readonly #dashboards = new Map<SendText, Sample | null>();

  constructor(readonly operator: Pick<Ref<OperatorProtocol>, "ask">) {}

  /** How long to wait before the next call of {@link Watcher.refresh}. */
  get pauseMs(): number {
    return this.#dashboards.size === 0 ? UNSEEN_MS : EVERY_MS;
  }

  /** Send a new overview to the dashboards. Rejects with an `AskError` if the actor `operator` does not answer. */
  async refresh(): Promise<void> {
    const overview = await this.operator.ask("overview", {}, ASK_OVERVIEW);
    const { sample } = overview;
    // The operator caches an overview briefly, so it may return the same one again.
    const news = sample === this.#history.samples.at(-1) ? [] : this.#history.add(overview);
    const text = event("overview", { ...overview, news });
    for (const [send, sent] of this.#dashboards) {
      if (sent === sample) continue;
      this.#dashboards.set(send, sample);
      send(text);
    }
  }

  /**
   * Add a dashboard, and send it the cluster's recent history and its own user. Returns the function that removes the
   * dashboard.
   */
  add(send: SendText, user: User | null): () => void {
    const { samples, news } = this.#history;
    const login = user && { name: user.name, role: user.role, prefixes: user.prefixes };
    send(event("past", { samples, news, user: login }));
    this.#dashboards.set(send, null);
    return () => void this.#dashboards.delete(send);
  }

  /** Tells the open dashboards that this node has left its cluster, and removes them. Returns how many there were. */
  announceDeparture(): number {
    const { size } = this.#dashboards;
    for (const send of this.#dashboards.keys()) send(event("left", {}));
    this.#dashboards.clear();
    return size;
  }
}

/** The route that streams events to dashboards. It calls `refresh` when a dashboard opens, to refresh the status. */
export function overviewRoute(watcher: Watcher, refresh: () => void): Route {
  return route("GET /v1/overview", {
    operationId: "followCluster",
    summary: "Stream the state of the whole cluster",
    description:
      "Sends the event `past` with the metrics and changes of the last hours and the user who has logged in, " +
      "and then every three seconds the event `overview` with the members, their status reports, and all problems. " +
      "A node that has left its cluster ends the stream with the event `left`.",
    answers: STREAM,
    answer: ({ user }) =>
      eventStream((send) => {
        refresh();
        return watcher.add(send, user);
      }),
  });
}

export function stateRoute(
  { ref, environment: { clock }, crash }: Pick<NodeContext, "ref" | "environment" | "crash">,
): Route {
  const operator = ref("operator");
  const sendState = async (send: SendText) => {
    const [status, cluster] = await Promise.all([
      operator.ask("status", {}, ASK),
      operator.ask("clusterState", {}, ASK),
    ]);
    send(event("status", status) + event("cluster", cluster));
  };
  return route("GET /v1/events", {
    operationId: "followNode",
    summary: "Stream the state of this node",
    description:
      "Sends the events `status` and `cluster` once a second. Their data is the same as in `/v1/status` and " +
      "`/v1/cluster`.",
    answers: STREAM,
    answer: () =>
      eventStream((send) => {
        let isOpen = true;
        const follow = async () => {
          while (isOpen) {
            await sendState(send).catch((error) => {
              // The actor `operator` is restarting or busy. This loop asks it again a second later.
              if (!(error instanceof AskError)) crash(error);
            });
            await sleep(clock, STATE_MS);
          }
        };
        void follow();
        return () => {
          isOpen = false;
        };
      }),
  });
}
