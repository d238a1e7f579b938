/**
 * Verifies the backup of a whole cluster: a directory with one backup for each member. Each of them contains the ring,
 * so the backups themselves say which members must be there.
 */

import type { OnProgress } from "../../../storage/engine/engine.ts";
import type { Disk } from "../../../storage/env/environment.ts";
import type { Ring } from "../../dynamo/ring/ring.ts";
import type { BackupInstant } from "../../messages/backup_protocol.ts";
import { MANIFEST, readManifest } from "../backup_manifest.ts";
import { journalDirectory, loadVote, newestRing } from "../data_directory.ts";
import { contentsOf } from "../directories.ts";
import { type Tools, withJournal } from "./directory.ts";
import { type Verification, verifyDirectory } from "./inspect.ts";
import { describeSet } from "./restore.ts";

export interface ClusterVerification {
  /** Whether no backup is damaged, no member is missing, and the backups form one cluster. */
  readonly whole: boolean;
  readonly backups: readonly (Verification & { readonly path: string })[];
  /** The members that have no intact backup, identified by the addresses with which they joined. */
  readonly missing: readonly string[];
  /** Whether a restore gives all members the same ring. */
  readonly isOneCluster: boolean;
  /** The instant that a restore brings back; null if the backups are not of one. */
  readonly instant: BackupInstant | null;
  /** Human-readable descriptions of what a cluster restored from these backups may lose or resurrect. */
  readonly risks: readonly string[];
}

/** The paths of the backups in the subdirectories of `directory`. Empty if it is itself a node's data or backup. */
export function backupsWithin(disk: Disk, directory: string): string[] {
  if (disk.exists(journalDirectory(directory))) return [];
  return contentsOf(disk, directory).map((name) => `${directory}/${name}`)
    .filter((path) => disk.exists(`${path}/${MANIFEST}`));
}

/** Verifies the backups at `paths`, and changes nothing. @throws {DirectoryError} if one of them cannot be read */
export async function verifyCluster(
  tools: Tools,
  paths: readonly string[],
  onProgress: OnProgress,
): Promise<ClusterVerification> {
  const backups: ClusterVerification["backups"][number][] = [];
  /** The ring of each member that has an intact backup. */
  const intact = new Map<string, Ring>();
  for (const [index, path] of paths.entries()) {
    const verification = await verifyDirectory(
      tools,
      path,
      (part) => onProgress((index + part) / paths.length),
    );
    backups.push({ path, ...verification });
    if (!verification.whole) continue;
    await withJournal(tools, path, [], (journal) => {
      intact.set(journal!.identity, loadVote(journal!).ring);
      return Promise.resolve();
    });
  }
  const set = describeSet(
    backups.filter(({ whole }) => whole).map(({ path }) => readManifest(tools.disk, path)),
  );
  const rings = [...intact].filter(([node]) => !set.skipped.includes(node))
    .map(([, own]) => newestRing(own, set.rings));
  const absent = rings.flatMap(({ members }) => members).filter(({ id }) => !intact.has(id));
  const missing = [...new Set(absent.map(({ address }) => address))];
  const isOneCluster = new Set(rings.map(({ clusterId, epoch }) => `${clusterId} ${epoch}`)).size <= 1;
  const whole = isOneCluster && missing.length === 0 && backups.every(({ whole }) => whole);
  return { whole, backups, missing, isOneCluster, instant: set.instant, risks: set.risks };
}
