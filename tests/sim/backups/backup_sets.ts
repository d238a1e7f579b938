/**
 * Takes backup sets during a history, and restores one of them afterwards in a simulation of its own.
 *
 * The planned calls are too sparse to meet a freeze, which lasts milliseconds. So tellers transfer money between keys
 * of their own while a set is taken. The restored accounts must add up, and have every transfer that was acknowledged
 * before the set began.
 */

import { type BackupManifest, readManifest } from "../../../actors/node/backup_manifest.ts";
import { DirectoryError } from "../../../actors/node/offline/directory.ts";
import { downloadBackup } from "../../../actors/node/offline/download.ts";
import { describeSet, restore } from "../../../actors/node/offline/restore.ts";
import type { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { nodeName } from "../../../net/test_cluster/instruments/indexes.ts";
import { SIMULATED_PATH } from "../../../net/test_cluster/machine.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import type { Violation } from "../checkers/checkers.ts";
import { PARTITIONS, type Plan } from "../plans/plan.ts";
import { type BankTotals, readTotals, Tellers } from "./tellers.ts";

const TELLERS = 3;
/** A set that a fault has spoiled is tried again after a pause, as an operator would. */
const [ATTEMPTS, RETRY_MS] = [3, 2_000];
const POLL_MS = 20;
/** The tellers pause for this share of the time since the members met, so that a slow set costs few transfers. */
const PAUSE_SHARE = 0.1;
const WAITING_PAUSE_MS = 500;
/** The time that restored nodes get to find and confirm each other. */
const START_MS = 3_000;
const BACKUP = "backup";

interface MemberBackup {
  readonly index: number;
  readonly manifest: BackupManifest;
  readonly files: DiskSnapshot;
}

interface TakenSet {
  readonly atMs: number;
  readonly backups: readonly MemberBackup[];
  /** The transfers that were acknowledged before the set began. */
  readonly acknowledged: number;
}

export class BackupSets {
  readonly counts = { "backup sets": 0, "restored sets": 0 };
  /** The last set that is of one instant. */
  #latest: TakenSet | null = null;
  #acknowledged = 0;
  #downloads = 0;
  /** When a member last said that it waits for others. */
  #waitingAtMs = 0;

  constructor(readonly plan: Plan) {}

  /** Takes the planned sets. `members` returns the indexes of the running members. */
  async take(cluster: Cluster, connect: () => Promise<Client>, members: () => number[]): Promise<void> {
    const world = cluster.simulation!;
    const startMs = world.now();
    for (const atMs of this.plan.backupsAtMs ?? []) {
      await cluster.sleep(startMs + atMs - world.now());
      for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
        await using client = await connect();
        const set = await this.#takeSet(cluster, client, members());
        if (isRestorable(set.backups)) {
          this.counts["backup sets"]++;
          this.#latest = set;
          break;
        }
        await cluster.sleep(RETRY_MS);
      }
    }
  }

  async #takeSet(cluster: Cluster, client: Client, members: readonly number[]): Promise<TakenSet> {
    const world = cluster.simulation!;
    const beganMs = world.now();
    const pause = (ms: number) => {
      const sinceMs = world.now() - Math.max(beganMs, this.#waitingAtMs);
      const isWaiting = this.#waitingAtMs > beganMs + WAITING_PAUSE_MS && sinceMs < 2 * POLL_MS;
      return cluster.sleep(isWaiting ? WAITING_PAUSE_MS : ms + PAUSE_SHARE * sinceMs);
    };
    const tellers = new Tellers(Array(TELLERS).fill(client), { now: () => world.now(), sleep: pause }, 1);
    await cluster.sleep(POLL_MS);
    const acknowledged = this.#acknowledged + tellers.acknowledged;
    const made = await Promise.all(members.map((index) => this.#download(cluster, index)));
    await tellers.stop();
    this.#acknowledged += tellers.acknowledged;
    const backups = made.filter((backup) => backup !== null);
    return { atMs: beganMs, backups, acknowledged };
  }

  /** Backs up one member as `backup --all` does. Returns null if a fault prevents that. */
  async #download(cluster: Cluster, index: number): Promise<MemberBackup | null> {
    const world = cluster.simulation!;
    const machine = `archive${++this.#downloads}`;
    const { disk } = world.environment(machine);
    try {
      await using client = await cluster.connect({ to: [index] });
      const begun = await client.admin("backup", { directory: null });
      if (!begun.ok) return null;
      const { number } = begun;
      while (true) {
        const progress = await client.admin("backupProgress", { number });
        if (!progress.ok || progress.outcome?.ok === false) return null;
        if (progress.outcome !== null) break;
        if (progress.waitingFor) this.#waitingAtMs = world.now();
        await cluster.sleep(POLL_MS);
      }
      await downloadBackup(disk, BACKUP, async (path, offset) => {
        const chunk = await client.admin("readBackup", { number, path, offset });
        if (!chunk.ok) throw new DirectoryError(chunk.message);
        return chunk.bytes;
      });
      await client.admin("endBackup", { number });
      const manifest = readManifest(disk, BACKUP);
      describeSet([manifest]); // throws if a faulty disk has damaged the manifest's ring
      return { index, manifest, files: world.disk(machine).snapshot() };
    } catch (error) {
      if (error instanceof DenamoError || error instanceof DirectoryError) return null;
      throw error;
    }
  }

  /** Restores the last set of one instant, and checks its totals. Call this when the history's cluster has stopped. */
  async check(): Promise<Violation[]> {
    if (this.#latest === null) return [];
    const { atMs, backups, acknowledged } = this.#latest;
    const { risks } = describeSet(backups.map(({ manifest }) => manifest));
    const say = (checker: string, what: string) => [
      { checker, detail: `the set of ${atMs.toFixed(1)}: ${what}; its risks: ${risks.join("; ") || "none"}` },
    ];
    const totals = await restoreAndRead(this.plan, backups);
    if (typeof totals === "string") {
      // Without all its copies, a damaged or incomplete partition waits for the operator.
      const mayLackCopies = risks.length > 0 || totals === DAMAGED;
      return mayLackCopies ? [] : say("a restored set cannot be read", totals);
    }
    this.counts["restored sets"]++;
    if (totals.balance !== 0) {
      return say("a restored set has a part of a transfer", `balance ${totals.balance}`);
    }
    if (totals.transfers >= acknowledged) return [];
    return say("a restored set lacks a transfer", `${totals.transfers} of ${acknowledged}`);
  }
}

/** Whether the backups that were delivered are of one instant, and have a majority of every partition. */
function isRestorable(backups: readonly MemberBackup[]): boolean {
  const delivered = backups.map(({ manifest }) => manifest.node);
  const manifests = backups.map(({ manifest, manifest: { instant } }) => ({
    ...manifest,
    instant: { ...instant!, members: instant!.members.filter((id) => delivered.includes(id)) },
  }));
  return describeSet(manifests).instant !== null;
}

const DAMAGED = "a backup is damaged";

/** Returns the totals of the restored cluster, or why they cannot be read. */
async function restoreAndRead(plan: Plan, backups: readonly MemberBackup[]): Promise<BankTotals | string> {
  const { rings, skipped } = describeSet(backups.map(({ manifest }) => manifest));
  const node = {
    partitions: plan.partitions ?? PARTITIONS,
    storage: { engine: plan.engine },
    quorum: plan.quorum,
  };
  await using cluster = await Cluster.inProcess({ seed: plan.seed, nodes: 1, machines: plan.nodes, node });
  const world = cluster.simulation!;
  return await cluster.run(async () => {
    await cluster.kill(0);
    const restored: number[] = [];
    for (const { index, manifest, files } of backups) {
      world.disk(nodeName(index)).restore(files);
      const options = { backup: BACKUP, path: SIMULATED_PATH, wholeCluster: true, rings, skipped };
      const { isRestored, isSkipped, ring } = await restore(
        world.environment(nodeName(index)),
        options,
        () => {},
      );
      if (!isRestored && !isSkipped) return DAMAGED;
      if (ring?.members.some(({ id }) => id === manifest.node)) restored.push(index);
    }
    const seeds = restored.map((index) => cluster.addressOf(index));
    for (const index of restored) await cluster.start(index, { seeds });
    await cluster.sleep(START_MS);
    try {
      await using client = await cluster.connect();
      return await readTotals(client);
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
      return error.message;
    }
  });
}
