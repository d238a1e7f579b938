/**
 * The errors CLUSTERDOWN and TRYAGAIN promise that a command had no effect, and invite the client to send it again. But
 * clients resend more than that command: Cluster clients repeat a whole transaction, and go-redis repeats a whole
 * pipeline if its first reply is such an error. Where that could repeat a write, the error's code must be ERR.
 */

import { type RedisReply, ReplyError } from "../datatypes/reply.ts";

const RETRY_CODE = /^(TRYAGAIN|CLUSTERDOWN) /;

export function isRetryError(reply: RedisReply): reply is ReplyError {
  return reply instanceof ReplyError && RETRY_CODE.test(reply.message);
}

/** Replaces the code of an error that invites a retry by ERR. Other replies are unchanged. */
export function withoutRetry(reply: RedisReply): RedisReply {
  return isRetryError(reply) ? new ReplyError(reply.message.replace(RETRY_CODE, "ERR ")) : reply;
}
