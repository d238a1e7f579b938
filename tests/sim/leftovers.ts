/** Finds out what transactions have left in the stores at the end of a history. */

import { decodeLedger } from "../../actors/dynamo/atomic/ledger.ts";
import { decodeObject } from "../../actors/dynamo/object/codec.ts";
import { findIntent, heldSinceMs } from "../../actors/dynamo/object/intent.ts";
import { isInternalKey, isTermKey } from "../../actors/dynamo/object/stored_key.ts";
import type { Cluster } from "../../net/test_cluster/cluster.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { EPOCH_MS } from "../../storage/env/simulated/clock.ts";
import { FAULTS } from "../../storage/env/simulated/faults.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { MAX_LEDGER_ENTRIES } from "./checkers/ending_checkers.ts";
import type { Leftovers } from "./checkers/evidence.ts";
import type { TransactionCaller } from "./transaction_caller.ts";

/** The keys that only the closing transactions write. */
export const CLOSING_KEYS: readonly string[] = ["account-left", "account-right"];
/** The longest wait for the expirers to resolve intents. It allows for one retry, which comes after 30 seconds. */
const FREE_MS = 60_000;
/**
 * An intent that was stamped while the cluster's time was ahead becomes due that much later. The wait allows for this
 * much, so an intent that is stamped years ahead still fails.
 */
const MAX_SKEW_MS = Math.max(...FAULTS["clock-skew"].amount);
const POLL_MS = 1_000;

/**
 * Commits more transactions through one node than a ledger may list, and then waits until no store has an intent. No
 * client reads a key meanwhile, because a read would resolve its intent.
 */
export async function findLeftovers(
  cluster: Cluster,
  caller: TransactionCaller,
  stores: () => readonly Engine[],
): Promise<Leftovers> {
  for (let count = 0; count < MAX_LEDGER_ENTRIES + 2; count++) {
    await caller.call(CLOSING_KEYS.map((key) => ({ key, write: "set" })), { isFinal: true });
  }
  const nowMs = () => EPOCH_MS + cluster.simulation!.now();
  for (const startMs = nowMs();;) {
    await cluster.sleep(POLL_MS);
    const { sinceMs, ...leftovers } = inspect(stores());
    const isOverdue = (heldMs: number) =>
      nowMs() >= Math.min(Math.max(startMs, heldMs), startMs + MAX_SKEW_MS) + FREE_MS;
    if (sinceMs.length === 0 || sinceMs.some(isOverdue)) return leftovers;
  }
}

/** Also returns since when each intent holds its key. */
function inspect(stores: readonly Engine[]): Leftovers & { readonly sinceMs: readonly number[] } {
  const objects = stores.flatMap((store) => [...entriesOf(store)]).filter(({ key }) => !isTermKey(key))
    .map(({ key, record }) => ({ key, ...decodeObject(record) }));
  const held = objects.filter(({ siblings }) => findIntent(siblings));
  const pages = objects.filter(({ key }) => isInternalKey(key)).flatMap(({ siblings }) => siblings)
    .filter(({ tombstone }) => !tombstone).flatMap(({ value }) => decodeLedger(value));
  return {
    heldKeys: [...new Set(held.map(({ key }) => decodeUtf8(key)))],
    sinceMs: held.map(({ siblings }) => findIntent(siblings)!)
      .map(({ wallMs, intent }) => heldSinceMs(wallMs, intent.attempt.beganUs)),
    ledgerEntries: Math.max(0, ...pages.map(({ committed, aborted }) => committed.length + aborted.length)),
  };
}

/** Returns all readable records of a store. */
export function* entriesOf(
  store: Engine,
): Generator<{ readonly key: Uint8Array; readonly record: Uint8Array }> {
  for (const partition of store.partitions()) {
    let after: Uint8Array | undefined;
    for (let done = false; !done;) {
      const bounds = { partition, limit: 100, limitBytes: 1 << 20, ...(after && { after }) };
      const page = store.scan({ ...bounds, onDamaged: () => {} });
      yield* page.entries;
      after = page.entries.at(-1)?.key;
      done = page.done || after === undefined;
    }
  }
}
