import type { Restoration } from "../../actors/node/offline/restore.ts";
import { describeMachine, replaceAt, restoreVotes, split } from "../../actors/admin/advice.ts";
import { serverCommand, trialFlags } from "../../actors/admin/server_command.ts";
import { command, CommandError, EXIT, JSON_FLAG, show } from "../common/command.ts";
import { SETTINGS } from "../../actors/node/settings_table.ts";
import { toggled } from "../common/flags.ts";
import { typed } from "../common/local_node.ts";
import { counted, type Paint } from "../common/paint.ts";
import { MISMATCH, onFiles, showDamage } from "./storage.ts";

type Restored = Restoration & { readonly path: string };

const CONNECT_ANEW =
  "this is a new cluster: applications fail with wrong-cluster until they connect anew, so restart them";

export const restore = command({
  name: "restore",
  summary: "Make a node's data directory from a backup, or those of a whole cluster",
  details:
    "Verifies the backup and copies it to PATH, which must be empty, or must not exist. Without a PATH it copies to\n" +
    "the node's old data directory. Start the node with this directory. It fetches newer writes from the other\n" +
    "members before its reads count. It does not vote on membership changes, because it may have forgotten a vote.\n" +
    "Use --all if all members are lost. Copy each member's directory from backup --all into BACKUP on the member's\n" +
    "machine, run the command there, and start the nodes. They form a new cluster, which refuses nodes of the old\n" +
    "one. With a PATH, each member in BACKUP gets its own directory within PATH.\n" +
    "Clients of the old cluster fail with wrong-cluster: applications must connect anew.\n" +
    "The nodes may have new addresses. If all of them do, start each with some of the new ones as --seeds.\n" +
    "Exits 1 if a backup is damaged, and 2 if there is none.",
  examples: [
    "restore --all /backups/monday",
    "restore --all --trial /backups/monday /tmp/trial",
    "restore /backups/n1 ./denamo-data/3001",
  ],
  words: ["BACKUP", "[PATH]"],
  flags: {
    all: toggled("Restore every member, as a new cluster; all old nodes must be down"),
    trial: toggled("With --all and a PATH: try the backup in a cluster that no real one accepts"),
    ...JSON_FLAG,
  },
  async run(flags, context, [source, target]) {
    if (flags.trial && (!flags.all || target === undefined)) {
      throw new CommandError("--trial needs --all and a PATH", EXIT.usage);
    }
    const offline = await import("../../actors/node/offline/restore.ts");
    const all: Restored[] = [];
    await onFiles("verifying and copying", context, source!, async (environment, backup, onProgress) => {
      const plans = offline.planRestore(environment, { backup, target, wholeCluster: flags.all });
      for (const plan of plans) {
        const onPart = (fraction: number) => onProgress((all.length + fraction) / plans.length);
        all.push({
          path: plan.path,
          ...await offline.restore(environment, { ...plan, isTrial: flags.trial }, onPart),
        });
      }
    });
    const notHere = flags.all ? othersOf(all) : [];
    const isOneCluster = new Set(all.flatMap(({ ring }) => ring?.clusterId ?? [])).size <= 1;
    const isDone = isOneCluster && all.every(({ damage }) => damage.length === 0);
    const members = all.map(({ manifest: { files: _, flags: _flags, ...manifest }, damage, path }) => (
      { restored: damage.length === 0, path, damage, ...manifest }
    ));
    const notice = flags.all && isDone && !flags.trial ? CONNECT_ANEW : undefined;
    const result = flags.all ? { restored: isDone, isOneCluster, members, notHere, notice } : members[0];
    const inWords = (_: unknown, paint: Paint) =>
      all.map((one) => showRestoration(one, flags.trial, paint)).join("") +
      (flags.trial ? showRestOfTrial : showRest)(all, notHere, isOneCluster, paint) +
      (notice === undefined ? "" : `${notice}\n`);
    show(flags, context, result, inWords);
    return isDone ? EXIT.done : EXIT.failed;
  },
});

/** The addresses of the members that were not restored, because their backup is missing or damaged. */
function othersOf(all: readonly Restored[]): string[] {
  const restored = new Set(all.filter(({ ring }) => ring !== null).map(({ manifest }) => manifest.node));
  const members = all.flatMap(({ ring }) => ring?.members ?? []).filter(({ id }) => !restored.has(id));
  return [...new Set(members.map(({ address }) => address))];
}

function showRestoration({ manifest, damage, path, ring }: Restored, isTrial: boolean, paint: Paint): string {
  if (damage.length > 0) {
    return `${showDamage(damage, paint)}the backup is damaged; nothing was written to ${path}\n`;
  }
  const { node, address, cluster, engine, keys, takenAt, flags } = manifest;
  const what = counted(keys, "key");
  const before = {
    port: split(address).port,
    ...cluster !== SETTINGS.cluster.byDefault && { cluster },
    "storage-engine": engine,
    ...Object.fromEntries(flags.map(({ name, value }) => [name, value])),
    "storage-path": path,
  };
  const production = ring?.members.map((member) => member.address) ?? [address];
  const start = serverCommand(isTrial ? trialFlags(before, production) : before);
  return [
    `${paint.green("● restored")} ${path}: node ${node} of ${cluster}, ${what}, as of ${takenAt}`,
    `start it ${isTrial ? "for the trial" : "as before"}${describeMachine(address)}: ${typed(start)}`,
    "",
  ].join("\n");
}

/** The addresses in a backup belong to production, so a trial advises no command that names them. */
function showRestOfTrial(
  all: readonly Restored[],
  notHere: readonly string[],
  isOneCluster: boolean,
  paint: Paint,
) {
  if (all.every(({ damage }) => damage.length > 0)) return "";
  return [
    "if the trial runs on other machines, put their names into --advertise and --seeds",
    ...notHere.length === 0 ? [] : [
      `${paint.yellow("●")} not restored here: ${notHere.join(", ")}`,
      "restore their backups with --all --trial, too",
    ],
    ...isOneCluster ? [] : [`${paint.red("✗")} ${MISMATCH}`],
    "",
  ].join("\n");
}

function showRest(all: readonly Restored[], notHere: readonly string[], isOneCluster: boolean, paint: Paint) {
  const first = all.find(({ damage }) => damage.length === 0);
  if (first === undefined) return "";
  const known = first.manifest.address;
  return [
    "if the members have new addresses, add some of them: --seeds HOST:PORT,HOST:PORT",
    ...notHere.length === 0 ? [] : [
      `${paint.yellow("●")} not restored here: ${notHere.join(", ")}`,
      "if no other machine has a backup of them, start the restored nodes, and empty nodes at these addresses; then:",
      ...notHere.map((address) => typed(replaceAt(address, address, known, "").command)),
    ],
    ...isOneCluster ? [] : [
      `${paint.red("✗")} ${MISMATCH}`,
      `restore each without --all, start all nodes, and let them vote again: ${
        typed(restoreVotes(known).command)
      }`,
    ],
    "",
  ].join("\n");
}
