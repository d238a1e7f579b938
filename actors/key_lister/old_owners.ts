/** During a rolling upgrade, asks an owner that speaks protocol 9.0, which lists one partition per message. */

import type { storeOf } from "../messages/directory.ts";
import { SLICE_KEYS } from "../messages/listing_protocol.ts";
import { NO_LISTING, type PartitionsPage, type PartitionsRequest } from "../messages/tree_protocol.ts";
import type { AskOptions } from "../runtime/messages.ts";

/** A page from an old owner covers at most this many partitions. They are requested in parallel. */
const MAX_AT_ONCE = 16;
/** This key is read only to learn whether an owner's copy of a partition is complete. Any key works. */
const ANY_KEY = Uint8Array.of(0);

/** Returns what `listPartitions` would return for a page that is not merged. Rejects like `ask`. */
export async function askOldOwner(
  store: ReturnType<typeof storeOf>,
  { partitions, confirms, ...query }: PartitionsRequest,
  options: AskOptions,
): Promise<PartitionsPage> {
  const asked = partitions.slice(0, MAX_AT_ONCE);
  const limit = Math.min(query.limit, Math.ceil(2 * SLICE_KEYS / asked.length));
  const pages = await Promise.all(asked.map(async (partition) => {
    const shows = confirms.includes(partition) ? "hashes" : query.shows;
    // An owner can lose its data, or finish fetching it, between any two messages. So check its copy before and after.
    const [before, page, after] = await Promise.all([
      store.ask("inspect", { key: ANY_KEY, partition }, options),
      store.ask("listKeys", { ...query, partition, limit, shows }, options),
      store.ask("inspect", { key: ANY_KEY, partition }, options),
    ]);
    return { partition, ...before.ok && after.ok ? page : NO_LISTING };
  }));
  const neededBytes = pages.find((page) => page.neededBytes !== undefined)?.neededBytes;
  const end = partitions[MAX_AT_ONCE];
  return {
    parts: pages.filter(({ ok }) => ok),
    refused: pages.filter(({ ok }) => !ok).map(({ partition }) => partition),
    ...end !== undefined && { end },
    ...neededBytes !== undefined && { neededBytes },
  };
}
