import type { RecoveryPlan } from "../../actors/dynamo/recovery/survivors.ts";
import { fewestCopies, type Member } from "../../actors/dynamo/ring/ring.ts";
import { type Environment, NetworkError } from "../../storage/env/environment.ts";
import { command, CommandError, JSON_FLAG, show } from "../common/command.ts";
import { booleanFlag, required, withDefault } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";
import { onFiles } from "./storage.ts";

export const recover = command({
  name: "recover",
  summary: "Form a new cluster from the surviving nodes after a majority is permanently lost",
  details:
    "Stop all survivors, and run the command on each, with its data directory as PATH. If there are several, it\n" +
    "first writes a report: copy the reports to all survivors, and run it again on each. It shows what will be\n" +
    "lost, and asks for confirmation. Then start the survivors as usual, let empty nodes join, and run\n" +
    "denamo rebalance. The old state is kept inside PATH.\n" +
    "Losing two owners of its ledger can leave a transaction partly applied, even if its keys lost nothing.\n" +
    "The command is refused while a lost member still responds. If it fails or is interrupted, run it again.\n" +
    "If a majority survives, use denamo replace or force-remove instead.",
  examples: ["recover /var/lib/denamo/data --lost node2.example:3001,node3.example:3001"],
  words: ["PATH"],
  flags: {
    lost: required(kind.list(kind.name("MEMBER")), "Address or id of each permanently lost member"),
    reports: withDefault(kind.directory, "denamo-recovery", "Directory for the survivors' reports"),
    yes: booleanFlag("Skip the confirmation prompt"),
    ...JSON_FLAG,
  },
  async run(flags, context, [directory]) {
    const { terminal } = context;
    if (flags.lost.length === 0) throw new CommandError("--lost must name at least one member");
    const guard = await context.rootGuard?.();
    guard?.check(directory!);
    guard?.claim(flags.reports);
    const offline = await import("../../actors/node/offline/recover.ts");
    const result = await onFiles("recovering", context, directory!, async (environment, path) => {
      const own = await offline.examineSurvivor(environment, path);
      const plan = await offline.agreeOnPlan(environment, own, { ...flags, path });
      if (plan === null) {
        terminal.err(`${path} is already recovered: no member in --lost is in its cluster\n`);
      } else {
        await refuseIfAnswering(environment, plan);
        terminal.err(describePlan(plan));
        if (!flags.yes) {
          if (terminal.ask("Type yes to recover:")?.trim() !== "yes") {
            throw new CommandError(`${path} is unchanged: answer yes, or add --yes`);
          }
          await refuseIfAnswering(environment, plan); // check again: the prompt may have waited a long time
        }
        await offline.applyPlan(environment, path, own, plan);
      }
      const { ring } = plan ?? own;
      return {
        path,
        clusterId: ring.clusterId,
        members: ring.members.length,
        kept: offline.keptDirectory(path, ring),
      };
    });
    show(flags, context, result, ({ path, clusterId, members, kept }, paint) =>
      [
        `${paint.green("● recovered")} ${path} belongs to the new cluster ${clusterId}`,
        ...members > 1
          ? [`copy ${flags.reports} to the other survivors, and recover each; all must print the same id`]
          : [],
        "start each survivor as usual, and restart the clients; denamo status then says how to add empty nodes",
        "when all new nodes have joined, run denamo rebalance",
        `the old state is in ${kept}: remove it when the cluster is healthy`,
        "",
      ].join("\n"));
  },
});

/**
 * Throws if a member that was declared lost is still running. Accepting a connection is proof enough, because a node
 * that hangs or requires a secret would send no further response.
 */
async function refuseIfAnswering({ network }: Environment, { lost, survivors }: RecoveryPlan): Promise<void> {
  const { connectTo } = await import("../../net/wire/greet.ts");
  // Skip addresses that belong to a survivor. A node that was replacing a lost member has taken over its address, and
  // may already be running again.
  const asked = lost.filter(({ address }) => !survivors.some((survivor) => survivor.address === address));
  const answering = await Promise.all(asked.map(async (member) => {
    try {
      (await connectTo(network, member.address)).close();
      return [member];
    } catch (error) {
      if (error instanceof NetworkError) return [];
      throw error;
    }
  })).then((all) => all.flat());
  if (answering.length === 0) return;
  throw new CommandError(
    `${
      listAddresses(answering)
    } still answers: a running member is not lost; if another node or a proxy has this ` +
      "address now, stop it until the survivors are recovered",
  );
}

function listAddresses(members: readonly Member[]): string {
  return members.map(({ address }) => address).join(", ");
}

function describePlan({ ring, survivors, lost, empty, partial }: RecoveryPlan): string {
  const some = (partitions: readonly number[], fate: string) =>
    `${partitions.length} of ${ring.partitions} partitions ${fate}: ${partitions.join(", ")}`;
  return [
    `the new cluster ${ring.clusterId} will consist of ${listAddresses(survivors)}`,
    empty.length === 0
      ? "every partition has a copy left"
      : some(empty, "have no copy left, and start empty"),
    ...partial.length === 0
      ? []
      : [some(partial, "have only partly transferred, damaged or older copies left")],
    "recent writes, deletes and user changes may be lost; counters and fencing tokens may go backwards",
    "a transaction whose ledger has lost two owners may be left partly applied, even if its keys lost nothing",
    ...fewestCopies(ring) < ring.n
      ? [`some keys have only ${fewestCopies(ring)} of ${ring.n} copies, until you add nodes and rebalance`]
      : [],
    "all clients must be restarted",
    `${listAddresses(lost)} must never start with the old data again: that would form a second cluster`,
    `the seeds of each new node must include ${survivors.map(({ address }) => address).join(" or ")}; ` +
    "otherwise it may bootstrap a separate cluster",
    ...survivors.length > lost.length
      ? ["a majority of the members survives: if they can vote, use denamo force-remove instead"]
      : [],
  ].join("\n  - ") + "\n";
}
