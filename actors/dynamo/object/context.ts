/**
 * A causal context records which versions of a key a client has seen. The client gets a context with each answer, and
 * sends it with its next write.
 *
 * A client that has read a key has seen a whole object, and the object's vector describes that. A client that has
 * written a key has seen what its previous context covers, and its own write. A vector cannot always describe that: the
 * entry (s, 5) also covers the version (s, 4), which may be a sibling that the client has never read. So a context may
 * name one single version in addition to its vector. A context also says whether the client has seen no value, because
 * a value may expire without a new version. Only a compare-and-set needs that (`actors/dynamo/atomic/batch.ts`).
 *
 * A write with a damaged context, or with the context of another key, would silently replace values that the client
 * never saw. So a context ends with a checksum over the cluster, the key and the other fields, and a context with a
 * wrong checksum is refused. The count and the entries are encoded as in RLDB, the project that denamo started from:
 *
 * | size | field |
 * | --- | --- |
 * | 4 | number of vector entries, at most `LIMITS.vectorEntries`. Plus 2^31 if the client has seen no value |
 * | 32 each | writer id (16), counter (16), ascending by writer id, counters 1 to 2^53-1 |
 * | 32 or 0 | the same fields for the one write that was seen in addition to the vector |
 * | 4 | CRC-32C of the cluster id in UTF-8, a zero byte, the key, and everything above |
 *
 * Numbers are big-endian. A client that has seen nothing has an empty context of no bytes. The CRC accepts the
 * context of another key once in 2^32 times. It does not stop a client that forges contexts on purpose, but such a
 * client could simply delete the key instead.
 */

import { encodeUtf8, putU32, putU64, u32At, u64At } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { Slab } from "../../../storage/util/slab.ts";
import { type Dot, EMPTY_VECTOR, isCounter, type VersionVector } from "./version_vector.ts";
import { ID_BYTES, putId, RECENT_IDS } from "./layout.ts";

const COUNT_BYTES = 4;
const ENTRY_BYTES = 32;
const CHECKSUM_BYTES = 4;
/** A flag in the entry count of an encoded context. It is set if the client has seen no value. */
const ABSENT = 2 ** 31;
const SEPARATOR = Uint8Array.of(0);
const slab = new Slab(4 * 1024, 1024);

/** Caches the most recently used cluster id and its checksum, because encoding the id takes time. */
let cluster = { id: "", seed: crc32c(SEPARATOR) };

/** Calculates the checksum of an encoded context, without its last four bytes, where the checksum is stored. */
function checksum(bytes: Uint8Array, key: Uint8Array, clusterId: string): number {
  if (cluster.id !== clusterId) {
    cluster = { id: clusterId, seed: crc32c(SEPARATOR, crc32c(encodeUtf8(clusterId))) };
  }
  return crc32c(bytes, crc32c(key, cluster.seed), 0, bytes.length - CHECKSUM_BYTES);
}

/** What a client has seen of a key. */
export interface CausalContext {
  /** The client has seen all versions that this vector includes. */
  readonly vector: VersionVector;
  /**
   * The client's own last write to the key, or the winner that it has read (`seenByReader`). The client has seen this
   * version, although `vector` may not include it.
   */
  readonly own?: Dot;
  /**
   * Whether the client saw no value, because the key was absent, deleted or expired. Defaults to true if `vector` is
   * empty and `own` is not set.
   */
  readonly isAbsent?: boolean;
}

export function encodeContext(
  { vector, own, isAbsent }: CausalContext,
  key: Uint8Array,
  clusterId: string,
): Uint8Array {
  const dots = own === undefined ? vector : [...vector, own];
  if (dots.length === 0 && isAbsent !== false) return new Uint8Array(0);
  const bytes = slab.take(COUNT_BYTES + ENTRY_BYTES * dots.length + CHECKSUM_BYTES);
  let at = putU32(bytes, 0, vector.length + (isAbsent ? ABSENT : 0));
  for (const { writerId, counter } of dots) {
    at = putId(bytes, at, writerId);
    at = putU64(bytes, at + 8, counter);
  }
  putU32(bytes, at, checksum(bytes, key, clusterId));
  return bytes;
}

/** Decodes a context. Returns null if the context is damaged, or belongs to another key or cluster. */
export function decodeSeen(bytes: Uint8Array, key: Uint8Array, clusterId: string): CausalContext | null {
  if (bytes.length === 0) return { vector: EMPTY_VECTOR, isAbsent: true };
  if (bytes.length < COUNT_BYTES + CHECKSUM_BYTES) return null;
  if (u32At(bytes, bytes.length - CHECKSUM_BYTES) !== checksum(bytes, key, clusterId)) return null;
  const first = u32At(bytes, 0);
  const count = first % ABSENT;
  if (count > LIMITS.vectorEntries) return null;
  const seen = decodeVector(bytes, count, bytes.length - CHECKSUM_BYTES);
  return seen !== null && first !== count ? { ...seen, isAbsent: true } : seen;
}

/**
 * Decodes the version vector of a client's context, which has `count` entries. An optional extra entry may follow, up
 * to the offset `end`. That entry is {@link CausalContext.own}: the client's own last write, or the winner
 * that it has read.
 */
function decodeVector(bytes: Uint8Array, count: number, end: number): CausalContext | null {
  const dots = (end - COUNT_BYTES) / ENTRY_BYTES;
  if (dots !== count && dots !== count + 1) return null;
  const vector: Dot[] = [];
  for (let i = 0; i < dots; i++) {
    const at = COUNT_BYTES + ENTRY_BYTES * i;
    const writerId = RECENT_IDS.read(bytes, at);
    const counter = u64At(bytes, at + ID_BYTES + 8);
    if (u64At(bytes, at + ID_BYTES) !== 0 || !isCounter(counter)) return null;
    if (i === count) return { vector, own: { writerId, counter } };
    if (i > 0 && writerId <= vector[i - 1]!.writerId) return null;
    vector.push({ writerId, counter });
  }
  return { vector };
}
