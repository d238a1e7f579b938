/** All messages that actors of different nodes may exchange, except requests for keys. */

import { ACCESS_MESSAGES } from "../../actors/messages/access_protocol.ts";
import { GOSSIPER_MESSAGES } from "../../actors/messages/gossiper_protocol.ts";
import { HINT_STORE_MESSAGES } from "../../actors/messages/handoff_protocol.ts";
import { COORDINATOR_MESSAGES } from "../../actors/messages/coordinator_protocol.ts";
import { OPERATOR_MESSAGES } from "../../actors/messages/operator_protocol.ts";
import { COLLECTOR_MESSAGES } from "../../actors/messages/collector_protocol.ts";
import { REPLICA_STORE_MESSAGES } from "../../actors/messages/store_protocol.ts";
import { REMOVAL_MESSAGES } from "../../actors/messages/removal_protocol.ts";
import { COUNT_MESSAGES } from "../../actors/messages/count_protocol.ts";
import { TREE_MESSAGES } from "../../actors/messages/tree_protocol.ts";
import { RING_MANAGER_MESSAGES } from "../../actors/messages/ring_protocol.ts";
import { REDIS_PORT_MESSAGES } from "../../actors/messages/redis_port_protocol.ts";
import { NOTICE_MESSAGES, WATCH_MESSAGES } from "../../actors/messages/watch_protocol.ts";
import { WITNESS_MESSAGES } from "../../actors/messages/witness_protocol.ts";
import type { ActorName } from "../../actors/messages/directory.ts";

export const CONTROL = {
  access: ACCESS_MESSAGES,
  gossiper: GOSSIPER_MESSAGES,
  ring_manager: RING_MANAGER_MESSAGES,
  hint_store: HINT_STORE_MESSAGES,
  replica_store: {
    ...REPLICA_STORE_MESSAGES,
    ...TREE_MESSAGES,
    ...COUNT_MESSAGES,
    ...REMOVAL_MESSAGES,
    ...WATCH_MESSAGES,
    ...WITNESS_MESSAGES,
  },
  collector: COLLECTOR_MESSAGES,
  operator: OPERATOR_MESSAGES,
  coordinator: COORDINATOR_MESSAGES,
  listener: NOTICE_MESSAGES,
  http: NOTICE_MESSAGES,
  redis_port: REDIS_PORT_MESSAGES,
} satisfies { readonly [N in ActorName]?: unknown };
