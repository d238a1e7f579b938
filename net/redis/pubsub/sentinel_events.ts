/** The channels that are reserved for Sentinel. */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";

/** The channels on which Sentinel announces events, without the `+` or `-` with which most of them begin. */
const EVENTS =
  `switch-master sdown odown slave sentinel dup-sentinel reset-master reboot role-change new-epoch tilt
  monitor try-failover elected-leader vote-for-leader selected-slave promoted-slave convert-to-slave fix-slave-config
  config-update-from (slave-reconf|failover-state|failover-abort|sentinel-address)-[a-z-]+`;
const EVENT = new RegExp(
  `^([+-](${EVENTS.split(/\s+/).join("|")})|` +
    "[+-]?(switch-master|fix-slave-config|no-good-slave|failover-end(-for-timeout)?)|__sentinel__:hello)$",
  "i",
);

/**
 * Whether Sentinel clients listen on this channel. Every user may subscribe to it, and nobody may publish to it,
 * because a forged `+switch-master` would send clients with their passwords to another server.
 */
export function isSentinelEvent(channel: Uint8Array): boolean {
  return EVENT.test(decodeLatin1(channel));
}
