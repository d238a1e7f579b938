/** The versions of the network protocol. */

/** A protocol version. */
export interface Version {
  /** The major version. It is incremented when a change breaks compatibility with older releases. */
  readonly major: number;
  /** The minor version. It is incremented for additions that keep compatibility with older releases. */
  readonly minor: number;
}

/**
 * The newest protocol version that this release speaks. The major number must be the same on both sides. If the minor
 * numbers differ, both sides speak the lower one.
 */
export const PROTOCOL_VERSION: Version = { major: 3, minor: 4 };

/**
 * The minor protocol version in which each of these features was added. On a connection with an older minor version,
 * messages are written without the feature. `PROTOCOL.md`, "Versions", has the same list.
 */
export const ADDED = {
  /** Since version 3.1: the message `about`, which describes the cluster, includes the zone of each member. */
  zones: 1,
  /** Since version 3.2: the message `about` contains the id of the cluster. */
  cluster: 2,
  /** Since version 3.3: values have content types. */
  types: 3,
  /** Since version 3.4: replicas acknowledge several writes with one message, `stored`. */
  stored: 4,
} as const;
