/**
 * The binary form of a ring, for the journal and for gossip. Nodes compare the checksums to find out whether their
 * rings are the same.
 *
 * All integers are big-endian. A text is its length as u16, and its UTF-8 bytes. An id is its 16 bytes.
 *
 * ```text
 * u8   format, 4                        u16  members, then per member, ascending by id:
 * id   cluster id                            id, f64 weight, text address, text zone, u16 ordinal, u8 staged
 * text cluster name                     u32  removed ids, then each id, ascending
 * u64  epoch                            per partition a list of owners
 * u8   n                                u8   0 at rest; 1 and a change; or 2, a change and its updates
 * u32  partitions                       u64  epoch of the last cancel; absent if there was none
 *                                       u8   1 if the ring is recovering; otherwise absent
 *                                       u32  CRC-32C of everything before it
 *
 * a list of owners   u8 how many, then u16 each: indexes of members
 * a change           u64 epoch in which it began; the members that join, that leave, and that never come back (these
 *                    ascending), each as u16 how many and the ids; u32 partitions that move, then for each, ascending:
 *                    u32 partition, u8 phase (0 copying, 1 settling), a list of owners (`others` in `ring.ts`)
 * updates            u16 members, then per member, ascending by id: id, f64 weight, text zone
 * ```
 *
 * The encoding is canonical: each ring has exactly one encoding.
 */

import { ByteReader, LayoutError } from "../../../storage/util/byte_reader.ts";
import { ByteWriter } from "../../../storage/util/byte_writer.ts";
import { equalBytes, u32At } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import {
  checkRing,
  type Member,
  type PartitionMove,
  type Ring,
  type RingChange,
  withOrdinal,
  withStaged,
} from "./ring.ts";

const FORMAT = 4;
const CHECKSUM_BYTES = 4;
const EPOCH_BYTES = 8;
const [AT_REST, CHANGING, UPDATING] = [0, 1, 2];

/** Identifies a ring in gossip: its epoch, and the CRC-32C of its bytes. */
export type RingDigest = { readonly epoch: number; readonly checksum: number };

/**
 * A decoded ring, or an error: the bytes are too short or fail the checksum (`damaged`), are from a later
 * release (`newer-format`), or have a correct checksum but describe no valid ring (`unsound`).
 */
export type DecodedRing =
  | { readonly ok: true; readonly ring: Ring }
  | { readonly ok: false; readonly code: "damaged" | "newer-format" | "unsound"; readonly message: string };

const encodings = new WeakMap<Ring, Uint8Array<ArrayBuffer>>();
/**
 * A cache of the most recently decoded rings, newest first. A vote sends and saves the same two rings many times.
 * Decoding a ring with many partitions is slow, so without the cache the proposer's retries could pile up.
 */
let decodedLast: readonly Ring[] = [];
const DECODED_RINGS = 3;

/** Encodes a ring. Returns a fresh copy of the bytes, which the caller may modify. */
export function encodeRing(ring: Ring): Uint8Array<ArrayBuffer> {
  return encodingOf(ring).slice();
}

function encodingOf(ring: Ring): Uint8Array<ArrayBuffer> {
  let bytes = encodings.get(ring);
  if (bytes === undefined) {
    bytes = writeRing(ring);
    encodings.set(ring, bytes);
  }
  return bytes;
}

function writeRing(ring: Ring): Uint8Array<ArrayBuffer> {
  const writer = new ByteWriter(4 * ring.partitions);
  writer.u8(FORMAT);
  writer.hex(ring.clusterId);
  writer.name(ring.cluster);
  writer.u64(ring.epoch);
  writer.u8(ring.n);
  writer.u32(ring.partitions);
  writer.u16(ring.members.length);
  for (const member of ring.members) {
    writer.hex(member.id);
    writer.f64(member.weight);
    writer.name(member.address);
    writer.name(member.zone);
    writer.u16(member.ordinal ?? 0);
    writer.u8(member.isStaged ? 1 : 0);
  }
  writer.u32(ring.removed.length);
  for (const id of ring.removed) writer.hex(id);
  for (const owners of ring.owners) writeOwners(writer, owners);
  if (ring.change === null) writer.u8(AT_REST);
  else {
    writer.u8(ring.change.updates === undefined ? CHANGING : UPDATING);
    writeChange(writer, ring.change);
  }
  if (ring.cancelEpoch !== undefined) writer.u64(ring.cancelEpoch);
  if (ring.isRecovering) writer.u8(1);
  writer.u32(crc32c(writer.result));
  return writer.result.slice();
}

function writeOwners(writer: ByteWriter, owners: readonly number[]): void {
  writer.u8(owners.length);
  for (const owner of owners) writer.u16(owner);
}

