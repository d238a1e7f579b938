/**
 * Planted bugs in hash trees, and in comparing replicas by them.
 *
 * @module
 */

import { ANTI_ENTROPY_CORE } from "../../../actors/repair/anti_entropy.ts";
import { HashTree } from "../../../actors/dynamo/merkle/hash_tree.ts";
import type { ObjectHash } from "../../../actors/dynamo/object/hash.ts";
import { REPLICA_STORE_CORE } from "../../../actors/replica_store/options.ts";
import type { ExchangeOptions, ExchangeOutcome, Side } from "../../../actors/repair/exchange.ts";
import { APART, type Bug, ONE_OF_TWO } from "./bug.ts";

const { objectHash } = REPLICA_STORE_CORE;
const { exchange } = ANTI_ENTROPY_CORE;

/** A hash tree that ignores some changes. */
class DeafTree extends HashTree {
  /** @param isHeard whether a change counts; `before` is null if the key is new */
  constructor(isEmpty: boolean, readonly isHeard: (before: ObjectHash | null) => boolean) {
    super(isEmpty);
  }

  override change(key: Uint8Array, before: ObjectHash | null, after: ObjectHash | null): void {
    if (this.isHeard(before)) super.change(key, before, after);
  }
}

/** When it copies a whole partition, takes the first page of objects for the last. */
function firstPageOnly(options: ExchangeOptions): Promise<ExchangeOutcome> {
  const theirs: Side = {
    ask: async (kind, body) => ({ ...await options.theirs.ask(kind, body) as object, next: null }) as never,
  };
  return exchange(options.fetchesAll ? { ...options, theirs } : options);
}

/** Bugs in hash trees and in anti-entropy. */
export const TREE_BUGS: readonly Bug[] = [
  {
    name: "a hash tree is not updated when a key is overwritten",
    breaks: "the replicas differ, but their trees are equal",
    plan: APART,
    plant: () => ({
      cores: {
        replicaStore: { newTree: (isEmpty) => new DeafTree(isEmpty, (before) => before === null) },
      },
    }),
  },
  {
    name: "a hash tree is not updated when a key is added",
    breaks: "nobody notices that a replica lacks the key",
    plan: APART,
    plant: () => ({
      cores: {
        replicaStore: { newTree: (isEmpty) => new DeafTree(isEmpty, (before) => before !== null) },
      },
    }),
  },
  {
    name: "the hash of an object depends on the node that computes it",
    breaks: "equal replicas have different trees, and compare their data for ever",
    plan: APART,
    plant: () => ({
      cores: (index: number) => ({
        replicaStore: {
          objectHash: (key, record) => {
            const { low, high } = objectHash(key, record);
            return { low, high: (high + index) >>> 0 };
          },
        },
      }),
    }),
  },
  {
    name: "a comparison of replicas that breaks off counts as successful",
    breaks: "the replicas stay different (Riak's anti-entropy counted failed exchanges as repaired)",
    plan: { ...APART, from: 4 },
    plant: () => ({
      cores: {
        antiEntropy: {
          exchange: (options) => {
            const broken = { ask: () => Promise.reject(new Error("broken off")) };
            return exchange({ ...options, mine: broken }).then((outcome) => ({ ...outcome, ok: true }));
          },
        },
      },
    }),
  },
  {
    name: "the copy of a partition ends after its first page",
    breaks: "a node that has lost its disk lacks most keys, and its reads count all the same",
    plan: { kind: "pages", faults: ["wipe"], quorum: ONE_OF_TWO },
    plant: () => ({ cores: { refiller: { exchange: firstPageOnly } } }),
  },
  {
    name: "hash trees that differ are taken for equal",
    breaks: "a replica lacks the writes that it missed until a client reads the keys",
    plan: { ...APART, from: 4 },
    plant: () => ({ cores: { antiEntropy: { isEqual: () => true } } }),
  },
];
