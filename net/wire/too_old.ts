/**
 * Keeps a request from a node whose release does not know it. Such a node would drop a control message without a reply.
 * After any other unknown request it would close the connection, and with it fail the other calls in flight. The sender
 * checks this for each connection, because only the handshake tells which version is running at the other end now.
 */

import type { AtomicChange } from "../../actors/dynamo/atomic/change.ts";
import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import type { Channel } from "./channel.ts";

/** The minor version of the protocol that added the change `overwrite`. */
const OVERWRITE_MINOR = 1;
/** The minor version of the protocol that added `listPartitions`, `listed`, and `list` without a hash tag. */
const LISTING_MINOR = 1;
/** The minor version of the protocol that added the message `renew`. */
const RENEW_MINOR = 1;
const CANNOT_RENEW = definiteFailure("unavailable", "the node's release cannot renew watches");

/** Returns a failure if the node that `channel` leads to is too old for the message `renew`; otherwise null. */
export function refuseRenewalIfTooOld(channel: Channel): Failure | null {
  return channel.writer.minor >= RENEW_MINOR ? null : CANNOT_RENEW;
}

/** Whether the other end of `channel` lists only one partition at a time, and knows pages only in MessagePack. */
export function hasOldListings(channel: Channel): boolean {
  return channel.writer.minor < LISTING_MINOR;
}

/** Returns a failure if the node at `address`, which `channel` leads to, is too old for `change`; otherwise null. */
export function refuseIfTooOld(
  change: Pick<AtomicChange, "kind">,
  channel: Channel,
  address: string,
): Failure | null {
  if (change.kind !== "overwrite" || channel.writer.minor >= OVERWRITE_MINOR) return null;
  return definiteFailure(
    "unavailable",
    `a linearizable set or delete needs denamo 0.2.0, but the node at ${address} runs an older release. ` +
      "Nothing was written. Upgrade all nodes before you use this option",
  );
}
