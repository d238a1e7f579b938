/** Chooses the ports of the nodes in a test cluster. */

import { SETTINGS } from "../../actors/node/settings_table.ts";
import type { NodeOptions } from "../server/node.ts";
import { RealNetwork } from "../sockets/network.ts";

/** The ports that a node opens only if they are configured, named as in the node's options. */
export const OPTIONAL_PORTS = ["resp", "http"] as const;
export type OptionalPort = typeof OPTIONAL_PORTS[number];

/** The ports used in a simulation when the options say port 0. If nodes may share hosts, each adds its index. */
export const SIMULATED_PORTS = { resp: 6379, http: 8080 } as const;

/** The host on which a real node's Redis or HTTP port can be reached. */
export function hostOfPort(options: NodeOptions, name: OptionalPort): string {
  const host = options[name]?.host ?? SETTINGS[`${name}.host`].byDefault;
  return host === "0.0.0.0" ? "127.0.0.1" : host;
}

/** Asks the OS for a free port. Skips the `reserved` ports, which may only look free because their nodes are down. */
export async function findFreePort(reserved: readonly number[]): Promise<number> {
  for (;;) {
    const listener = await new RealNetwork().listen({ host: "127.0.0.1", port: 0 });
    listener.close();
    if (!reserved.includes(listener.endpoint.port)) return listener.endpoint.port;
  }
}
