/**
 * Planted bugs in hash trees (Merkle trees), and in anti-entropy, which uses them to compare replicas.
 *
 * @module
 */

import type { ObjectHash } from "../../../actors/dynamo/object/hash.ts";
import type { ExchangeOptions, Side } from "../../../actors/repair/exchange.ts";
import type { Bug } from "./bug.ts";
import { inTurn, traffic } from "./script.ts";
import { MISSED, WIPED_PAGES } from "./timetable.ts";
import { substitute } from "../../../storage/util/testing/substitute.ts";
import * as hashTreeModule from "../../../actors/dynamo/merkle/hash_tree.ts";
import type { Cut, HashedKey } from "../../../actors/dynamo/merkle/digest.ts";
import * as leavesModule from "../../../actors/replica_store/saved_leaves.ts";
import * as exchangeModule from "../../../actors/repair/exchange.ts";
import { NO_ANSWER } from "../../../actors/repair/testing/side.ts";

/**
 * Plants a bug: hash trees ignore each update of a key for which `isHeard` returns false. `before` is the key's
 * previous hash, or null if the key is new.
 */
function deafenTrees(isHeard: (before: ObjectHash | null) => boolean): void {
  substitute(hashTreeModule, (original) => ({
    HashTree: class extends original.HashTree {
      override change(key: Uint8Array, before: ObjectHash | null, after: ObjectHash | null): void {
        if (isHeard(before)) super.change(key, before, after);
      }
    },
  }));
}

/** Plants a bug: each hash tree adds a different number to its objects' hashes, so equal replicas seem to differ. */
function saltTrees(): void {
  let trees = 0;
  substitute(hashTreeModule, (original) => ({
    HashTree: class extends original.HashTree {
      readonly #salt = trees++;

      override change(key: Uint8Array, before: ObjectHash | null, after: ObjectHash | null): void {
        super.change(key, before && this.#addSalt(before), after && this.#addSalt(after));
      }

      override learn(after: Cut, entries: readonly HashedKey[], isEnd: boolean): number {
        return super.learn(
          after,
          entries.map((entry) => ({ ...entry, hash: this.#addSalt(entry.hash) })),
          isEnd,
        );
      }

      #addSalt({ low, high }: ObjectHash): ObjectHash {
        return { low, high: (high + this.#salt) >>> 0 };
      }
    },
  }));
}

/**
 * Plants a bug: a hash tree's leaves are saved to disk only when its number of keys has changed, and so not after an
 * overwrite. The tree in memory stays correct.
 */
function saveLeavesSeldom(): void {
  const savedKeys = new WeakMap<hashTreeModule.HashTree, number>();
  substitute(leavesModule, (original) => ({
    encodeUnsaved(partition, tree, ...rest) {
      if (savedKeys.get(tree) !== tree.countKnownKeys()) original.encodeUnsaved(partition, tree, ...rest);
      savedKeys.set(tree, tree.countKnownKeys());
    },
  }));
}

/** Returns options under which an exchange that copies a whole partition stops after the first page of objects. */
function firstPageOnly(options: ExchangeOptions): ExchangeOptions {
  const theirs: Side = {
    ask: async (kind, body) => ({ ...await options.theirs.ask(kind, body) as object, next: null }) as never,
  };
  return options.fetchesAll ? { ...options, theirs } : options;
}

/** Bugs in hash trees and in anti-entropy. */
export const TREE_BUGS: readonly Bug[] = [
  {
    name: "a hash tree is not updated when a key is overwritten",
    breaks: "the replicas differ, but their trees are equal",
    plan: { clients: traffic(6_000), faults: inTurn("kill", 1_000) },
    plant: () => deafenTrees((before) => before === null),
  },
  {
    name: "a leaf is saved only when its number of keys changes",
    breaks: "after a restart, a stale saved leaf hides that the replicas differ",
    plan: { engine: "lsm", clients: traffic(6_000), faults: inTurn("kill", 1_000) },
    plant: saveLeavesSeldom,
  },
  {
    name: "a hash tree is not updated when a key is added",
    breaks: "nobody notices that a replica lacks the key",
    plan: MISSED,
    plant: () => deafenTrees((before) => before !== null),
  },
  {
    name: "the hash of an object depends on the node that computes it",
    breaks: "equal replicas have different trees, and compare their data for ever",
    plan: MISSED,
    plant: saltTrees,
  },
  {
    name: "a comparison of replicas that breaks off counts as successful",
    breaks: "the replicas stay different (Riak's anti-entropy counted failed exchanges as repaired)",
    plan: MISSED,
    plant: () =>
      substitute(exchangeModule, (original) => ({
        exchange: (options) => {
          if (options.isOneWay) return original.exchange(options); // leave backfills intact
          const broken = { ask: () => Promise.reject(NO_ANSWER) };
          return original.exchange({ ...options, mine: broken }).then((outcome) => ({
            ...outcome,
            ok: true,
          }));
        },
      })),
  },
  {
    name: "the copy of a partition ends after its first page",
    breaks: "a node that has lost its disk lacks most keys, and its reads count all the same",
    plan: WIPED_PAGES,
    isUnmended: true,
    plant: () =>
      substitute(
        exchangeModule,
        (original) => ({ exchange: (options) => original.exchange(firstPageOnly(options)) }),
      ),
  },
  {
    name: "hash trees that differ are taken for equal",
    breaks: "a replica lacks the writes that it missed until a client reads the keys",
    plan: MISSED,
    plant: () => substitute(exchangeModule, () => ({ isEqual: () => true })),
  },
];
