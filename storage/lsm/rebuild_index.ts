/**
 * Builds the index of a table again, if the index or the footer is damaged.
 *
 * The manifest has the table's checksum seed and its last key, and each frame begins with its length. A checksum also
 * covers the frame's offset, so the next intact frame after a damaged one can be found by trying each offset.
 *
 * The key range of a damaged region gets a zero-length block in the index. It never passes its checksum, so every
 * reader treats it like any other damaged block.
 *
 * @module
 */

import { equalBytes } from "../util/bytes.ts";
import { READ_TRIES } from "../journal/reader.ts";
import { justAfter } from "../keys/neighbours.ts";
import { BlockIterator } from "./block.ts";
import { contentBytesAt, contentOfFrame, FRAME, FRAME_HEADER_BYTES, isIntact, kindAt } from "./format.ts";
import { IndexBuilder } from "./index.ts";
import type { TableMeta } from "./version.ts";

/**
 * When searching for the next intact frame after damage, candidates longer than this are skipped. A longer frame is
 * always preceded by a short head frame, which the search does find.
 */
const MAX_SEARCHED_BYTES = 64 * 1024;

/** Returns the content of an index frame. `reread` reads a part of the table's `file` from the disk again. */
export function rebuildIndex(
  { seed, first, last }: TableMeta,
  file: Uint8Array,
  reread: (into: Uint8Array, offset: number) => void,
): Uint8Array {
  const endOf = (offset: number) => offset + FRAME_HEADER_BYTES + contentBytesAt(file, offset);
  const isFrame = (offset: number, maxBytes = Infinity) =>
    (kindAt(file, offset) === FRAME.data || kindAt(file, offset) === FRAME.head) &&
    endOf(offset) <= Math.min(file.length, offset + maxBytes) &&
    isIntact(file, offset, endOf(offset), seed, offset);
  const isReadable = (offset: number) => {
    for (let tries = 1; !isFrame(offset); tries++) {
      if (tries >= READ_TRIES) return false;
      reread(file.subarray(offset, offset + FRAME_HEADER_BYTES), offset);
      if (endOf(offset) <= file.length) reread(file.subarray(offset, endOf(offset)), offset);
    }
    return true;
  };
  const index = new IndexBuilder();
  const iterator = new BlockIterator();
  let previousKey: Uint8Array | null = null;
  for (let offset = 0; previousKey === null || !equalBytes(previousKey, last);) {
    if (!isReadable(offset)) {
      index.add(offset, 0, previousKey ? justAfter(previousKey) : first);
      do offset++; while (offset < file.length && !isFrame(offset, MAX_SEARCHED_BYTES));
      if (offset >= file.length) break;
      continue;
    }
    const sizeBytes = endOf(offset) - offset;
    if (kindAt(file, offset) === FRAME.data) {
      const content = contentOfFrame(file, offset, sizeBytes);
      iterator.enter(content, 0, content.length);
      iterator.next();
      index.add(offset, sizeBytes, iterator.key.subarray(0, iterator.keyBytes));
      while (iterator.next()) continue; // go to the last key of the block
      previousKey = iterator.key.slice(0, iterator.keyBytes);
    }
    offset += sizeBytes;
  }
  return index.finish();
}
