/** Connects a node's backups with its store, its journal and the other members. */

import { ifExpected } from "../../storage/util/expected.ts";
import { Backups } from "../admin/backups.ts";
import { ownFlags } from "../admin/server_command.ts";
import { backupFiles, type BackupSource } from "./backup.ts";
import { awaitTransactions, type BackupPeers } from "./backup_risks.ts";
import { loadVote } from "./data_directory.ts";
import type { NodeServices } from "./wiring.ts";

/** `version` is the release that the manifests name. */
export function createBackups(services: NodeServices, version: string): Backups {
  const files = backupFiles(createBackupSource(services, version), createBackupPeers(services));
  return new Backups(files, services.env);
}

function createBackupPeers({ journal, state, system }: NodeServices): BackupPeers {
  const options = { timeoutMs: 5_000 };
  return {
    clusterId: () => state.ring.clusterId,
    members: () => state.register.addresses.located(loadVote(journal).ring.members),
    countHints: (node) =>
      system.ref({ node, actor: "hint_store" }).ask("countHints", {}, options)
        .then(({ count }) => count, ifExpected(null)),
    lastBackup: (node) =>
      system.ref({ node, actor: "operator" }).ask("lastBackup", {}, options).catch(ifExpected(null)),
    awaitFinishes: (node, waitMs) =>
      system.ref({ node, actor: "coordinator" }).ask(
        "awaitFinishes",
        { waitMs },
        { timeoutMs: waitMs + options.timeoutMs },
      )
        .catch(ifExpected(null)),
  };
}

function createBackupSource(services: NodeServices, version: string): BackupSource {
  const { settings, env, journal, state, system } = services;
  return {
    settings,
    environment: env,
    journal,
    async copyStore(directory, onProgress) {
      const store = system.ref("replica_store");
      const { copied } = await store.ask("copyStore", { directory, onProgress }, { timeoutMs: 5_000 });
      return await copied;
    },
    awaitTransactions: () => awaitTransactions(createBackupPeers(services)),
    describe: () => {
      const { nodeId: node, address, cluster } = state.nodeInfo;
      const own = Object.entries(ownFlags({ address, flags: settings.flags }));
      return {
        denamo: version,
        node,
        address,
        cluster,
        flags: own.map(([name, value]) => ({ name, value })),
      };
    },
  };
}
