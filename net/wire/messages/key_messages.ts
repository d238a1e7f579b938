/**
 * The message types for reading and writing a key, and for the answers. Clients send requests to nodes. A coordinator
 * may also forward a write to the coordinator of another node. `PROTOCOL.md`, "Requests", explains the layouts.
 */

import {
  failure,
  getBody,
  getSuccess,
  putBody,
  putSuccess,
} from "../../../actors/messages/coordinator_protocol.ts";
import { message } from "./message.ts";

export const GET = message(16, "get", getBody);
export const PUT = message(17, "put", putBody);
/** The answer to a read that met its quorum. */
export const GOT = message(18, "got", getSuccess);
/** The answer to a write that met its quorum. */
export const DONE = message(19, "done", putSuccess);
/** The answer to a request that failed. */
export const FAILED = message(20, "failed", failure);
