/** Publishes a client's message, whether it comes from PUBLISH or from a script. */

import { mayDo, type Role } from "../../../actors/admin_rules/users.ts";
import type { Publication } from "../../../actors/messages/redis_port_protocol.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { ReplyError, Unsupported } from "../datatypes/reply.ts";
import { isSentinelEvent } from "../pubsub/sentinel_events.ts";
import type { CommandClient } from "./command_client.ts";

export function checkLength(name: Uint8Array): void {
  if (name.length > LIMITS.keyBytes) {
    throw new Unsupported(`ERR the name of a channel may have at most ${LIMITS.keyBytes} bytes`);
  }
}

export function checkChannel({ user }: CommandClient, role: Role, channel: Uint8Array): void {
  checkLength(channel);
  if (user === null || mayDo(user, role, channel)) return;
  if (role === "read" && isSentinelEvent(channel)) return;
  throw new ReplyError(
    `NOPERM user ${user.name} may not ${role === "read" ? "read" : "publish to"} this channel`,
  );
}

/** @throws {ReplyError} if the client may not publish this message */
export function checkMessage(client: CommandClient, { channel, payload }: Publication): void {
  checkChannel(client, "write", channel);
  if (isSentinelEvent(channel)) {
    throw new ReplyError("NOPERM this channel is reserved for the events of Sentinel, which clients trust");
  }
  if (payload.length > LIMITS.valueBytes) {
    throw new Unsupported(`ERR a message may have at most ${LIMITS.valueBytes} bytes`);
  }
}

/** Sends a message to the subscribers on all nodes, and returns their number. @throws {ReplyError} */
export function publish(client: CommandClient, message: Publication): Promise<number> {
  const { relay, subscriptions } = client.server;
  const elsewhere = relay.send(message);
  const here = subscriptions.deliver(message, client);
  return Promise.all([here, ...elsewhere]).then((counts) => counts.reduce((sum, count) => sum + count));
}

/**
 * Sends the messages of a script that has committed. One that cannot be sent is lost, as after any fault of a link,
 * because an error would tell the client that its script has had no effect.
 */
export async function publishCommitted(
  client: CommandClient,
  messages: readonly Publication[],
): Promise<void> {
  for (const message of messages) {
    try {
      await publish(client, message);
    } catch (error) {
      if (!(error instanceof ReplyError)) throw error;
    }
  }
}
