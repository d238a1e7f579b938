/** Describes, verifies and compacts a data directory. The node must not run. */

import {
  type Damage,
  EngineError,
  type EngineStats,
  isDamage,
  type OnProgress,
} from "../../../storage/engine/engine.ts";
import { storeDirectory } from "../../../storage/engine/engines.ts";
import { openEngine } from "../../../storage/open.ts";
import { statsOfClientData } from "../../replica_store/key_counts.ts";
import { journalDirectory, loadVote } from "../data_directory.ts";
import { missingFrom, readManifest } from "../backup_manifest.ts";
import type { BackupInstant } from "../../messages/backup_protocol.ts";
import { LOSS_RISK } from "../backup_risks.ts";
import { hasLoss } from "../lost_data.ts";
import type { NodeJournal } from "../node_journal.ts";
import { backupProblem, isBackup } from "../path_guard.ts";
import { Reserve, reserveDisk } from "../../../storage/env/reserve.ts";
import { hadStoreOnDisk } from "../store_ids.ts";
import { fileSizes } from "../stores.ts";
import { mayLackWrites } from "../../dynamo/recovery/trust.ts";
import { savedTrust } from "../trust_record.ts";
import { asRefusal, DirectoryError, findStores, type Tools, withJournal, withStore } from "./directory.ts";

export interface DirectorySummary {
  /** A summary of the node's journal. Null if the journal is missing or cannot be read. */
  readonly node: ReturnType<typeof summarizeJournal> | null;
  readonly stores: readonly EngineStats[];
}

/** Summarizes a node's data directory. @throws {DirectoryError} when `path` is not a data directory, or is in use */
export async function describeDirectory(tools: Tools, path: string): Promise<DirectorySummary> {
  const stores: EngineStats[] = [];
  const unread: Damage[] = [];
  let node: DirectorySummary["node"] = null;
  await withJournal(tools, path, unread, async (journal) => {
    node = journal && summarizeJournal(journal);
    for (const engine of findStores(tools.disk, path)) {
      await withStore(
        tools,
        { path, engine, journal },
        unread,
        (store) => void stores.push(statsOfClientData(store)),
      );
    }
  });
  return { node, stores };
}

function summarizeJournal(journal: NodeJournal) {
  const { ring } = loadVote(journal);
  const { remembersVotes, ...trust } = savedTrust(journal);
  return {
    node: journal.identity,
    starts: journal.startNumber - 1, // opening the journal above counted as one more start
    cluster: ring.cluster,
    epoch: ring.epoch,
    members: ring.members.length,
    /** Whether the node's data is complete. If not, the node fetches the missing data when it runs. */
    whole: !mayLackWrites(trust),
    /**
     * Whether the node remembers its votes on membership changes. False if its journal was damaged or is an older copy.
     * Even if this is true, a node whose directory was `moved` does not vote until all members have accepted it.
     */
    votes: remembersVotes,
    /** Whether the directory was moved or restored, and may not be the newest copy. */
    moved: journal.isCopy,
  };
}

export interface Verification {
  readonly whole: boolean;
  readonly damage: readonly Damage[];
  readonly stores: readonly EngineStats[];
  /** For an intact backup: the instant that it shares with other members' backups, or null. */
  readonly instant?: BackupInstant | null;
  /** Present if the node had lost data that the operator had not accepted. */
  readonly risks?: readonly string[];
}

