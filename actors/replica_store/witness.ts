/** Answers `confirmKeys`: whether keys are as a transaction has read them (`actors/dynamo/transaction/receipt.ts`). */

import { NOT_PREFETCHED } from "../../storage/engine/prefetch.ts";
import { partitionOf } from "../dynamo/ring/ring.ts";
import { matches, MAX_CONFIRMED_BYTES } from "../dynamo/transaction/receipt.ts";
import { type ConfirmRequest, unpackReceipts } from "../messages/witness_protocol.ts";
import type { Partitions } from "./partitions.ts";

/**
 * Returns the positions of the keys that have changed, or whose copy would not count for a read. Returns null for a
 * malformed request.
 *
 * @throws `NOT_PREFETCHED` if the handler must wait
 */
export function findUnconfirmed(
  partitions: Partitions,
  { epoch, receipts }: ConfirmRequest,
): number[] | null {
  const { records, records: { prefetch }, ownership: { ring } } = partitions;
  const placed = unpackReceipts(receipts)
    ?.map(({ key, hash }) => ({ key, hash, epoch, partition: partitionOf(key, ring.partitions) }));
  if (placed === undefined) return null;
  if (prefetch?.isSpent === false && (prefetch.hasBegun || records.isDiskSlow())) {
    for (const { partition, key } of placed) records.wantRead(prefetch, partition, key, MAX_CONFIRMED_BYTES);
    if (prefetch.wantedBytes > 0) throw NOT_PREFETCHED;
  }
  return [...placed.keys()].filter((at) => {
    const receipt = placed[at]!;
    if (!partitions.mayList(receipt)) return true;
    const record = records.read(receipt.partition, receipt.key, false, MAX_CONFIRMED_BYTES);
    return typeof record === "string" || typeof record === "number" || !matches(receipt, record);
  });
}
