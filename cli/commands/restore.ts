import { printableData } from "../../storage/util/printable.ts";
import type { BackupSet, Restoration } from "../../actors/node/offline/restore.ts";
import { describeMachine, replaceAt, restoreVotes, split } from "../../actors/admin/advice.ts";
import { serverCommand, trialFlags } from "../../actors/admin/server_command.ts";
import { command, CommandError, EXIT, JSON_FLAG, show } from "../common/command.ts";
import { SETTINGS } from "../../actors/node/settings_table.ts";
import { booleanFlag } from "../common/flags.ts";
import { typed } from "../common/local_node.ts";
import { counted, type Paint } from "../common/paint.ts";
import { MISMATCH, onFiles, showDamage, showInstant } from "./storage.ts";

type Restored = Restoration & { readonly path: string };

/** The empty backup set, used when a single member is restored and there are no other backups to compare with. */
const NO_SET: BackupSet = { rings: [], risks: [], nodes: [], instant: null, skipped: [] };

const MEMBER_RISK =
  "keys deleted since this backup can return if another member is also restored, damaged or lost; instead of " +
  "starting this node, use denamo replace if a majority of the members survives, or else denamo recover";

const CONNECT_ANEW =
  "this is a new cluster: applications fail with wrong-cluster until they create a new client, so restart them";

