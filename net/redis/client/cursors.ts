/**
 * The cursors of SCAN.
 *
 * SCAN lists one partition after the other, and continues after the last key that it has listed. But a Redis cursor
 * must be a number, and a key does not fit in a number. So a node remembers the key, and the cursor consists of three
 * parts: the partition's number, the first byte of that node's id, and a random number. No part depends on a key.
 *
 * Behind a load balancer, the next call may reach another node. That node asks the members whose ids begin with the
 * cursor's byte. If none of them remembers the cursor for this user, the listing goes back to the start of the
 * partition. So a key may be returned twice, but is never left out.
 *
 * In Cluster mode, a node scans only its share of the partitions. A cursor is valid only while that share is the same
 * as when the scan began.
 */

import type { KeysPosition } from "../../../actors/messages/listing_protocol.ts";
import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import type { Random } from "../../../storage/env/environment.ts";
import { BoundedMap } from "../../../storage/util/bounded_map.ts";
import type { Share } from "../discovery/slot_map.ts";

/** At least this many of the latest cursors are remembered, and at most twice as many. */
const REMEMBERED = 4_096;
/** The exclusive upper limits of a cursor's last two parts. They keep the whole cursor below 2^53. */
const NODE_RANGE = 2 ** 8, RANDOM_RANGE = 2 ** 28;
const RANGE = NODE_RANGE * RANDOM_RANGE;

/** A cursor, and the name of the user who sends it; null if the cluster has no users. */
export type CursorQuery = { readonly cursor: number; readonly user: string | null };

export interface CursorsOptions {
  readonly node: NodeId;
  readonly random: Pick<Random, "integer">;
  readonly members: () => readonly NodeId[];
  /** Calls {@link Cursors.recall} at another member. Resolves to null if that member does not answer. */
  readonly recallAt: (node: NodeId, query: CursorQuery) => Promise<Uint8Array | null>;
}

export class Cursors {
  readonly #known = new BoundedMap<
    number,
    {
      readonly user: string | null;
      readonly after: KeysPosition["after"];
      readonly count: number | undefined;
      readonly share: Share | undefined;
    }
  >(
    REMEMBERED,
  );

  constructor(readonly options: CursorsOptions) {}

  /** Returns the cursor for a position in a user's listing. It is never 0, because 0 stands for the beginning. */
  cursorOf({ partition, after }: KeysPosition, user: string | null, count?: number, share?: Share): number {
    const { node, random } = this.options;
    const first = (partition + 1) * RANGE + firstByte(node) * RANDOM_RANGE;
    let cursor: number;
    // The cursor must be unique: a listing that resumed from another listing's position would skip keys.
    do cursor = first + random.integer(RANDOM_RANGE); while (this.#known.get(cursor) !== undefined);
    // Copy the key, because the original would keep its whole page of results in memory.
    this.#known.set(cursor, { user, after: after && after.slice(), count, share });
    return cursor;
  }

  /** Returns the page size stored with a cursor of this node. It applies to the next SCAN if that has no COUNT. */
  countOf(cursor: number): number | undefined {
    return this.#known.get(cursor)?.count;
  }

  /** Returns the share of the partitions that was stored with a cursor of this node, in Cluster mode. */
  shareOf(cursor: number): Share | undefined {
    return this.#known.get(cursor)?.share;
  }

  /** Returns the key after which a listing continues, if this node remembers it for the cursor and user; else null. */
  recall({ cursor, user }: CursorQuery): Uint8Array | null {
    const known = this.#known.get(cursor);
    return known?.user === user ? known.after : null;
  }

  /** Returns the position in a user's listing for a cursor of any node; null if the listing starts at the beginning. */
  async placeOf(cursor: number, user: string | null): Promise<KeysPosition | null> {
    const partition = Math.floor(cursor / RANGE) - 1;
    if (partition < 0) return null;
    const query = { cursor, user };
    if (this.#known.get(cursor) !== undefined) return { partition, after: this.recall(query) };
    const { node, members, recallAt } = this.options;
    const byte = Math.floor(cursor / RANDOM_RANGE) % NODE_RANGE;
    const asked = members().filter((id) => id !== node && firstByte(id) === byte);
    const answers = await Promise.all(asked.map((id) => recallAt(id, query)));
    return { partition, after: answers.find((after) => after !== null) ?? null };
  }
}

function firstByte(node: NodeId): number {
  return parseInt(node.slice(0, 2), 16);
}
