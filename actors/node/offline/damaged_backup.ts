/**
 * Restores what is left of a backup whose data files are damaged.
 *
 * The files are copied with their damage, and salvaging them is left to the running node, which knows the other owners.
 * However, a starting node reads only part of its store, and would mistake a truncated log for the result of a crash.
 * The copy is therefore verified here, and the findings are saved in it.
 */

import { dirname } from "node:path";
import { watchSectors } from "../../../storage/engine/bad_sectors.ts";
import type { Damage, Engine, OnProgress, SalvageLoss } from "../../../storage/engine/engine.ts";
import { storeDirectory } from "../../../storage/engine/engines.ts";
import { makeDurableDirectory, writeAll } from "../../../storage/engine/files.ts";
import { isLocal } from "../../../storage/engine/local.ts";
import { RECORD_HEADER_BYTES } from "../../../storage/journal/format.ts";
import { isSegment } from "../../../storage/journal/segments.ts";
import { manifestDirectory } from "../../../storage/lsm/manifest.ts";
import { openEngine } from "../../../storage/open.ts";
import type { BackupManifest } from "../backup_manifest.ts";
import { markAsBackup } from "../data_directory.ts";
import { copyFiles, type FileBelow } from "../directories.ts";
import type { Tools } from "./directory.ts";

/**
 * What a restored store loses to damage. `uncovered` means that records are lost, and that older versions of them may
 * reappear.
 */
export type RestoreLoss = "nothing" | "records" | "uncovered";

/**
 * Copies those files of a backup that still exist. A bad sector becomes ordinary corruption in the copy. A truncated
 * log gets an invalid record header appended, so that it is recognized as damaged.
 */
export async function copyDamagedFiles(
  tools: Tools,
  files: readonly FileBelow[],
  backup: string,
  to: string,
  onProgress: OnProgress,
): Promise<void> {
  const sectors = watchSectors(tools, backup), { disk } = sectors;
  const present = files.filter(({ path, sizeBytes }) => sizeBytes === 0 || disk.exists(`${backup}/${path}`));
  await copyFiles({ ...tools, disk }, present, backup, to, onProgress, (read) => sectors.retry(read));
  for (const { path, sizeBytes } of files.filter(({ path }) => isSegment(path))) {
    await makeDurableDirectory(disk, dirname(`${to}/${path}`));
    using file = disk.open(`${to}/${path}`, { write: true, create: true });
    if (file.size() >= sizeBytes) continue;
    writeAll(file, [new Uint8Array(RECORD_HEADER_BYTES)], file.size());
    await file.sync();
  }
}

/**
 * Finds the damage in the store that was restored into `path`, and records it so that the node knows about it at
 * startup.
 *
 * @throws {EngineError} `corrupt` if the store cannot be opened
 */
export async function markDamage(
  tools: Tools,
  path: string,
  { engine }: BackupManifest,
  hasOtherCopies: boolean,
): Promise<{ readonly damage: readonly Damage[]; readonly loss: RestoreLoss }> {
  const directory = storeDirectory(path, engine);
  const store = await openEngine(engine, { ...tools, directory, root: path, sync: "always" });
  try {
    const damage = [...store.damageAtOpen, ...await store.verify()];
    const isLogDamaged = store.damageAtOpen.some(({ kind, path }) =>
      kind !== "rebuilt" && !path.startsWith(manifestDirectory(directory))
    );
    if (!isLogDamaged) return { damage, loss: await predictLoss(store, hasOtherCopies) };
    await markAsBackup(path, tools, { isComplete: false, lost: [], outdated: "all" });
    return { damage, loss: "uncovered" };
  } finally {
    await store.close();
  }
}

/** Predicts what the damage will cost, by starting a salvage and cancelling it before it discards any record. */
async function predictLoss({ salvaging }: Engine, hasOtherCopies: boolean): Promise<RestoreLoss> {
  let loss: SalvageLoss = { lost: [], uncovered: [] };
  await salvaging?.salvage({
    hasOtherCopies: () => hasOtherCopies,
    onLoss: (predicted) => {
      loss = predicted;
      return Promise.resolve(false);
    },
  }).catch((error) => {
    if (loss.lost.length === 0) throw error;
  });
  if (loss.lost.every(isLocal)) return "nothing";
  return loss.uncovered.length > 0 ? "uncovered" : "records";
}

/** Says whether writes may be lost, and whether deleted keys may return. */
export function describeLoss(loss: RestoreLoss, hasOtherCopies: boolean): string {
  if (loss === "nothing") return "the damage loses no write, and brings no deleted key back";
  const writes = hasOtherCopies
    ? "the node fetches the affected partitions from their other owners; writes may be lost if no other owner has them"
    : "the node serves what is left; writes may be lost";
  if (loss === "records") return `${writes}, but the damage brings no deleted key back`;
  const condition = hasOtherCopies ? " if another owner is gone or has lost data, too" : "";
  return `${writes}, and deleted keys and overwritten values may return${condition}`;
}
