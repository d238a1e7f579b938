/** The messages of the handshake, and those that keep a connection alive. Layouts: `PROTOCOL.md`, "Handshake". */

import { equalBytes } from "../../../actors/runtime/bytes.ts";
import type { ProcessStart } from "../../../actors/node/starts.ts";
import type { Frame } from "../frame.ts";
import type { FrameWriter } from "../frame_writer.ts";
import { flags, type Message, ordinal, shortUtf8, word } from "./message.ts";
import type { About, Facts, Version } from "../../../actors/node/facts.ts";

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

/** `DNMO`: the first bytes of a hello. */
export const MAGIC: Uint8Array = Uint8Array.of(0x44, 0x4e, 0x4d, 0x4f);

/** Why a handshake is refused. Append-only, because a position in this list is the number on the wire. */
export const REFUSAL_CODES = [
  "bad-magic",
  "version",
  "cluster",
  "cluster-id",
  "partitions",
  "n",
  "hash",
  "removed",
  "duplicate-id",
  "too-many-connections",
  "draining",
  "not-a-member",
  "forgotten-life",
  "itself",
  "stranger",
] as const;

/** The refusal of a handshake. */
export interface Refused {
  readonly code: typeof REFUSAL_CODES[number];
  /** Set if a node is refused because its disk is an old copy: a past process start that the disk has no record of. */
  readonly forgotten?: ProcessStart;
  readonly message: string;
}

/** The first message on a connection. */
export interface Hello {
  /** The newest protocol version that the connecting side speaks. Null if it does not speak denamo's protocol. */
  readonly version: Version | null;
  /** The connecting node's id, cluster and ring epoch. Null for a client, or if this release cannot decode them. */
  readonly facts: Facts | null;
}

function encodeVersion(writer: FrameWriter, { major, minor }: Version): void {
  writer.u16(major);
  writer.u16(minor);
}

function encodeFacts(writer: FrameWriter, facts: Facts): void {
  writer.hex(facts.nodeId);
  writer.hex(facts.bootId);
  writer.u32(facts.life);
  writer.u8(facts.pastBootIds.length);
  for (const bootId of facts.pastBootIds) writer.hex(bootId);
  writer.hex(facts.clusterId);
  writer.u32(facts.partitions);
  writer.u8(facts.n);
  writer.u64(facts.epoch);
  writer.name(facts.hash);
  writer.name(facts.cluster);
  writer.name(facts.address);
}

function decodeFacts(frame: Frame): Facts {
  return {
    nodeId: frame.hex(16),
    bootId: frame.hex(8),
    life: frame.u32(),
    pastBootIds: frame.many(frame.u8(), 8, () => frame.hex(8)),
    clusterId: frame.hex(16),
    partitions: frame.u32(),
    n: frame.u8(),
    epoch: frame.u64(),
    hash: frame.name(),
    cluster: frame.name(),
    address: frame.name(),
  };
}

const PEER = 1;

/** The first message of the handshake, sent by the side that has opened the connection. */
export const HELLO: Message<Hello> = {
  number: 1,
  name: "hello",
  encode(writer, { version, facts }) {
    writer.bytes(MAGIC);
    encodeVersion(writer, version!);
    writer.u8(facts ? PEER : 0);
    if (facts) encodeFacts(writer, facts);
  },
  decode(frame) {
    const isHello = frame.left >= MAGIC.length && equalBytes(frame.bytes(MAGIC.length), MAGIC);
    const version = isHello ? { major: frame.u16(), minor: frame.u16() } : null;
    if (version?.major !== PROTOCOL_VERSION.major) {
      frame.rest();
      return { version, facts: null };
    }
    const facts = flags(frame, PEER) & PEER ? decodeFacts(frame) : null;
    if (version.minor > PROTOCOL_VERSION.minor) frame.rest(); // skip the fields that only newer versions have
    return { version, facts };
  },
};

/** The reply that accepts a handshake. It has the agreed protocol version, and describes the accepting node. */
export const WELCOME: Message<{ readonly version: Version; readonly facts: Facts }> = {
  number: 2,
  name: "welcome",
  encode(writer, { version, facts }) {
    encodeVersion(writer, version);
    encodeFacts(writer, facts);
  },
  decode: (frame) => ({ version: { major: frame.u16(), minor: frame.u16() }, facts: decodeFacts(frame) }),
};

/** The refusal of a hello. The connection is closed after it. */
export const REFUSED: Message<Refused> = {
  number: 3,
  name: "refused",
  encode(writer, { code, forgotten, message }) {
    writer.u8(ordinal(REFUSAL_CODES, code));
    if (code === "forgotten-life") {
      writer.u32(forgotten!.life);
      writer.hex(forgotten!.bootId);
    }
    writer.bytes(shortUtf8(message));
  },
  decode: (frame) => {
    const code = word(REFUSAL_CODES, frame.u8());
    const forgotten = code === "forgotten-life" && { life: frame.u32(), bootId: frame.hex(8) };
    return { code, ...(forgotten && { forgotten }), message: frame.text(frame.left) };
  },
};

export const ABOUT: Message<About> = {
  number: 6,
  name: "about",
  encode(writer, { clusterId, refusing, members }) {
    writer.u16(members.length);
    for (const { address, zone } of members) {
      writer.name(address);
      if (writer.minor >= ADDED.zones) writer.name(zone);
    }
    if (writer.minor >= ADDED.cluster) writer.hex(clusterId!);
    writer.bytes(shortUtf8(refusing ?? ""));
  },
  decode: (frame) => ({
    members: frame.many(frame.u16(), 2, () => ({
      address: frame.name(),
      zone: frame.minor >= ADDED.zones ? frame.name() : "",
    })),
    clusterId: frame.minor >= ADDED.cluster ? frame.hex(16) : null,
    refusing: frame.text(frame.left) || null,
  }),
};

/** Asks whether the other side is alive. */
export const PING: Message<null> = { number: 4, name: "ping", encode() {}, decode: () => null };

/** The answer to a ping. Its header repeats the request number of the ping. */
export const PONG: Message<null> = { number: 5, name: "pong", encode() {}, decode: () => null };
