/** Connects a node's backups with its store, its journal and the other members. */

import { ifExpected } from "../../storage/util/expected.ts";
import { BackupMeeting } from "../admin/backup_meeting.ts";
import { Backups } from "../admin/backups.ts";
import { ownFlags } from "../admin/server_command.ts";
import { backupFiles, type BackupSource } from "./backup.ts";
import type { BackupPeers } from "./backup_risks.ts";
import type { NodeServices } from "./wiring.ts";

/** `version` is the release that the manifests name. */
export function createBackups(services: NodeServices, version: string): Backups {
  const { env: environment, state, system } = services;
  const peers = createBackupPeers(services);
  const meeting = new BackupMeeting({
    node: state.nodeInfo.nodeId,
    environment,
    members: peers.members,
    isDown: (node) => services.peers.isDown(node),
    operatorOf: (node) => system.ref({ node, actor: "operator" }),
  });
  const files = backupFiles(createBackupSource(services, version), peers, meeting);
  return new Backups(files, meeting, environment);
}

function createBackupPeers({ state, system }: NodeServices): BackupPeers {
  const options = { timeoutMs: 5_000 };
  return {
    clusterId: () => state.ring.clusterId,
    members: () => state.register.addresses.located(state.ring.members),
    olderMembers: state.olderMembers,
    countHints: (node) =>
      system.ref({ node, actor: "hint_store" }).ask("countHints", {}, options)
        .then(({ count }) => count, ifExpected(null)),
  };
}

function createBackupSource(services: NodeServices, version: string): BackupSource {
  const { settings, env, journal, state, system } = services;
  return {
    settings,
    environment: env,
    journal,
    async copyStore(directory, onProgress, freeze) {
      const store = system.ref("replica_store");
      const { copied } = await store.ask(
        "copyStore",
        { directory, onProgress, freeze },
        { timeoutMs: 5_000 },
      );
      return await copied;
    },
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
