/**
 * Returns the part of a key between its first `{` and the next `}`, or the whole key if that part is missing or empty.
 * Redis Cluster keeps the keys of one tag at one server, so applications give a tag to keys that belong together.
 */
export function tagOf(key: Uint8Array): Uint8Array {
  const open = key.indexOf(0x7b);
  const close = open < 0 ? -1 : key.indexOf(0x7d, open);
  return close > open + 1 ? key.subarray(open + 1, close) : key;
}
