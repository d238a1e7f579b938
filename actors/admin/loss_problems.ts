/**
 * Reports the losses that no repair can undo (`actors/node/lost_data.ts`), on this node and on other members. The
 * cluster still serves what is left, so the problem is only `degraded`.
 */

import { shellWord } from "../../storage/util/shell_word.ts";
import type { Finding } from "../admin_rules/health_report.ts";
import { run, runOn } from "./advice.ts";
import { reported } from "./cluster_problems.ts";
import { degraded, type HealthInputs } from "./health_inputs.ts";

const EFFECT = "had no other intact replica, so keys may be missing or have older values";

export function dataLost({ lossMarker, address }: HealthInputs): Finding | null {
  if (!lossMarker) return null;
  const restore =
    "stop all members, move their data directories away, and restore a backup from before the loss";
  return degraded("data-lost", `data was lost: this node has lost records that ${EFFECT}`, [
    { purpose: restore, command: "denamo restore --all BACKUP" },
    runOn(address, `rm ${shellWord(lossMarker)}`, "or accept the loss"),
  ]);
}

export function othersWithLoss(inputs: HealthInputs): Finding[] {
  return inputs.ring.members.flatMap(({ id, address }) => {
    const problem = reported(inputs, id, "data-lost");
    if (problem === undefined) return [];
    const message = `data was lost: ${address} has lost records that ${EFFECT}`;
    const help = [run("status", address, "see how to restore a backup, or to accept the loss")];
    return [{ ...degraded("data-lost", message, help), member: address, forMs: problem.forMs }];
  });
}
