/** The routes for monitoring tools. The health checks never need a login. */

import { plain } from "./http_message.ts";
import { METRICS_TYPE } from "./metrics.ts";
import { type Route, route } from "./route.ts";

const TEXT = { "text/plain": { type: "string" } };

/** The path of the liveness probe. The node answers this probe even while it is starting. */
export const ALIVE_PATH = "/healthz";

export const ALIVE = plain("the process runs\n");

interface MonitoringOptions {
  readonly whyNotReady: () => Promise<string | null>;
  /** Whether reading the metrics requires a login. */
  readonly metricsNeedLogin: boolean;
  readonly metrics: () => Promise<string>;
}

export function monitoringRoutes(
  { whyNotReady, metricsNeedLogin, metrics }: MonitoringOptions,
): readonly Route[] {
  return [
    route(`GET ${ALIVE_PATH}`, {
      operationId: "checkAlive",
      isPublic: true,
      summary: "Check whether the process is running (liveness)",
      description: "If this fails, restart the node.",
      answers: { 200: { description: "The process is running.", content: TEXT } },
      answer: () => ALIVE,
    }),
    route("GET /readyz", {
      operationId: "checkReady",
      isPublic: true,
      summary: "Check whether a load balancer should send requests to this node (readiness)",
      description:
        "Never restart a node because this fails: it may just be unable to reach the other members. A node " +
        "stays ready while some keys are unavailable on all nodes; `/v1/health` reports that.",
      answers: {
        200: { description: "The node is as good a choice as any other.", content: TEXT },
        503: {
          description:
            "The node is starting or stopping, has not joined, is isolated by a network partition, cannot read " +
            "any key, or has a slow disk.",
          content: TEXT,
        },
      },
      async answer() {
        const why = await whyNotReady();
        return why === null ? plain("ready\n") : plain(`not ready: ${why}\n`, 503);
      },
    }),
    route("GET /metrics", {
      operationId: "getMetrics",
      isPublic: !metricsNeedLogin,
      summary: "Return the metrics of the node for Prometheus",
      description:
        "All requests are counted. The metrics about the state of the node may be up to 2.5 seconds old. " +
        "Authentication is required if the port has a certificate and the cluster has a secret.",
      answers: { 200: { description: "The metrics.", content: TEXT } },
      async answer() {
        return { status: 200, headers: { "content-type": METRICS_TYPE }, body: await metrics() };
      },
    }),
  ];
}
