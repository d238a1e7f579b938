/** The settings that the parts of one client share. */

import type { Environment } from "../../storage/env/environment.ts";
import type { ProtocolVersion } from "../../storage/util/protocol_version.ts";
import type { Home } from "./home.ts";

/** The parts of an environment that a client uses. */
export type ClientEnvironment = Pick<Environment, "clock" | "network" | "random">;

export interface ClientSettings {
  /** Whether the client discovers and uses cluster members beyond the addresses that the caller gave it. */
  readonly discover: boolean;
  /** The client prefers members in this zone. Undefined: it treats all members the same. */
  readonly zone: string | undefined;
  readonly home: Home;
  readonly environment: ClientEnvironment;
  /** The newest protocol version that the client speaks. */
  readonly protocolVersion: ProtocolVersion;
}