export const restore = command({
  name: "restore",
  summary: "Restore the data directory of a node, or of every member, from a backup",
  details:
    "Verifies the backup and copies it to PATH, which must be empty, or must not exist. Without a PATH it copies to\n" +
    "the node's old data directory. Start the node with this directory. It fetches newer writes from the other\n" +
    "members before its reads count toward a quorum. It does not vote on membership changes, because it may have\n" +
    "forgotten a vote. Root must give a PATH, and cannot use paths that another user owns or can write to.\n" +
    "Use --all if all members are lost. Copy each member's directory from backup --all into BACKUP on the member's\n" +
    "machine, run the command there, and start the nodes. They form a new cluster, which rejects nodes of the old\n" +
    "one. With a PATH, each member in BACKUP gets its own directory inside PATH.\n" +
    "With --all, the command reports what the backups may lose or resurrect, and restores them anyway. To let it\n" +
    "compare backups on different machines, copy each member's backup.json to BACKUP/NAME.json on every machine.\n" +
    "It skips a backup from outside the set's instant, and exits 8, unless a partition would then lack a majority.\n" +
    "After --all, clients of the old cluster fail with wrong-cluster: applications must create new clients.\n" +
    "Without --all, the node keeps its cluster id, so its clients get no such error.\n" +
    "The nodes may have new addresses. If all of them do, start each with some of the new ones as --seeds.\n" +
    "If data files are damaged, restores the rest, lists the damage, says whether writes may be lost or deleted\n" +
    "keys may return, and exits 8. Exits 1 if the node's journal or the store's manifest cannot be read, and 2 if\n" +
    "there is no backup, or its backup.json cannot be read.",
  examples: [
    "restore --all /backups/monday",
    "restore --all --trial /backups/monday /tmp/trial",
    "restore /backups/n1 ./denamo-data/3001",
  ],
  words: ["BACKUP", "[PATH]"],
  flags: {
    all: booleanFlag("Restore every member, as a new cluster; all old nodes must be down"),
    trial: booleanFlag("With --all and a PATH: test the backup in a cluster that is isolated from real ones"),
    ...JSON_FLAG,
  },
  async run(flags, context, [source, target]) {
    if (flags.trial && (!flags.all || target === undefined)) {
      throw new CommandError("--trial needs --all and a PATH", EXIT.usage);
    }
    const guard = await context.rootGuard?.();
    guard?.check(source!);
    if (guard && target === undefined) {
      throw new CommandError(
        "refusing to restore as root to the path in backup.json, because a node could have forged it\n" +
          `add a PATH, or run as the node's user: ${guard.commandAs("denamo")}`,
        EXIT.usage,
      );
    }
    const offline = await import("../../actors/node/offline/restore.ts");
    const all: Restored[] = [];
    const set = await onFiles(
      "verifying and copying",
      context,
      source!,
      async (environment, backup, onProgress) => {
        const plans = offline.planRestore(environment, { backup, target, wholeCluster: flags.all });
        const set = flags.all ? offline.readSet(environment, backup, plans) : NO_SET;
        for (const { path } of plans) guard?.claim(path);
        for (const plan of plans) {
          const onPart = (fraction: number) => onProgress((all.length + fraction) / plans.length);
          all.push({
            path: plan.path,
            ...await offline.restore(
              environment,
              { ...plan, isTrial: flags.trial, rings: set.rings, skipped: set.skipped },
              onPart,
            ),
          });
        }
        return set;
      },
    );
    const restored = all.filter(({ ring }) => ring !== null).map(({ manifest }) => manifest.node);
    const [notHere, notCompared] = [othersOf(all, restored), othersOf(all, set.nodes)];
    const isOneCluster = new Set(all.flatMap(({ ring }) => ring?.clusterId ?? [])).size <= 1;
    const isDone = isOneCluster && all.every(({ isRestored, isSkipped }) => isRestored || isSkipped);
    const members = all.map((restored) => {
      const { manifest: { files: _, flags: _flags, ring: _ring, ...manifest }, damage, effect, path } =
        restored;
      return {
        restored: restored.isRestored,
        skipped: restored.isSkipped,
        path,
        damage,
        effect,
        ...manifest,
        start: startCommand(restored, flags.trial),
      };
    });
    const isRestored = isDone && restored.length > 0;
    const notice = flags.all && isRestored && !flags.trial ? CONNECT_ANEW : undefined;
    const isMemberAtRisk = !flags.all && isDone && !offline.wasOnlyMember(all[0]!.manifest);
    const result = flags.all
      ? {
        restored: isRestored,
        isOneCluster,
        instant: set.instant,
        members,
        notHere,
        notCompared,
        risks: set.risks,
        notice,
      }
      : { ...members[0], risks: isMemberAtRisk ? [MEMBER_RISK] : [] };
    const shown = printableData({ all, notHere, notCompared, risks: set.risks });
    const inWords = (_: unknown, paint: Paint) =>
      shown.all.map((restoration) => showRestoration(restoration, flags.trial, paint)).join("") +
      (flags.trial ? showRestOfTrial : showRest)(shown.all, shown.notHere, isOneCluster, paint) +
      (flags.all ? showInstant(set.instant, paint) : "") +
      showRisks(shown.risks, shown.notCompared, paint) +
      (isMemberAtRisk ? `${paint.yellow("● at risk:")} ${MEMBER_RISK}\n` : "") +
      (notice === undefined ? "" : `${notice}\n`);
    show(flags, context, result, inWords);
    if (!isDone) return EXIT.failed;
    return all.some(({ damage, isSkipped }) => damage.length > 0 || isSkipped) ? EXIT.partial : EXIT.done;
  },
});

/** The addresses of the members of the new cluster, except those with these ids. */
function othersOf(all: readonly Restored[], ids: readonly string[]): string[] {
  const members = all.flatMap(({ ring }) => ring?.members ?? []).filter(({ id }) => !ids.includes(id));
  return [...new Set(members.map(({ address }) => address))];
}

function showRisks(risks: readonly string[], notCompared: readonly string[], paint: Paint): string {
  return [
    ...notCompared.length === 0 ? [] : [
      `not compared with the backups of ${
        notCompared.join(", ")
      }: unless backup --all has checked the set, ` +
      "see restore --help",
    ],
    ...risks.map((risk) => `${paint.yellow("● at risk:")} ${risk}`),
    ...risks.length === 0
      ? []
      : ["start the nodes if you accept these risks; otherwise restore another set of backups"],
    "",
  ].join("\n");
}

