/** Deno takes some options of `Deno.openKv` and `Deno.serve` only from environment variables. */

import type { KvDatabase } from "../database/database.ts";
import { KvGateway, LOOPBACK } from "./gateway.ts";

/** Deno has the Web Locks API, but declares no types for it. */
const { locks } = navigator as unknown as {
  locks: { request<T>(name: string, run: () => T | Promise<T>): Promise<T> };
};

/** Starts a gateway. `DENO_SERVE_ADDRESS` would move it to the address that is meant for the program's own server. */
export function startGateway(database: KvDatabase): Promise<KvGateway> {
  return withVariables(() => ({ DENO_SERVE_ADDRESS: undefined }), () => new KvGateway(database));
}

/** Opens a `Deno.Kv` with a connection of its own to the gateway, which bypasses any proxy. */
export function connectKv({ url, token }: KvGateway): Promise<Deno.Kv> {
  const variables = () => ({
    DENO_KV_ACCESS_TOKEN: token,
    DENO_KV_PATH_PREFIX: undefined,
    NO_PROXY: `${LOOPBACK},${Deno.env.get("NO_PROXY") ?? Deno.env.get("no_proxy") ?? ""}`,
  });
  return withVariables(variables, () => Deno.openKv(url));
}

/**
 * Changes variables only for the synchronous part of a call, so that the program never sees them. Workers share the
 * environment, so a lock keeps them from restoring each other's values.
 */
function withVariables<T>(
  choose: () => Record<string, string | undefined>,
  call: () => T | Promise<T>,
): Promise<T> {
  return locks.request("denamo: environment variables", () => {
    using stack = new DisposableStack();
    for (const [name, value] of Object.entries(choose())) {
      const before = Deno.env.get(name);
      setVariable(name, value);
      stack.defer(() => setVariable(name, before));
    }
    return call();
  });
}

function setVariable(name: string, value: string | undefined): void {
  if (value === undefined) Deno.env.delete(name);
  else Deno.env.set(name, value);
}
