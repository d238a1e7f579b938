/**
 * The messages with which replicas tell ports that a watched key was written. `net/client/watch.ts` explains the
 * design.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import { bytes, oneOf, type ProtocolOf, record } from "../../storage/util/schema.ts";

const key = bytes(LIMITS.storedKeyBytes, 1);

/** The messages of the replica store. */
export const WATCH_MESSAGES = {
  /** Send one `notice` to this port of the sender's node if the key is written within `LIMITS.watchLeaseMs`. */
  watch: { body: record({ key, port: oneOf("listener", "http") }) },
};
export type WatchProtocol = ProtocolOf<typeof WATCH_MESSAGES>;

/** The messages of the ports `listener` and `http`. */
export const NOTICE_MESSAGES = {
  /** A replica has written the key. */
  notice: { body: record({ key }) },
};
export type NoticeProtocol = ProtocolOf<typeof NOTICE_MESSAGES>;
