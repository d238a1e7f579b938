/** Refuses a data directory on which a node would start without some of its data. No check changes any file. */

import { toHex } from "../../storage/util/bytes.ts";
import type { Disk, Environment } from "../../storage/env/environment.ts";
import { reservePath } from "../../storage/env/reserve.ts";
import { EngineError } from "../../storage/engine/engine.ts";
import { type EngineName, ENGINES, storeDirectory } from "../../storage/engine/engines.ts";
import { adviseRestore } from "../../storage/engine/files.ts";
import { isSegment } from "../../storage/journal/segments.ts";
import { manifestDirectory } from "../../storage/lsm/manifest.ts";
import { openForInspection } from "../../storage/open.ts";
import { isAlone } from "../dynamo/recovery/last_copy.ts";
import { holdsClientData } from "../replica_store/key_counts.ts";
import { loadCleanStop } from "./clean_stop.ts";
import { HINTS, hintsDirectory, journalDirectory, WrongDirectoryError } from "./data_directory.ts";
import { contentsOf, filesBelow } from "./directories.ts";
import { lossPath } from "./lost_data.ts";
import { hadStoreOnDisk, STORE } from "./store_ids.ts";
import type { NodeServices } from "./wiring.ts";

/**
 * Throws if `path` has files of a node, but not its journal. A first start writes the journal before anything else, so
 * such a directory is not new. Call this before the journal is opened, which would create it.
 */
export function refuseRemains(disk: Disk, path: string): void {
  if (contentsOf(disk, journalDirectory(path)).some(isSegment)) return;
  const folders = [...ENGINES.map((engine) => storeDirectory(path, engine)), hintsDirectory(path)];
  const remains = [
    ...folders.filter((folder) => filesBelow(disk, folder).some(({ path }) => isDataFile(path))),
    ...[reservePath(path), lossPath(path)].filter((file) => disk.exists(file)),
  ];
  if (remains.length === 0) return;
  throw unknownOwner(path, `${path} has the remains of a node (${remains.join(", ")})`);
}

function unknownOwner(path: string, finding: string): WrongDirectoryError {
  return new WrongDirectoryError(
    `${finding}, but ${
      journalDirectory(path)
    } does not say to which node it belongs: put back what is missing, ` +
      `or restore the node from a backup. To start an empty node, move everything in ${path} away`,
  );
}

export function hasDataFiles(disk: Disk, directory: string): boolean {
  const names = [directory, manifestDirectory(directory)].flatMap((folder) => contentsOf(disk, folder));
  return names.some(isDataFile);
}

/** Whether a file is a segment, a table or a hint file. */
function isDataFile(path: string): boolean {
  return /\.(seg|sst|hint)$/.test(path);
}

/**
 * Refuses a data directory in which the store and the node's journal do not belong together.
 * Returns whether the node has had a store on disk with the configured engine.
 */
export async function checkDirectory(
  { settings, env, journal }: NodeServices,
  isOnlyCopy: boolean,
): Promise<boolean> {
  const { path, engine, "storage.persist": persist } = settings;
  const directory = storeDirectory(path, engine);
  const otherIds = await refuseOtherStores(path, engine, env);
  const known = journal.get(STORE);
  const hasFiles = persist && hasDataFiles(env.disk, directory);
  if (known === null && hasFiles) {
    const store = await openForInspection(engine, { ...env, directory, root: path, sync: "always" });
    const holdsData = store.partitions().length > 0;
    await store.close();
    if (holdsData) throw unknownOwner(path, `${directory} holds data`);
  }
  const expectsFiles = persist && hadStoreOnDisk(journal) && !otherIds.includes(toHex(known!));
  if (expectsFiles && !hasFiles) {
    const finding = `${directory} is missing or has no data files`;
    const advice = adviseRestore({ directory, isOnlyCopy });
    if (isOnlyCopy) throw new EngineError("corrupt", `${finding}; nothing was changed. ${advice}`);
    env.log.warn("the store is missing or has no data files, so this node starts with an empty one", {
      directory,
    });
  }
  return expectsFiles;
}

/** Throws if a single node's hint store cannot be opened, so that the start fails before the data store is changed. */
export async function checkHintStore(
  { settings: { path, engine }, env, state, journal }: NodeServices,
): Promise<void> {
  const directory = storeDirectory(hintsDirectory(path), engine);
  if (!isAlone(state.ring, journal.identity) || !env.disk.exists(directory)) return;
  const cleanStop = hasDataFiles(env.disk, directory) && loadCleanStop(journal, { idKey: HINTS, engine });
  const store = await openForInspection(engine, {
    ...env,
    ...cleanStop,
    directory,
    root: path,
    sync: "always",
  });
  await store.close();
}

/**
 * Throws if the directory has data of another engine, because the node would start without this data. Returns the ids
 * of the other engines' empty stores.
 */
export async function refuseOtherStores(
  path: string,
  engine: EngineName,
  environment: Environment,
): Promise<(string | null)[]> {
  const ids: (string | null)[] = [];
  for (const other of ENGINES) {
    const directory = storeDirectory(path, other);
    if (other === engine || !environment.disk.exists(directory)) continue;
    const store = await openForInspection(other, { ...environment, directory, sync: "always" });
    const isDamaged = store.damageAtOpen.some(({ kind }) => kind === "corrupt");
    const isEmpty = !isDamaged && !await holdsClientData(store, store.scanWithRetry);
    await store.close();
    ids.push(store.storeId);
    if (isEmpty) continue;
    throw new WrongDirectoryError(
      `${directory} holds data of the ${other} engine, but the configuration says ${engine}: ` +
        `start with storage.engine ${other}, or move that directory away to start without its data`,
    );
  }
  return ids;
}
