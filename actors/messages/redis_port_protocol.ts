/** The messages of the actor `redis_port`. */

import { hostAndPort } from "../../storage/env/address.ts";
import { bytes, integer, nullable, type ProtocolOf, record, text } from "../../storage/util/schema.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { PortProtocol } from "./coordinator_protocol.ts";

export const REDIS_PORT_MESSAGES = {
  /** Return the address of this Redis port, `host:port`. */
  address: { body: record({}), reply: record({ address: hostAndPort }) },
  /** Return the key after which a SCAN continues, if this node has made the cursor for this user (`cursors.ts`). */
  recall: {
    body: record({ cursor: integer(0, Number.MAX_SAFE_INTEGER), user: nullable(text(LIMITS.nameBytes)) }),
    reply: record({ after: nullable(bytes(LIMITS.storedKeyBytes)) }),
  },
};

export type RedisPortProtocol = PortProtocol & ProtocolOf<typeof REDIS_PORT_MESSAGES> & {
  /** Send a failure for each request whose deadline has passed. Sent by the actor's own timer. */
  tick: [Record<never, never>, void];
};
