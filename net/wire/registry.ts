/** All messages that actors of different nodes may exchange, except requests for keys. */

import { ACCESS_MESSAGES } from "../../actors/access/access_protocol.ts";
import { GOSSIPER_MESSAGES } from "../../actors/gossiper/gossiper_protocol.ts";
import { HINT_STORE_MESSAGES } from "../../actors/handoff/handoff_protocol.ts";
import { LEAD_MESSAGES } from "../../actors/lead/lead_protocol.ts";
import { OPERATOR_MESSAGES } from "../../actors/operator/operator_protocol.ts";
import { COLLECTOR_MESSAGES } from "../../actors/repair/collection_core.ts";
import { REPLICA_STORE_MESSAGES } from "../../actors/replica_store/store_protocol.ts";
import { REMOVAL_MESSAGES } from "../../actors/replica_store/removal_protocol.ts";
import { TREE_MESSAGES } from "../../actors/replica_store/tree_protocol.ts";
import { RING_MANAGER_MESSAGES } from "../../actors/ring_manager/ring_protocol.ts";
import { REDIS_PORT_MESSAGES } from "../resp/redis_port.ts";

export const CONTROL = {
  access: ACCESS_MESSAGES,
  gossiper: GOSSIPER_MESSAGES,
  ring_manager: RING_MANAGER_MESSAGES,
  hint_store: HINT_STORE_MESSAGES,
  replica_store: { ...REPLICA_STORE_MESSAGES, ...TREE_MESSAGES, ...REMOVAL_MESSAGES },
  collector: COLLECTOR_MESSAGES,
  operator: OPERATOR_MESSAGES,
  lead: LEAD_MESSAGES,
  redis_port: REDIS_PORT_MESSAGES,
};
