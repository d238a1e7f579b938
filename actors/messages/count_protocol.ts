/**
 * The messages with which the key lister asks the owners of partitions to count their keys
 * (`actors/key_lister/key_counter.ts`). The lists of figures in a reply have one entry for each partition of the
 * request, in the same order.
 */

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
import { DIGEST_BYTES } from "../dynamo/merkle/digest.ts";
import { FIELD, placement } from "./store_protocol.ts";

/** The maximum number of partitions in one request. */
export const COUNTED_PARTITIONS = 1_024;

const partitions = list(FIELD.partition, COUNTED_PARTITIONS);
const database = integer(0, LIMITS.databases - 1);
const figures = list(integer(0), COUNTED_PARTITIONS);

/** The partitions whose figures in a reply mean nothing. */
const omissions = {
  /** The store does not own these partitions, or its copies are incomplete or damaged. */
  refused: partitions,
  /** The store has to scan more of these partitions, and continues when it is asked again. */
  unfinished: partitions,
};

export const COUNT_MESSAGES = {
  /** Count the keys that a Redis client sees in one database. */
  countKeys: {
    body: record({
      epoch: placement.epoch,
      partitions,
      database,
      /** The cluster time at which expiry is evaluated; null if the sender does not know it. */
      atMs: nullable(integer(0)),
    }),
    reply: record({
      ...omissions,
      keys: figures,
      /** The digest of the partition that was counted. Null if only a listing can tell which of its keys exist. */
      roots: list(nullable(bytes(DIGEST_BYTES, DIGEST_BYTES)), COUNTED_PARTITIONS),
    }),
  },
  /** Estimate the keys of all databases. A database that has a key is never omitted. */
  estimateKeys: {
    body: record({ epoch: placement.epoch, partitions }),
    reply: record({
      ...omissions,
      databases: list(record({ database, keys: figures, expiring: figures }), LIMITS.databases),
    }),
  },
};

export type CountProtocol = ProtocolOf<typeof COUNT_MESSAGES>;
export type StoreCountRequest = Infer<typeof COUNT_MESSAGES.countKeys.body>;
export type StoreCounts = Infer<typeof COUNT_MESSAGES.countKeys.reply>;
export type StoreEstimateRequest = Infer<typeof COUNT_MESSAGES.estimateKeys.body>;
export type StoreEstimates = Infer<typeof COUNT_MESSAGES.estimateKeys.reply>;
