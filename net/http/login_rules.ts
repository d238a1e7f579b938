/**
 * Decides who may use the HTTP port, except for the public routes. Other machines need credentials, and must send them
 * over an encrypted connection. The port for denamo's own protocol has the same rules.
 *
 * Any web page that a user opens can make the user's browser send requests to this node. Two attacks are possible:
 *
 * - A page of another site sends a request that changes data on this node. So the node refuses requests from other
 *   sites, except links to the dashboard. The headers `Origin` and `Sec-Fetch-Site` show where a request comes from.
 * - A page of `evil.example` makes that name resolve to 127.0.0.1 ("DNS rebinding"). Then the browser treats the node
 *   as part of `evil.example`, and lets the page read everything. So without TLS, the `Host` header must name this
 *   node.
 *
 * Behind a proxy, the page's origin is the proxy's, and the `Host` header may be either. The setting `http.url` names
 * the proxy. Headers such as `X-Forwarded-Host` grant nothing, because a page that rebinds its name can forge them.
 */

import { type Logins, NO_USERS_YET } from "../../actors/admin/access.ts";
import type { User } from "../../actors/admin_rules/users.ts";
import { decodeUtf8Strict } from "../../storage/util/bytes.ts";
import type { Log } from "../../storage/env/environment.ts";
import { type HttpRequest, refusal } from "./http_message.ts";
import { isForwarded } from "./proxy.ts";

export interface LoginRules {
  /** Whether the cluster is configured with a secret. If it is, every client has to log in. */
  readonly hasSecret: boolean;
  /** The host names that are accepted in the `Host` header, in addition to IP addresses and `localhost`. */
  readonly names: readonly string[];
  /** The origin of the setting `http.url`, such as `https://example.com`; null if it is not set. */
  readonly publicOrigin: string | null;
  readonly access: Logins;
  /** See `KvOptions.whyNotJoined`. */
  readonly whyNotJoined?: (() => string | null) | undefined;
  readonly log: Log;
}

/** Returns the request's user; null if no login is required. @throws {HttpError} if the request is not allowed */
export function admit(request: HttpRequest, loginRules: LoginRules): User | null {
  const { headers, isLocal, isEncrypted, method } = request;
  const { host = "", origin, authorization, "sec-fetch-site": site = "none" } = headers;
  if (!isLocal && !isEncrypted) {
    const help = "give this node a certificate with http.certificate and http.key, or connect from localhost";
    throw refusal("forbidden", `other machines must use HTTPS: ${help}`);
  }
  // Check the `Host` header against DNS rebinding. HTTPS needs no check: the browser verifies the certificate's name.
  if (!isEncrypted && !isOwnName(host, loginRules.names)) {
    const problem = host === "" ? "there is no Host header" : `${host} is not a name of this node`;
    throw refusal(
      "forbidden",
      `${problem}; use the node's address or localhost, or name the proxy in http.url`,
    );
  }
  const isChange = method !== "GET" && method !== "HEAD";
  if (isChange && origin !== undefined && !isOwnPage(origin, host, site, loginRules)) {
    const help = "if that is a proxy for this node, name it in http.url";
    throw refusal("forbidden", `a web page from ${origin} may not change anything on this node; ${help}`);
  }
  if (site !== "none" && site !== "same-origin" && request.target !== "/") {
    throw refusal(
      "forbidden",
      "cross-site requests are refused: another site may only link to the dashboard",
    );
  }
  if (!loginRules.hasSecret) {
    if (isLocal && !isForwarded(request)) return null;
    throw refusal(
      "forbidden",
      "requests from other machines must log in as a user, which requires a cluster secret",
    );
  }
  const login = readBasic(authorization);
  const user = login && loginRules.access.logIn(login.name, login.password);
  if (user !== null) return user;
  const challenge = { "www-authenticate": 'Basic realm="denamo", charset="UTF-8"' };
  if (login === null) {
    throw refusal("login-needed", "log in as a user; denamo user add creates one", challenge);
  }
  if (loginRules.whyNotJoined?.()) throw refusal("unavailable", NO_USERS_YET);
  const what = { audit: "refusal", remote: request.remote, code: "unauthenticated" };
  loginRules.log.info("refused an HTTP request: wrong password, or no such user", what);
  // If the dashboard's script got a challenge, the browser would hold the response back behind its login dialog. The
  // page could then not tell a changed password from a node that does not respond.
  const isFromScript = site === "same-origin" && headers["sec-fetch-dest"] === "empty";
  throw refusal("login-needed", "the user name or the password is wrong", isFromScript ? {} : challenge);
}

/** Whether a page of `origin` came from this node, directly or through a proxy. `site` is `Sec-Fetch-Site`. */
function isOwnPage(origin: string, host: string, site: string, { names, publicOrigin }: LoginRules): boolean {
  const page = URL.parse(origin);
  if (page === null) return false;
  if (page.host === host.toLowerCase() || page.origin === publicOrigin) return true;
  // A proxy may have replaced the `Host` header. Trust the browser's `Sec-Fetch-Site` instead, but only if the page's
  // host name is safe from DNS rebinding.
  return site === "same-origin" && (page.protocol === "https:" || isOwnName(page.host, names));
}

function isOwnName(host: string, names: readonly string[]): boolean {
  const name = host.toLowerCase().replace(/:\d+$/, "");
  return /^(\[[\da-f:.]+\]|\d+\.\d+\.\d+\.\d+|(.+\.)?localhost)$/.test(name) || names.includes(name);
}

/** Read an `Authorization` header (RFC 7617). Null if it has no name and password. */
function readBasic(header = ""): { readonly name: string; readonly password: string } | null {
  const [, encoded] = /^basic +([\w+/]+=*)$/i.exec(header) ?? [];
  if (encoded === undefined) return null;
  try {
    const text = decodeUtf8Strict(Uint8Array.fromBase64(encoded)) ?? "";
    const at = text.indexOf(":");
    return at < 0 ? null : { name: text.slice(0, at), password: text.slice(at + 1) };
  } catch {
    return null;
  }
}
