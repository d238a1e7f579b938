/**
 * Moves the data directory of a stopped node that survived the loss of a majority into a new cluster;
 * `actors/dynamo/recovery/survivors.ts` computes the plan. The directory stays in place, so the node starts with its
 * usual settings, and keeps its users.
 *
 * A single record in the node's journal makes the switch. All earlier steps leave the directory valid for the old
 * cluster, and do not change the plan. After a crash or a full disk, the directory therefore belongs to one of the two
 * clusters, and the command can be repeated. The old state is kept in a subdirectory, where immutable files are hard
 * links and need no extra space.
 */

import type { Damage } from "../../../storage/engine/engine.ts";
import { ENGINES, storeDirectory } from "../../../storage/engine/engines.ts";
import { makeDurableDirectory } from "../../../storage/engine/files.ts";
import { Reserve, reserveDisk } from "../../../storage/env/reserve.ts";
import { openEngine } from "../../../storage/open.ts";
import { NO_ROUNDS } from "../../dynamo/recovery/gc_rounds.ts";
import { planRecovery, type RecoveryPlan, type SurvivorReport } from "../../dynamo/recovery/survivors.ts";
import { mayDrop } from "../../dynamo/ring/ownership.ts";
import type { Ring } from "../../dynamo/ring/ring.ts";
import { sameRing } from "../../dynamo/ring/ring_codec.ts";
import {
  enterRecoveredCluster,
  HINTS,
  hintsDirectory,
  journalDirectory,
  loadRounds,
  loadVote,
  openJournal,
} from "../data_directory.ts";
import { removeTree } from "../directories.ts";
import { backupProblem } from "../path_guard.ts";
import { loadAddress } from "../saved_addresses.ts";
import { loadCleanStop } from "../clean_stop.ts";
import { isOwnStore, STORE } from "../store_ids.ts";
import { fileSizes } from "../stores.ts";
import { savedTrust, trustRecord } from "../trust_record.ts";
import { asRefusal, DirectoryError, findStores, type Tools, withJournal, withStore } from "./directory.ts";
import { readReports, writeReport } from "./survivor_reports.ts";

/** Returns the subdirectory of `path` that preserves the node's state from before it entered the cluster of `ring`. */
export function keptDirectory(path: string, ring: Ring): string {
  return `${path}/before-recovery-${ring.clusterId.slice(0, 8)}`;
}

/** Reads a survivor's state, and changes nothing. @throws {DirectoryError} if `path` is in use or unreadable */
export async function examineSurvivor(tools: Tools, path: string): Promise<SurvivorReport> {
  const problem = backupProblem(tools.disk, path);
  if (problem !== null) throw new DirectoryError(problem);
  const engines = findStores(tools.disk, path);
  const damage: Damage[] = [];
  let report: SurvivorReport | undefined;
  await withJournal(tools, path, damage, async (journal) => {
    if (journal === null) return;
    const { ring } = loadVote(journal);
    const stored = new Set<number>();
    let isIntact = false;
    for (const engine of engines) {
      await withStore(tools, { path, engine, journal }, damage, (store) => {
        for (const partition of store.partitions()) stored.add(partition);
        const { missing, lost } = savedTrust(journal);
        isIntact ||= isOwnStore(journal, store) && missing !== "any" &&
          lost.length + store.stats().damagedFiles === 0;
      });
    }
    const rounds = loadRounds(journal, ring) ?? NO_ROUNDS;
    const addresses = ring.members.flatMap(({ id }) => loadAddress(journal, id) ?? []);
    report = { node: journal.identity, ring, rounds, addresses, isIntact, stored: [...stored] };
  });
  if (report !== undefined && damage.length === 0) return report;
  throw new DirectoryError(`${path} cannot be read: ${damage.map(({ detail }) => detail).join("; ")}`);
}

/**
 * Computes the recovery plan from this node's report (`own`) and those in the directory `reports`. If other survivors
 * are involved, also writes `own` to that directory. Returns null if `path` has already been recovered.
 *
 * @throws {DirectoryError} with instructions, if a report is missing, is stale or does not belong to this recovery
 */