function writeChange(writer: ByteWriter, change: RingChange): void {
  const { since, joining, leaving, gone, moves, updates } = change;
  writer.u64(since);
  for (const ids of [joining, leaving, gone]) {
    writer.u16(ids.length);
    for (const id of ids) writer.hex(id);
  }
  writer.u32(moves.length);
  for (const { partition, phase, others } of moves) {
    writer.u32(partition);
    writer.u8(phase === "copying" ? 0 : 1);
    writeOwners(writer, others);
  }
  if (updates === undefined) return;
  writer.u16(updates.length);
  for (const { id, weight, zone } of updates) {
    writer.hex(id);
    writer.f64(weight);
    writer.name(zone);
  }
}

/** Decodes and checks a ring. If the bytes are damaged, `ok` is false; the function never throws. */
export function decodeRing(bytes: Uint8Array): DecodedRing {
  const known = decodedLast.find((ring) => equalBytes(encodingOf(ring), bytes));
  const decoded: DecodedRing = known ? { ok: true, ring: known } : readAndCheck(bytes);
  if (decoded.ok) decodedLast = [...new Set([decoded.ring, ...decodedLast])].slice(0, DECODED_RINGS);
  return decoded;
}

function readAndCheck(bytes: Uint8Array): DecodedRing {
  if (bytes.length < 1 + CHECKSUM_BYTES) return failed("damaged", "too short");
  const body = bytes.subarray(0, bytes.length - CHECKSUM_BYTES);
  if (crc32c(body) !== u32At(bytes, body.length)) return failed("damaged", "the checksum does not match");
  if (body[0]! > FORMAT) {
    return failed("newer-format", `the ring has format ${body[0]}, but this release reads format ${FORMAT}`);
  }
  try {
    const ring = readRing(new ByteReader(body));
    const fault = checkRing(ring);
    return fault === null ? { ok: true, ring } : failed("unsound", fault);
  } catch (error) {
    if (error instanceof LayoutError) return failed("unsound", error.message);
    throw error;
  }
}

const digests = new WeakMap<Ring, RingDigest>();

/** Returns the epoch and the checksum of a ring. The checksum is computed only once for each ring. */
export function ringDigest(ring: Ring): RingDigest {
  let digest = digests.get(ring);
  if (digest === undefined) {
    const bytes = encodingOf(ring);
    digest = { epoch: ring.epoch, checksum: u32At(bytes, bytes.length - CHECKSUM_BYTES) };
    digests.set(ring, digest);
  }
  return digest;
}

export function sameRing(a: Ring, b: Ring): boolean {
  if (a === b) return true;
  return a.epoch === b.epoch && ringDigest(a).checksum === ringDigest(b).checksum;
}

function failed(code: "damaged" | "newer-format" | "unsound", message: string): DecodedRing {
  return { ok: false, code, message: `ring: ${message}` };
}

function readRing(reader: ByteReader): Ring {
  const format = reader.u8();
  if (format !== FORMAT) throw new LayoutError(`the ring has the unknown format ${format}`);
  const clusterId = reader.hex(16);
  const cluster = reader.name();
  const epoch = reader.u64();
  const n = reader.u8();
  const partitions = reader.u32();
  const members: Member[] = [];
  for (let left = reader.u16(); left > 0; left--) {
    const id = reader.hex(16);
    const weight = reader.f64();
    const member = { id, address: reader.name(), zone: reader.name(), weight };
    members.push(withStaged(withOrdinal(member, reader.u16()), reader.flag()));
  }
  const removed = reader.many(reader.u32(), 16, () => reader.hex(16));
  if (n === 0 || members.length === 0) throw new LayoutError("the ring has no members, or N is 0");
  const owners = reader.many(partitions, 3, () => readOwners(reader));
  const change = readChange(reader);
  const cancelled = reader.left >= EPOCH_BYTES ? { cancelEpoch: reader.u64() } : {};
  const isRecovering = reader.left > 0;
  if (isRecovering && reader.u8() !== 1) throw new LayoutError("an unknown flag, or too many bytes");
  reader.done();
  const ring = { clusterId, cluster, epoch, n, partitions, members, owners, removed, change, ...cancelled };
  return isRecovering ? { ...ring, isRecovering } : ring;
}

function readChange(reader: ByteReader): RingChange | null {
  const state = reader.u8();
  if (state === AT_REST) return null;
  if (state > UPDATING) throw new LayoutError(`expected 0, 1 or 2 before a change, not ${state}`);
  const since = reader.u64();
  const readIds = () => reader.many(reader.u16(), 16, () => reader.hex(16));
  const [joining, leaving, gone] = [readIds(), readIds(), readIds()];
  const moves = reader.many(reader.u32(), 8, (): PartitionMove => {
    const partition = reader.u32();
    const phase = reader.flag() ? "settling" : "copying";
    return { partition, phase, others: readOwners(reader) };
  });
  const change = { since, joining, leaving, gone, moves };
  if (state === CHANGING) return change;
  const readUpdate = () => ({ id: reader.hex(16), weight: reader.f64(), zone: reader.name() });
  return { ...change, updates: reader.many(reader.u16(), 26, readUpdate) };
}

function readOwners(reader: ByteReader): number[] {
  return reader.many(reader.u8(), 2, () => reader.u16());
}