/** Returns the command that starts a restored node; null if it was not restored, or it has left the cluster. */
function startCommand({ manifest, isRestored, path, ring }: Restored, isTrial: boolean): string | null {
  const { node, address, cluster, engine, flags } = manifest;
  if (!isRestored || ring?.removed.includes(node)) return null;
  const before = {
    port: split(address).port,
    ...cluster !== SETTINGS.cluster.byDefault && { cluster },
    "storage-engine": engine,
    ...Object.fromEntries(
      flags.filter(({ name }) => name !== "config-path").map(({ name, value }) => [name, value]),
    ),
    "storage-path": path,
  };
  const production = ring?.members.map((member) => member.address) ?? [address];
  return serverCommand(isTrial ? trialFlags(before, production) : before);
}

/** Returns advice on how to start a restored node. A node that had a configuration file probably runs as a service. */
function adviseStart(restored: Restored, isTrial: boolean): string {
  const { manifest: { address, flags }, path } = restored;
  const command = startCommand(restored, isTrial);
  if (command === null) {
    return "do not start this node: it left the cluster before the last backup of this set";
  }
  const start = `start it ${isTrial ? "for the trial" : "as before"}${describeMachine(address)}`;
  const file = flags.find(({ name }) => name === "config-path");
  if (file === undefined) return `${start}: ${typed(command)}`;
  if (isTrial) {
    return `${start}, as the node's user and with SIGUSR1 blocked (env --block-signal=USR1): ${
      typed(command)
    }`;
  }
  return `${start}, for example as a service, with ${file.value}; its data directory must be ${path}`;
}

function showRestoration(restored: Restored, isTrial: boolean, paint: Paint): string {
  const { manifest: { node, cluster, keys, takenAt }, damage, effect, path } = restored;
  if (restored.isSkipped) {
    return `${paint.yellow("● skipped")} node ${node}; nothing was written to ${path}\n`;
  }
  if (!restored.isRestored) {
    return `${showDamage(damage, paint)}the backup is damaged; nothing was written to ${path}\n`;
  }
  const what = counted(keys, "key");
  return showDamage(damage, paint) + [
    `${paint.green("● restored")} ${path}: node ${node} of ${cluster}, ${what}, as of ${takenAt}`,
    ...effect === undefined ? [] : [`${paint.yellow("● the backup is damaged:")} ${effect}`],
    adviseStart(restored, isTrial),
    "",
  ].join("\n");
}

/**
 * Returns the remaining steps of a trial restore. It suggests no commands with addresses from the backup, because those
 * belong to the production cluster.
 */
function showRestOfTrial(
  all: readonly Restored[],
  notHere: readonly string[],
  isOneCluster: boolean,
  paint: Paint,
) {
  if (all.every(({ isRestored }) => !isRestored)) return "";
  return [
    "if the trial runs on other machines, put their names into --advertise and --seeds",
    ...notHere.length === 0 ? [] : [
      `${paint.yellow("●")} not restored here: ${notHere.join(", ")}`,
      "restore the backups of these members with --all --trial, too",
    ],
    ...isOneCluster ? [] : [
      `${paint.red("✗")} ${MISMATCH}`,
      "move the oldest backups out of the backup directory, and restore the others into an empty PATH",
    ],
    "",
  ].join("\n");
}

function showRest(all: readonly Restored[], notHere: readonly string[], isOneCluster: boolean, paint: Paint) {
  const first = all.find(({ isRestored }) => isRestored);
  if (first === undefined) return "";
  const known = first.manifest.address;
  return [
    "if the members have new addresses, start each node with some of them: --seeds HOST:PORT,HOST:PORT",
    ...notHere.length === 0 ? [] : [
      `${paint.yellow("●")} not restored here: ${notHere.join(", ")}`,
      "if no other machine has their backups, start the restored nodes, and empty nodes at these addresses; then run:",
      ...notHere.map((address) => typed(replaceAt(address, address, known, "").command)),
    ],
    ...isOneCluster ? [] : [
      `${paint.red("✗")} ${MISMATCH}`,
      `restore each backup without --all, start all nodes, and let them vote again: ${
        typed(restoreVotes(known).command)
      }`,
    ],
    "",
  ].join("\n");
}
