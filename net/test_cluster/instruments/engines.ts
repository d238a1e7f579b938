/** Lets tests modify and observe the storage engines of nodes, through the `openEngine` option. */

import { decodeObject } from "../../../actors/dynamo/object/codec.ts";
import type { Sibling } from "../../../actors/dynamo/object/object.ts";
import type { EngineOpener, StoreKind } from "../../../actors/node/stores.ts";
import { decodeHint } from "../../../actors/replica_store/hint_record.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { isLocal } from "../../../storage/engine/local.ts";
import { openEngine } from "../../../storage/open.ts";
import { withChanges } from "./with_changes.ts";

/**
 * Returns an `openEngine` option that opens the given store (data or hints) with `open`, and the other store as usual.
 */
export function opening(store: StoreKind, open: typeof openEngine): { readonly openEngine: EngineOpener } {
  return { openEngine: (name, options, kind) => (kind === store ? open : openEngine)(name, options) };
}

/**
 * Returns an engine that reports the versions in each record before it writes the record. A store writes a new version
 * before it sends it to anybody. So the first report of a version in a cluster comes from the store that created it.
 */
export function watchVersions(
  engine: Engine,
  store: StoreKind,
  onVersion: (version: Sibling) => void,
): Engine {
  return withChanges(engine, {
    write(changes) {
      for (const { partition, record } of changes) {
        if (record !== null && !isLocal(partition)) readVersions(record, store).forEach(onVersion);
      }
      return engine.write(changes);
    },
  });
}

/** Returns the versions in a record; none if it is damaged. */
export function readVersions(record: Uint8Array, store: StoreKind): readonly Sibling[] {
  try {
    return decodeObject(store === "hints" ? decodeHint(record)!.object : record).siblings;
  } catch {
    return [];
  }
}