export async function agreeOnPlan(
  { disk }: Tools,
  own: SurvivorReport,
  { path, reports, lost }: {
    readonly path: string;
    readonly reports: string;
    readonly lost: readonly string[];
  },
): Promise<RecoveryPlan | null> {
  const isFormer = (name: string) => {
    const plan = planRecovery([own], [name]);
    return !plan.ok && plan.code === "not-a-member";
  };
  if (disk.exists(keptDirectory(path, own.ring)) && lost.every(isFormer)) return null;
  const saved = readReports(disk, reports);
  const others = saved.filter(({ node }) => node !== own.node);
  const hasReported = others.length < saved.length;
  const plan = planRecovery([own, ...others], lost);
  const anew = `remove ${reports} on all survivors, and start over`;
  if (!plan.ok && plan.code === "mismatch") {
    throw new DirectoryError(`${plan.message}: check PATH and --lost, or ${anew}`);
  }
  if (!hasReported && (!plan.ok || others.length > 0)) await writeReport(disk, reports, own);
  if (!plan.ok) {
    throw new DirectoryError(
      `${plan.message}; this node's report is in ${reports}. Stop each other survivor, and run this command there. ` +
        `Copy the reports until each survivor has all of them in ${reports}. Then run the command again on each`,
    );
  }
  // The other survivors use this node's saved report, so check that it still leads to the same plan.
  const theirs = hasReported ? planRecovery(saved, lost) : plan;
  if (theirs.ok && theirs.ring.clusterId === plan.ring.clusterId) return plan;
  throw new DirectoryError(
    `${path} has changed since its report: ${anew}. If a survivor is recovered already, first replace the ` +
      "directories in its PATH by those in its PATH/before-recovery-*. That discards its newer writes",
  );
}

/** Applies the plan to the directory that `own` describes. @throws {DirectoryError} if it is in use, or has changed */
export async function applyPlan(
  tools: Tools,
  path: string,
  own: SurvivorReport,
  plan: RecoveryPlan,
): Promise<void> {
  // On a full disk, use the space that the node has reserved.
  const reserve = new Reserve(tools, path, 0);
  const disk = reserveDisk(tools.disk, reserve);
  await using journal = await openJournal({ path }, { ...tools, disk }).catch((error) => {
    throw asRefusal(path, error);
  });
  if (!sameRing(loadVote(journal).ring, own.ring)) {
    throw new DirectoryError(`${path} has changed since the plan was made: run the command again`);
  }
  // Opening a store below truncates any torn tail of its log. Record first that the last writes may be missing, in case
  // the node is ever started in the old cluster again.
  const trust = savedTrust(journal);
  if (trust.missing === "nothing") await journal.setAll(trustRecord({ ...trust, missing: "last" }));
  const kept = keptDirectory(path, plan.ring);
  await removeTree(disk, kept);
  await makeDurableDirectory(disk, hintsDirectory(kept));
  for (const [from, to] of [[hintsDirectory(path), hintsDirectory(kept)], [path, kept]] as const) {
    for (const engine of ENGINES.filter((engine) => disk.exists(storeDirectory(from, engine)))) {
      const directory = storeDirectory(from, engine);
      const store = await openEngine(engine, {
        ...tools,
        ...fileSizes(reserve.keptBytes),
        ...loadCleanStop(journal, { idKey: from === path ? STORE : HINTS, engine }),
        disk,
        directory,
        root: path,
        sync: "always",
      });
      try {
        await store.copyTo(storeDirectory(to, engine));
        const leftovers = from === path
          ? store.partitions().filter((partition) => mayDrop(own.ring, partition, own.node))
          : [];
        await Promise.all(leftovers.map((partition) => store.dropPartition(partition)));
      } finally {
        await store.close();
      }
    }
  }
  await journal.copyTo(journalDirectory(kept));
  await disk.syncDirectory(kept);
  await enterRecoveredCluster(journal, plan.ring, plan.rounds);
}
