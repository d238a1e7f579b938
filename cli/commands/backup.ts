/**
 * `denamo backup` backs up one running node, or all members at the same time. Each member writes its backup on its own
 * machine. An acknowledged write is on at least W of the N owners of its key. So the backups of any N - W + 1 owners of
 * a key together contain all acknowledged writes of that key.
 */

import { shellWord } from "../../storage/util/shell_word.ts";
import type { BackupOutcome, RingView } from "../../actors/messages/operator_protocol.ts";
import { command, type Context, EXIT, JSON_FLAG, show, WHERE } from "../common/command.ts";
import { toggled } from "../common/flags.ts";
import { sleep } from "../common/local_node.ts";
import { accepted, connectTo, isRequestFailure, messageOf, type NodeClient } from "../common/node_client.ts";
import { counted, type Paint, size, table } from "../common/paint.ts";
import { Progress } from "../common/progress.ts";
import type { OnProgress } from "../../storage/engine/engine.ts";

export const backup = command({
  name: "backup",
  summary: "Write a consistent copy of the data of a running node, or of every member, to a directory",
  details:
    "DIRECTORY is on the node's machine. It must be empty, or must not exist. The node serves requests meanwhile.\n" +
    "If DIRECTORY is on the same file system as the data, files that no longer change are hard links, and need no\n" +
    "space. denamo restore turns the backup into a data directory.\n" +
    "A node has only its own part of the data. With --all every member makes a backup at the same time. Each writes\n" +
    "to its own machine, to its own directory within DIRECTORY. If anything is missing, the command says what, and\n" +
    "exits 1.",
  examples: ["backup --all /backups/monday -p 3001", "backup /backups/n1 -p 3001"],
  words: ["DIRECTORY"],
  flags: { ...WHERE, all: toggled("Back up every member of the node's cluster"), ...JSON_FLAG },
  async run(flags, context, [word]) {
    const { resolve } = await import("node:path");
    const directory = resolve(word!);
    const progress = new Progress(context.terminal);
    const onProgress = (fraction: number) =>
      progress.show(fraction, `backing up ${Math.floor(fraction * 100)}%`);
    await using client = await connectTo(flags, context);
    if (!flags.all) {
      const outcome = await backUp(client, directory, onProgress).finally(() => progress.clear());
      show(flags, context, accepted(outcome), showBackup);
      return EXIT.done;
    }
    const outcome = await backUpAll(client, directory, context, onProgress).finally(() => progress.clear());
    show(flags, context, outcome, (outcome, paint) => showClusterBackup(outcome, directory, paint));
    return outcome.complete ? EXIT.done : EXIT.failed;
  },
});

function showBackup(
  { directory, files, sizeBytes, keys }: Extract<BackupOutcome, { ok: true }>,
  paint: Paint,
): string {
  return `${paint.green("● backed up")} ${directory}: ${counted(keys, "key")}, ${size(sizeBytes)} in ` +
    `${counted(files, "file")}\n`;
}

function showClusterBackup(backup: ClusterBackup, directory: string, paint: Paint): string {
  const { complete, partitions, missing, unsure, ringChanged, members } = backup;
  const saved = members.filter((member) => member.ok);
  const rows = saved.map((one) => [one.address, one.directory, String(one.keys), size(one.sizeBytes)]);
  const failures = members.flatMap((member) =>
    member.ok ? [] : [`${paint.red("✗")} ${member.address} was not backed up: ${member.message}`]
  );
  const colour = complete ? paint.green : missing > 0 ? paint.red : paint.yellow;
  const of = (count: number) => `${count} of ${counted(partitions, "partition")}`;
  const holds = [
    ...missing > 0 ? [`${of(missing)} are in no backup`] : ["every partition is in a backup"],
    ...unsure > 0 ? [`${of(unsure)} may lack the latest writes`] : [],
  ];
  return [
    ...saved.length > 0
      ? [table(paint, ["member", "directory on its machine", ">keys", ">size"], rows).trimEnd()]
      : [],
    ...failures,
    `${colour("●")} ${saved.length} of ${counted(members.length, "member")} backed up: ${holds.join(", ")}`,
    ...ringChanged
      ? ["the membership changed during the backup: make another one for restore --all when that is over"]
      : [`if all members are lost, run this on each machine: denamo restore --all ${shellWord(directory)}`],
    "",
  ].join("\n");
}

