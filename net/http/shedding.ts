/**
 * Refuses the requests of an overload as soon as their headers have arrived.
 *
 * An HTTP client has no window, so the node must read every request. On the usual way through the routes, a refusal
 * would cost about half as much as a success, and three times the capacity would leave no time for any work.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { SHED } from "../../actors/kv/admission.ts";
import { failed } from "./http_message.ts";
import type { HttpClient } from "./socket_exchange.ts";

/** Health checks, metrics and the dashboard are never refused. */
const KEY_ROUTES = /^\/v1\/(keys|batch)\b/;
const { status, headers, body = "" } = failed(SHED);
const HEADERS = { ...headers, "content-length": body.length };

/** The requests of one user on one host wait as one client (`actors/kv/admission.ts`). */
export function queueNameOf({ remote }: HttpClient, { headers }: IncomingMessage): string {
  return `${remote} ${headers.authorization}`;
}

export function isForKeys(target: string): boolean {
  return KEY_ROUTES.test(target);
}

/** Answers 503 with `Retry-After`. The server discards the body of the request. */
export function shed(response: ServerResponse): void {
  response.writeHead(status, HEADERS).end(body);
}
