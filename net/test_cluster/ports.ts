/** Chooses the ports of the nodes in a test cluster. */

import { SETTINGS } from "../../actors/node/settings_table.ts";
import type { NodeOptions } from "../server/node.ts";
import { RealNetwork } from "../sockets/network.ts";

/** The ports that a node has only if its options ask for them. The names are those of the options. */
export const OPTIONAL_PORTS = ["resp", "http"] as const;
export type OptionalPort = typeof OPTIONAL_PORTS[number];

/** What port 0 stands for in a simulation, where every port is free. */
export const SIMULATED_PORTS = { resp: 6379, http: 8080 } as const;

/** The host on which a real node's Redis or HTTP port can be reached. */
export function hostOfPort(options: NodeOptions, name: OptionalPort): string {
  const host = options[name]?.host ?? SETTINGS[`${name}.host`].byDefault;
  return host === "0.0.0.0" ? "127.0.0.1" : host;
}

/** Asks the system for a free port. The `reserved` ports are skipped, because their nodes may be down right now. */
export async function findFreePort(reserved: readonly number[]): Promise<number> {
  for (;;) {
    const listener = await new RealNetwork().listen({ host: "127.0.0.1", port: 0 });
    listener.close();
    if (!reserved.includes(listener.endpoint.port)) return listener.endpoint.port;
  }
}