const POLL_MS = 100;

export type ClusterBackup = ReturnType<typeof combine>;

/** The backup of one member, and the state of the member at that time. */
export interface MemberBackup {
  readonly member: { readonly node: string; readonly address: string } & BackupOutcome;
  /** The epochs of the member's ring before and after the backup. */
  readonly epochs: readonly number[];
  /** True if, both before and after its backup, the member knew of no writes that its partitions lack. */
  readonly isComplete: boolean;
  /** The ids of the nodes for which this member still held hints (undelivered writes) when its backup began. */
  readonly owes: readonly string[];
}

async function backUp(client: NodeClient, directory: string, onProgress: OnProgress): Promise<BackupOutcome> {
  const begun = await client.admin("backup", { directory });
  if (!begun.ok) return begun;
  while (true) {
    const state = await client.admin("backupProgress", { number: begun.number });
    if (!state.ok) return state;
    if (state.outcome !== null) return state.outcome;
    onProgress(state.fraction);
    await sleep(POLL_MS);
  }
}

async function backUpAll(client: NodeClient, directory: string, context: Context, onProgress: OnProgress) {
  const [ring, { quorum }] = await Promise.all([client.admin("ring", {}), client.admin("clusterState", {})]);
  const connect = (address: string) => context.connect(address, undefined, client.clusterId);
  const fractions = ring.members.map(() => 0);
  const parts = await Promise.all(ring.members.map((member, index) => {
    const own = `${directory}/${member.address.replace(/[^\w.-]+/g, "_")}`;
    return backUpMember(member, own, connect, (fraction) => {
      fractions[index] = fraction;
      onProgress(fractions.reduce((sum, one) => sum + one) / fractions.length);
    });
  }));
  return combine(ring, quorum.w, parts);
}

async function backUpMember(
  { id: node, address }: RingView["members"][number],
  directory: string,
  connect: (address: string) => Promise<NodeClient>,
  onProgress: OnProgress,
): Promise<MemberBackup> {
  const failed = (code: string, message: string): MemberBackup => {
    return { member: { node, address, ok: false, code, message }, epochs: [], isComplete: false, owes: [] };
  };
  try {
    await using client = await connect(address);
    const before = await client.admin("status", {});
    if (before.node !== node) return failed("wrong-node", `another node answers there: ${before.node}`);
    const outcome = await backUp(client, directory, onProgress);
    onProgress(1);
    const after = await client.admin("status", {});
    return {
      member: { node, address, ...outcome },
      epochs: [before.epoch, after.epoch],
      isComplete: before.store.incomplete + after.store.incomplete === 0,
      owes: before.hints.targets.map(({ node }) => node),
    };
  } catch (error) {
    if (!isRequestFailure(error)) throw error;
    return failed(error.code, messageOf(error));
  }
}

/** Check whether the members' backups (`parts`) together contain all acknowledged writes. `w` is the write quorum. */
export function combine(
  { epoch, members, owners }: Pick<RingView, "epoch" | "members" | "owners">,
  w: number,
  parts: readonly MemberBackup[],
) {
  const saved = parts.filter(({ member }) => member.ok);
  const isSaved = new Set(saved.map(({ member }) => member.node));
  const owed = new Set(parts.flatMap(({ owes }) => owes));
  const complete = saved.filter(({ isComplete, member }) => isComplete && !owed.has(member.node));
  const isFull = new Set(complete.map(({ member }) => member.node));
  let [missing, unsure] = [0, 0];
  for (const list of owners) {
    const ids = list.map((index) => members[index]!.id);
    const full = ids.filter((id) => isFull.has(id)).length;
    if (!ids.some((id) => isSaved.has(id))) missing++;
    else if (full < ids.length - Math.min(w, ids.length) + 1) unsure++;
  }
  const ringChanged = saved.some(({ epochs }) => epochs.some((one) => one !== epoch));
  return {
    /** Whether the backups together contain all writes acknowledged before they began, as `restore --all` requires. */
    complete: saved.length === members.length && missing + unsure === 0 && !ringChanged,
    partitions: owners.length,
    missing,
    /** How many partitions may lack acknowledged writes, because too few of their owners saved a complete copy. */
    unsure,
    /** Whether the ring changed during the backup, so that the members saved different versions of the ring. */
    ringChanged,
    members: parts.map(({ member }) => member),
  };
}
