/**
 * The cursors of SCAN.
 *
 * SCAN lists one partition after the other, and continues after the last key that it has listed. But a Redis cursor
 * must be a number, and a key does not fit in a number. So the cursor consists of the partition's number and a random
 * number, and this node remembers the key for it. If this node has forgotten a cursor, or another node has made it, the
 * listing goes back to the start of the partition. So a key may be returned twice, but is never left out.
 */

import type { Place } from "../../actors/listing/listing_protocol.ts";
import type { Random } from "../../actors/runtime/environment.ts";
import { Recent } from "../../actors/runtime/recent.ts";

/** At least this many of the latest cursors are remembered, and at most twice as many. */
const REMEMBERED = 4_096;
/** The exclusive upper limit for the random part of a SCAN cursor. It keeps the whole cursor below 2^53. */
const RANGE = 2 ** 36;

export class Cursors {
  readonly #places = new Recent<number, Place>(REMEMBERED);

  constructor(readonly random: Pick<Random, "integer">) {}

  /** Returns the cursor for a position in a listing. It is never 0, because 0 stands for the beginning. */
  cursorOf(place: Place): number {
    const cursor = (place.partition + 1) * RANGE + this.random.integer(RANGE);
    this.#places.set(cursor, place);
    return cursor;
  }

  /** Returns the position in the listing for a SCAN cursor; null if the listing starts at the beginning. */
  placeOf(cursor: number): Place | null {
    const partition = Math.floor(cursor / RANGE) - 1;
    return partition < 0 ? null : this.#places.get(cursor) ?? { partition, after: null };
  }
}
