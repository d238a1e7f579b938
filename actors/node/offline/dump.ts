/** Lists everything in the stores of a data directory, key by key. */

import { decodeObject } from "../../dynamo/object/codec.ts";
import { type StoredObject, verifyValues } from "../../dynamo/object/object.ts";
import { isInternalKey } from "../../dynamo/object/stored_key.ts";
import { type Damage, EngineError } from "../../../storage/engine/engine.ts";
import type { InspectedStore } from "../../../storage/open.ts";
import { findStores, type Tools, withJournal, withStore } from "./directory.ts";

export interface DumpedKey {
  readonly partition: number;
  readonly key: Uint8Array;
  /** The key's object. If the record is damaged, `damaged` says why it cannot be read. */
  readonly object: StoredObject | { readonly damaged: string };
}

const PAGE = { limit: 256, limitBytes: 1 << 20 };

/**
 * Pass every key in a data directory, or in one partition of it, to `onPage`, until `onPage` returns `enough`. The
 * internal records that hold a partition's leadership term and its ledger are left out, unless they are damaged.
 *
 * @throws {DirectoryError} when `path` is not a data directory, or is in use
 * @throws {EngineError} after the last page, when some data could not be read
 */
export async function dumpDirectory(
  tools: Tools,
  path: string,
  partition: number | undefined,
  onPage: (keys: readonly DumpedKey[]) => "go on" | "enough",
): Promise<void> {
  const unread: Damage[] = [];
  const engines = findStores(tools.disk, path);
  let isEnough = false;
  await withJournal(tools, path, [], async (journal) => {
    for (const engine of engines) {
      if (isEnough) return;
      await withStore(tools, { path, engine, journal }, unread, async (store) => {
        unread.push(
          ...store.damageAtOpen.filter(({ kind }) => kind === "corrupt").map((damage) => ({
            ...damage,
            detail: `${damage.path}: ${damage.detail}`,
          })),
        );
        for await (const keys of readPages(store, partition, unread)) {
          isEnough = onPage(keys) === "enough";
          if (isEnough) return;
        }
      });
    }
  });
  if (unread.length > 0) {
    throw new EngineError(
      "corrupt",
      [...new Set(unread.map(({ detail }) => detail))].join("; "),
    );
  }
}

/** Reads a store, or only its partition `only`, page by page. Adds a description of each damaged place to `unread`. */
async function* readPages(
  store: InspectedStore,
  only: number | undefined,
  unread: Damage[],
): AsyncGenerator<readonly DumpedKey[]> {
  const onDamaged = ({ message }: EngineError) => {
    unread.push({ kind: "corrupt", path: "", offset: 0, detail: message });
  };
  for (const partition of store.partitions()) {
    if (only !== undefined && partition !== only) continue;
    let after: Uint8Array | undefined;
    do {
      const { entries, done } = await store.scanWithRetry({
        partition,
        ...PAGE,
        ...(after && { after }),
        onDamaged,
      });
      const keys = entries.map(({ key, record }) => ({ partition, key, object: decoded(record) }))
        .filter(({ key, object }) => !isInternalKey(key) || "damaged" in object);
      if (keys.length > 0) yield keys;
      after = done ? undefined : entries.at(-1)?.key;
    } while (after !== undefined);
  }
}

function decoded(record: Uint8Array): DumpedKey["object"] {
  try {
    const object = decodeObject(record);
    return verifyValues(object) ? object : { damaged: "a value does not match its CRC-32C" };
  } catch (error) {
    return { damaged: String(error) };
  }
}