/** Finds damage, and changes nothing. @throws {DirectoryError} when `path` is not a data directory, or is in use */
export async function verifyDirectory(
  tools: Tools,
  path: string,
  onProgress: OnProgress,
): Promise<Verification> {
  const engines = findStores(tools.disk, path);
  const damage = missingFrom(tools.disk, path);
  const stores: EngineStats[] = [];
  await withJournal(tools, path, damage, async (journal) => {
    damage.push(...journal?.damageAtOpen ?? []);
    if (journal !== null && engines.length === 0 && hadStoreOnDisk(journal)) {
      damage.push({ kind: "corrupt", path, offset: 0, detail: "the folder of the store is missing" });
    }
    for (const [index, engine] of engines.entries()) {
      await withStore(tools, { path, engine, journal }, damage, async (store) => {
        damage.push(...store.damageAtOpen);
        if (journal !== null && !hadStoreOnDisk(journal) && store.partitions().length > 0) {
          const detail = "the journal does not say that the store belongs to this node";
          damage.push({ kind: "corrupt", path: journalDirectory(path), offset: 0, detail });
        }
        damage.push(...await store.verify((fraction) => onProgress((index + fraction) / engines.length)));
        stores.push(statsOfClientData(store));
      });
    }
  });
  const whole = damage.length === 0;
  const manifest = whole && isBackup(tools.disk, path) ? readManifest(tools.disk, path) : null;
  const hasLostData = manifest?.risks.includes(LOSS_RISK) || hasLoss(tools.disk, path);
  const instant = manifest?.instant?.members.includes(manifest.node) ? manifest.instant : null;
  return { whole, damage, stores, ...manifest && { instant }, ...hasLostData && { risks: [LOSS_RISK] } };
}

const REPAIR_ADVICE =
  "Start the node, which discards the damaged data and repairs what it can, then compact again";

/** The result of an offline compaction. Nothing is compacted if `damage` is found, because that would hide it. */
export interface Compactions {
  readonly stores: readonly { readonly before: EngineStats; readonly after: EngineStats }[];
  readonly damage: readonly Damage[];
}

/**
 * Free the space of replaced and deleted data.
 *
 * @throws {DirectoryError} when `path` is not a data directory, is in use, or is a backup
 * @throws {EngineError} `corrupt` if the compaction encounters damage, which includes a bad sector
 */
export async function compactDirectory(
  tools: Tools,
  path: string,
  onProgress: OnProgress,
): Promise<Compactions> {
  const problem = backupProblem(tools.disk, path);
  if (problem !== null) throw new DirectoryError(problem);
  const engines = findStores(tools.disk, path);
  const stores: Compactions["stores"][number][] = [];
  const damage: Damage[] = [];
  // Compaction needs some space before it frees any. On a full disk it uses the space that the node has reserved.
  const reserve = new Reserve(tools, path, 0);
  const disk = reserveDisk(tools.disk, reserve);
  await withJournal(tools, path, [], async (journal) => {
    for (const engine of engines) {
      await withStore(tools, { path, engine, journal }, damage, async (store) => {
        const found = [...store.damageAtOpen, ...store.stats().damagedFiles > 0 ? await store.verify() : []];
        damage.push(...found.filter(({ kind }) => kind !== "rebuilt"));
      });
    }
    if (damage.length > 0) return;
    for (const [index, engine] of engines.entries()) {
      const options = {
        ...tools,
        ...fileSizes(reserve.keptBytes),
        disk,
        directory: storeDirectory(path, engine),
        root: path,
        sync: "always" as const,
        spareBytes: () => reserve.spareBytes,
      };
      const store = await openEngine(engine, options).catch((error) => {
        throw asRefusal(path, error);
      });
      try {
        const before = statsOfClientData(store);
        await store.compact((fraction) => onProgress((index + fraction) / engines.length));
        const after = statsOfClientData(store);
        // Check again: `lsm` silently skips a table that its background work has found to be damaged in the meantime.
        if (after.damagedFiles > 0) {
          const paths = new Set((await store.verify()).map(({ path }) => path));
          throw new EngineError(
            "corrupt",
            `${options.directory} has damaged files: ${[...paths].join(", ")}`,
          );
        }
        stores.push({ before, after });
      } catch (error) {
        throw isDamage(error) ? new EngineError("corrupt", `${error.message}. ${REPAIR_ADVICE}`) : error;
      } finally {
        await store.close();
      }
    }
  });
  return { stores, damage };
}
