/** Lets the HTTP port work behind a reverse proxy, which may have another scheme, host name and root path. */

import { isLoopback } from "../../storage/env/address.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { HttpRequest } from "./http_message.ts";

/** Matches the paths that this port uses itself. The path of a proxy must differ, or requests would be ambiguous. */
const OWN_PATH = /^\/(v1|page|healthz|readyz|metrics)\//;

/** Reads the setting `http.url`. The result's path ends with a slash. Throws a `RangeError` if it is not valid. */
export function readPublicUrl(text: string): URL {
  const url = URL.parse(text.endsWith("/") ? text : `${text}/`);
  if (url === null || !/^https?:$/.test(url.protocol) || url.href !== url.origin + url.pathname) {
    throw new RangeError(
      "http.url: expected https://HOST/PATH or http://HOST/PATH, without a user or a query",
    );
  }
  if (url.href.length > LIMITS.nameBytes) {
    throw new RangeError(`http.url: expected at most ${LIMITS.nameBytes} characters`);
  }
  if (OWN_PATH.test(url.pathname)) {
    throw new RangeError(`http.url: denamo uses the path ${url.pathname} itself`);
  }
  return url;
}

/**
 * Removes the proxy's path `root`, such as `/denamo/`, from the target of a request. Other targets stay as they are,
 * because some proxies remove the path themselves, and probes do not pass the proxy.
 */
export function withoutRoot(target: string, root: string): string {
  return target.startsWith(root) ? target.slice(root.length - 1) : target;
}

/**
 * Whether a proxy's headers say that it forwards this request for another machine. A client can forge these headers, so
 * they are used only to restrict access, never to grant it.
 */
export function isForwarded({ headers }: Pick<HttpRequest, "headers">): boolean {
  const { "x-forwarded-for": chain, "x-real-ip": real, forwarded = "" } = headers;
  const named = forwarded.matchAll(/\bfor="?([^;,"]*)/gi).map(([, client]) => client!);
  return [...chain?.split(",") ?? [], ...real?.split(",") ?? [], ...named].some((client) => {
    const host = client.trim().replace(/^\[(.*)\](:\d+)?$/, "$1").replace(/^([\d.]+):\d+$/, "$1");
    return !isLoopback(host.replace(/^::ffff:/, ""));
  });
}
