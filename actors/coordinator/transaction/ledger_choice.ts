/**
 * Chooses the partition whose ledger records this node's attempts. Any choice is safe, because each attempt names its
 * ledger. A partition that this node leads saves a hop, and one with a reachable majority keeps transactions available.
 */

import { majorityOf } from "../../dynamo/atomic/reading.ts";
import { ledgerKeyOf } from "../../dynamo/object/stored_key.ts";
import type { Messenger } from "../common/messenger.ts";

/** A search looks at no more partitions than this. */
const MAX_CANDIDATES = 256;
/** While the chosen partition has a majority but another leader, the search is repeated only at this interval. */
const SEARCH_INTERVAL_MS = 1_000;

export class LedgerChoice {
  /** Every search begins at the same random partition, so that one run leaves pages in few ledgers. */
  #start: number | undefined;
  #chosen: number | null = null;
  #searchedAt = -Infinity;

  constructor(readonly messenger: Messenger) {}

  /** Returns null if no partition seems to have a majority. */
  choose(): number | null {
    const { messenger } = this;
    const chosen = this.#chosen;
    const isUsable = chosen !== null && chosen < messenger.ring.partitions && this.reachesMajority(chosen);
    if (isUsable && (this.#isLed(chosen) || messenger.now() < this.#searchedAt + SEARCH_INTERVAL_MS)) {
      return chosen;
    }
    this.#searchedAt = messenger.now();
    this.#chosen = this.#search();
    return this.#chosen;
  }

  reachesMajority(partition: number): boolean {
    const { peers } = this.messenger;
    const { replicas } = this.messenger.preferenceListOf(ledgerKeyOf(partition));
    return replicas.filter((id) => !peers.isDown(id)).length >= majorityOf(replicas.length);
  }

  /** Whether the partition's majority depends on an owner that has stopped answering, but is not known to be down. */
  isInDoubt(partition: number): boolean {
    const { peers } = this.messenger;
    const { replicas } = this.messenger.preferenceListOf(ledgerKeyOf(partition));
    return replicas.filter((id) => peers.answers(id)).length < majorityOf(replicas.length);
  }

  #search(): number | null {
    const { ring: { partitions }, context: { environment: { random } } } = this.messenger;
    const start = this.#start ??= random.integer(2 ** 16);
    let usable: number | null = null;
    for (let step = 0; step < Math.min(partitions, MAX_CANDIDATES); step++) {
      const partition = (start + step) % partitions;
      if (!this.reachesMajority(partition)) continue;
      if (this.#isLed(partition)) return partition;
      usable ??= partition;
    }
    return usable;
  }

  #isLed(partition: number): boolean {
    return this.messenger.leadersOf(ledgerKeyOf(partition))[0] === this.messenger.self;
  }
}
