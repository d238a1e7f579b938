/** The messages of the actors `peers`, `listener` and `http`, which are in `net/`. */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import type { PortProtocol } from "./coordinator_protocol.ts";
import type { NoticeProtocol } from "./watch_protocol.ts";

export interface PeerStatus {
  readonly node: NodeId;
  /** Whether a connection is open, and the member has been silent for at most `LIMITS.peerMuteMs`. */
  readonly connected: boolean;
  /** Why the last handshake failed. `code` is that of a refusal, `secret` if the secrets differ, or `hung-up`. */
  readonly refusal?: { readonly code: string; readonly message: string };
}

export type PeersProtocol = {
  /** The ring has changed. */
  ring: [{ ring: Ring }, void];
  /** A member has connected to this node, or has a new address. Connect to it now. */
  heard: [{ node: NodeId }, void];
  /** Describe the connections to all members to which this node has sent something. */
  describe: [Record<never, never>, readonly PeerStatus[]];
  /**
   * The node is stopping. Replies with the number of connected members that have not yet confirmed receipt of the
   * messages sent before the first `drain`.
   */
  drain: [Record<never, never>, { waiting: number }];
  /** Ping all members, and close silent connections. Sent by the actor's own timer. */
  tick: [Record<never, never>, void];
};

export interface ListenerStatus {
  readonly clients: number;
  readonly peers: number;
  /** How many requests of clients are not answered yet. */
  readonly inFlight: number;
}

export type ListenerProtocol = PortProtocol & NoticeProtocol & {
  describe: [Record<never, never>, ListenerStatus];
  /** Drop expired watchers, and close connections that are idle or no longer allowed. Sent by a timer. */
  tick: [Record<never, never>, void];
  /** Send clients this node's state and the list of members, if they have changed. Sent by the listener's timer. */
  tell: [Record<never, never>, void];
};

export type HttpProtocol = PortProtocol & NoticeProtocol & {
  /** Drop expired watchers, and adjust how many requests are traced. Sent by a timer. */
  tick: [Record<never, never>, void];
  /** Send an overview of the cluster to the dashboards. Sent by a timer, and when a dashboard is opened. */
  refresh: [Record<never, never>, void];
};
