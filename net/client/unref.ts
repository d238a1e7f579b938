import type { Network } from "../../storage/env/environment.ts";
import type { ClientEnvironment } from "./client_settings.ts";

/** Returns a copy of `environment` whose connections do not keep the process alive. The timers of calls still do. */
export function withUnrefedConnections(environment: ClientEnvironment): ClientEnvironment {
  const network: Network = {
    listen: (endpoint) => environment.network.listen(endpoint),
    async connect(endpoint, timeoutMs) {
      const connection = await environment.network.connect(endpoint, timeoutMs);
      connection.unref?.();
      return connection;
    },
  };
  return { ...environment, network };
}
