/** The message with which a transaction validates its reads (`actors/dynamo/transaction/receipt.ts`). */

import {
  array,
  checked,
  encodeWhole,
  nullable as follows,
  sized,
  struct,
  u16,
  u32,
  u8,
} from "../../storage/util/binary.ts";
import { readWhole } from "../../storage/util/byte_reader.ts";
import { ByteWriter } from "../../storage/util/byte_writer.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  bytes,
  type Infer,
  integer,
  list,
  nullable,
  type ProtocolOf,
  record,
} from "../../storage/util/schema.ts";
import type { ReadReceipt } from "../dynamo/transaction/receipt.ts";
import { placement } from "./store_protocol.ts";

/** The maximum number of keys in one request. */
export const CONFIRMED_KEYS = 128;
/** The size of a packed receipt without its key. */
const RECEIPT_BYTES = 11;

type SentReceipt = Pick<ReadReceipt, "key" | "hash">;

const packedReceipts = array<SentReceipt>(
  checked(u16, (count) => count <= CONFIRMED_KEYS, "too many keys"),
  struct({
    flags: u8,
    key: sized(
      checked(u16, (length) => length > 0 && length <= LIMITS.storedKeyBytes, "the length of a key"),
    ),
    hash: follows(1, "follows", struct({ low: u32, high: u32 })),
  }),
);

/** Encodes receipts in a binary layout, which takes a fraction of MessagePack's time. */
export function packReceipts(receipts: readonly SentReceipt[]): Uint8Array {
  const sizeBytes = receipts.reduce((sum, { key }) => sum + RECEIPT_BYTES + key.length, 2);
  return encodeWhole(packedReceipts, receipts, new ByteWriter(sizeBytes));
}

/** Returns null if the bytes are malformed. */
export function unpackReceipts(packed: Uint8Array): readonly SentReceipt[] | null {
  return readWhole(packed, (reader) => packedReceipts.read(reader));
}

export const WITNESS_MESSAGES = {
  /** Compare keys with the hashes that a transaction has read. */
  confirmKeys: {
    body: record({
      epoch: placement.epoch,
      receipts: bytes(2 + CONFIRMED_KEYS * (RECEIPT_BYTES + LIMITS.storedKeyBytes)),
    }),
    reply: record({
      /** The positions of the keys that differ, or for which the store cannot vouch. Null stands for all. */
      unconfirmed: nullable(list(integer(0, CONFIRMED_KEYS - 1), CONFIRMED_KEYS)),
    }),
  },
};

export type WitnessProtocol = ProtocolOf<typeof WITNESS_MESSAGES>;
export type ConfirmRequest = Infer<typeof WITNESS_MESSAGES.confirmKeys.body>;
