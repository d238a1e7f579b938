/**
 * Sends objects to another node that copies or repairs a partition. The store cannot serve clients while it reads a
 * chunk, so the chunk size is the smaller of the two nodes' limits. The store charges each chunk to its own budget for
 * background work, and tells the receiver how long to pause before its next request. The store itself never sleeps,
 * because that would block its clients.
 */

import { NOT_PREFETCHED } from "../../storage/engine/prefetch.ts";
import type { KeyPage } from "../dynamo/merkle/difference.ts";
import {
  chunkKeys,
  KEY_COST_BYTES,
  MAX_COOLDOWN_MS,
  PAGE_ENTRIES,
  type PartitionEntry,
  type SmallObjects,
  type SmallRequest,
} from "../messages/store_protocol.ts";
import { type KeyRequest, type Objects, packEntries, type TreeProtocol } from "../messages/tree_protocol.ts";
import type { Budget } from "../runtime/budget.ts";
import type { Trees } from "./trees.ts";

/** The part of the budget for background work that a sender uses. */
type SenderBudget = Pick<Budget, "charge" | "chunkBytes">;

const UNLIMITED: SenderBudget = { charge: () => 0, chunkBytes: 512 * 1024 };

export class Sender {
  constructor(readonly trees: Trees, readonly budget: SenderBudget = UNLIMITED) {}

  /** Answers `treeKeys`: one page of the keys in a range, with either their hashes or their objects. */
  keys(request: KeyRequest, gcRound: number): TreeProtocol["treeKeys"][1] {
    const page = this.#page(request, gcRound);
    if (!request.withObjects) return page;
    return {
      ...page,
      keys: [],
      objects: packEntries(page.keys.map(({ key, object }) => ({ key, object: object! }))),
    };
  }

  #page(request: KeyRequest, gcRound: number): KeyPage {
    if (request.chunkBytes === undefined) return this.trees.keys(request, gcRound);
    const limits = this.#limits(request);
    const limit = Math.min(limits.limit, request.limit ?? Infinity);
    const page = this.trees.keys({ ...request, ...limits, limit }, gcRound);
    return this.#charged(page, page.keys);
  }

  /** Answers `treeObjects`: the objects of the requested keys, up to the size of one chunk. */
  objects(request: TreeProtocol["treeObjects"][0], gcRound: number): Objects {
    const { partition, keys } = request;
    if (request.chunkBytes === undefined) return this.trees.objects(partition, keys, gcRound);
    const { limit, chunkBytes } = this.#limits(request);
    const page = this.trees.objects(partition, keys.slice(0, limit), gcRound, chunkBytes);
    return this.#charged(page, page.entries);
  }

  /** Answers `readSmall`: the objects of as many small partitions as fit into one chunk. */
  readSmall(
    request: SmallRequest,
    gcRound: number,
    maySend: (partition: number) => boolean,
  ): SmallObjects {
    const { epoch, partitions } = request;
    const limits = this.#limits(request);
    const entries: PartitionEntry[] = [];
    let [done, sizeBytes] = [0, 0];
    for (const partition of partitions) {
      if (Math.max(done, entries.length) >= limits.limit || sizeBytes >= limits.chunkBytes) break;
      done++;
      if (!maySend(partition)) continue;
      // The last partition may exceed the chunk size. Otherwise its remaining keys would need a separate exchange.
      const limit = PAGE_ENTRIES - entries.length;
      const whole = { partition, epoch, after: null, upTo: null, withObjects: true };
      let page: KeyPage;
      try {
        page = this.trees.keys({ ...whole, ...limits, limit });
      } catch (error) {
        // If this partition must wait for the disk, return the ones read so far. Otherwise the handler would reread
        // them after each wait.
        if (error !== NOT_PREFETCHED || entries.length === 0) throw error;
        return this.#charged({ entries, done: done - 1, gcRound }, entries);
      }
      for (const { key, object } of page.keys) {
        entries.push({ key, object: object! });
        sizeBytes += key.length + object!.length;
      }
    }
    return this.#charged({ entries, done, gcRound }, entries);
  }

  #limits(request: { readonly chunkBytes?: number | undefined }): { limit: number; chunkBytes: number } {
    const chunkBytes = Math.min(request.chunkBytes ?? Infinity, this.budget.chunkBytes);
    return { limit: chunkKeys(chunkBytes), chunkBytes };
  }

  #charged<T>(answer: T, sent: readonly { readonly key: Uint8Array; readonly object?: Uint8Array }[]): T {
    let costBytes = 0;
    for (const { key, object } of sent) costBytes += KEY_COST_BYTES + key.length + (object?.length ?? 0);
    return { ...answer, cooldownMs: Math.min(MAX_COOLDOWN_MS, this.budget.charge(costBytes)) };
  }
}
