/**
 * Refuses requests as soon as their headers have arrived, when waiting requests have taken nearly all connections.
 *
 * Until then requests wait for admission, which slows every client with a limited pool of connections. Refusing earlier
 * was tried: even this refusal costs a third of a success, so three times the capacity left no time for any work.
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
