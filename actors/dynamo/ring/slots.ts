/**
 * The key space is a ring of 16,384 slots, and a partition is a range of them.
 *
 * The Dynamo paper hashes keys with MD5 (section 4.1). Any uniform hash would do, so denamo uses the same one as Redis
 * Cluster (https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/). Every Redis Cluster client can
 * then find a key's node by itself, as the paper's clients do (section 6.4).
 */

/** The number of slots. */
export const SLOTS = 16_384;

/** The CRC-16 (XMODEM) of each byte. */
const CRC_TABLE = Uint16Array.from({ length: 256 }, (_, byte) => {
  let crc = byte << 8;
  for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? crc << 1 ^ 0x1021 : crc << 1;
  return crc;
});

/**
 * Returns a key's hash tag: the part between its first `{` and the next `}`, or the whole key if that part is missing
 * or empty. Keys with the same tag share a slot, so applications use a tag to keep related keys together.
 */
export function hashTagOf(key: Uint8Array): Uint8Array {
  let open = 0;
  while (open < key.length && key[open] !== 0x7b) open++; // for a short key, faster than `indexOf`
  const close = open < key.length ? key.indexOf(0x7d, open) : -1;
  return close > open + 1 ? key.subarray(open + 1, close) : key;
}

/** Whether a key prefix contains a complete hash tag. If so, all keys with this prefix have the same tag. */
export function hasHashTag(prefix: Uint8Array): boolean {
  return hashTagOf(prefix).length < prefix.length;
}

/** Returns the slot of a client's key: the CRC-16 of its tag, modulo 16,384. */
export function slotOf(key: Uint8Array): number {
  const tag = hashTagOf(key);
  let crc = 0;
  for (let at = 0; at < tag.length; at++) crc = (crc << 8 ^ CRC_TABLE[crc >> 8 ^ tag[at]!]!) & 0xffff;
  return crc % SLOTS;
}

/** Returns the first and the last slot of a partition, given the total number of partitions. */
export function slotsOf(partition: number, partitions: number): { first: number; last: number } {
  const first = Math.ceil(partition * SLOTS / partitions);
  return { first, last: Math.ceil((partition + 1) * SLOTS / partitions) - 1 };
}
